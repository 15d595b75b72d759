//! `backup save`: from a member to the store.

use std::path::Path;

use outrigger_backup::archive::Segment;
use outrigger_backup::name::{self, Checksum, Home, Mark};
use outrigger_backup::retention::{self, Keep};
use outrigger_backup::succession::{Succession, Writer};
use outrigger_backup::{Store, Stored};
use outrigger_etcd_file::{self as etcd_file, Found};
use outrigger_text::error_chain;
use serde::Serialize;

use super::base;
use super::connection::{Connector, Content};
use super::error::RestoreError;
use super::files::Upload;
use super::members::{self, Candidate};
use super::options::SaveOptions;
use super::{Pending, hex, now_millis, rfc3339, work_file};

/// A backup that is in the store.
#[derive(Debug, Serialize)]
pub struct Saved {
    /// Its key in the store.
    pub key: String,
    /// Its revision.
    pub revision: i64,
    /// The number of keys in it.
    pub keys: usize,
    /// Its size before encryption.
    pub bytes: u64,
    sha256: String,
    taken: String,
    /// The member that provided it.
    pub member: String,
    /// Problems that did not fail the backup.
    pub warnings: Vec<String>,
    /// Tells the operator that this version has not ignored `--prune-replaced-clusters`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    prunes_replaced_clusters: bool,
}

/// Stores a snapshot of a running cluster, and prunes older files.
pub fn save<'a>(connector: &'a dyn Connector, args: &'a SaveOptions<'a>) -> Pending<'a, Saved> {
    Box::pin(work(connector, args))
}

async fn work(connector: &dyn Connector, args: &SaveOptions<'_>) -> Result<Saved, RestoreError> {
    let &SaveOptions { store, home, attempt, site, recipients, .. } = args;
    // Whatever is wrong with the names is said before anything is copied.
    let mark = |is_confirmed| site.map(|site| Mark { site, is_confirmed });
    let marked = |is_confirmed, checksum: Checksum| {
        let attempt = if recipients.is_empty() { attempt.to_owned() } else { checksum.after(attempt) };
        mark(is_confirmed).map_or(attempt.clone(), |mark| mark.after(&attempt))
    };
    name::file(0, args.label, attempt)?;
    name::file(0, args.label, &marked(false, Checksum::default()))?;
    let file = work_file(args.work_dir, &format!("{attempt}.db"))?;
    // A store that refuses a file may close the connection before it says why. So it is asked first, for the files of no cluster.
    store.list(&home.folder(0, args.scheduled)).await?;
    // By this machine's clock, as all files of a schedule: the newest is found by its name, and each member has another clock.
    let taken = now_millis() / 1000;
    let (member, found) = take(connector, args, &file.0).await?;
    let cluster_id = member.status.cluster_id;
    let archive = base::Archive { store, folder: home.cluster_folder(cluster_id) };
    // The operator, which names a site, gives its Jobs and the archiver the same recipients.
    if args.base && recipients.is_empty() && site.is_none() {
        archive.ensure_plaintext().await?;
    }
    let mut warnings = Vec::new();
    let mut files = Vec::new();
    let listed =
        store.each(home.path(), "", |file| files.extend(Segment::parse(&file.key).is_none().then_some(file)));
    if let Err(error) = listed.await {
        warnings.push(format!("cannot check for backups of other clusters: {}", error_chain(&error)));
        files.clear();
    }
    let succession = Succession::new(home, &files, Writer { cluster_id, site, takes_over: args.take_over });
    let (is_confirmed, upload) = (succession.original().is_none(), Upload::new(file, recipients)?);
    let name = name::file(taken, args.label, &marked(is_confirmed, upload.checksum()))?;
    let key = format!("{}/{name}", home.folder(cluster_id, args.scheduled));
    let sha256 = upload.send(store, &key, args.reporter).await?;
    // A cluster that started empty has replaced nobody's data: it may have been recreated by mistake.
    let is_successor = args.restored || args.take_over;
    let unrelated =
        other_clusters(&files, home, cluster_id).filter(|_| !is_successor && succession.original().is_none());
    warnings.extend(unrelated.or_else(|| copy_warning(&succession, home, cluster_id)));
    let replaced =
        if args.prune_replaced_clusters && is_successor { succession.replaced() } else { Vec::new() };
    if args.base {
        let base = archive.add_base(connector, &member, args, mark(is_confirmed)).await;
        if base.is_err() {
            // The backups of repeated attempts would push out older ones.
            drop(store.delete(&key).await);
        }
        let key = base?;
        let replaced: Vec<String> = replaced.iter().map(|id| home.cluster_folder(*id)).collect();
        if let Some(days) = args.window_days
            && let Err(error) = archive.prune(&key, days, &replaced).await
        {
            warnings.push(format!("old files of the archive stay: {}", error_chain(&error)));
        }
    }
    if let Some(keep) = args.keep {
        let folders: Vec<String> =
            replaced.iter().chain([&cluster_id]).map(|id| home.folder(*id, true)).collect();
        warnings.extend(tidy(store, &folders, &key, keep).await);
    }
    let Found { revision, keys, bytes, .. } = found;
    let (sha256, taken, member) = (hex(&sha256), rfc3339(taken), member.status.name);
    let prunes_replaced_clusters = args.prune_replaced_clusters;
    Ok(Saved { key, revision, keys, bytes, sha256, taken, member, warnings, prunes_replaced_clusters })
}

/// Takes a snapshot of the best member that gives one, and decodes it.
async fn take(
    connector: &dyn Connector,
    args: &SaveOptions<'_>,
    to: &Path,
) -> Result<(Candidate, Found), RestoreError> {
    let mut problems = Vec::new();
    for member in members::candidates(connector, args.members, args.connect_retry).await? {
        let taken = async {
            member.receive(connector, Content::Snapshot, !args.stale, to).await?;
            Ok::<_, RestoreError>(etcd_file::read(to)?)
        };
        match taken.await {
            Ok(found) => return Ok((member, found)),
            // This machine's own disk fails for every member.
            Err(error @ RestoreError::File { .. }) => return Err(error),
            Err(error) => problems.push(error_chain(&error)),
        }
    }
    Err(RestoreError::NoSnapshot { problems })
}

/// A warning if this cluster may be a copy of another one, or if two clusters take turns at writing the latest backup.
fn copy_warning(succession: &Succession<'_>, home: &Home, cluster_id: u64) -> Option<String> {
    if let Some(original) = succession.original() {
        return Some(format!(
            "this backup is unconfirmed, because {} has backups from another site (Kubernetes cluster), and a restore of the latest backup \
             stops while it is the newest. For a drill, back up to another prefix and delete {}. If this cluster replaces the other, annotate \
             the RaftCluster with outrigger.dev/take-over-backups={cluster_id:016x} (--take-over) and take another backup",
            home.cluster_folder(original),
            home.cluster_folder(cluster_id)
        ));
    }
    Some(format!(
        "another running cluster with this name, such as a drill, writes backups to {}, so the latest backup in {} may be its: give one of \
         the two another prefix",
        home.cluster_folder(succession.concurrent()?),
        home.path()
    ))
}

/// A warning if another cluster with this name has backups: this one may have been recreated empty by mistake.
fn other_clusters(files: &[Stored], home: &Home, cluster_id: u64) -> Option<String> {
    let mut folders = home.other_clusters(files.iter().map(|file| file.key.as_str()), cluster_id);
    // The warning must fit in an Event.
    folders.truncate(3);
    let fix = "to recover that data, restore the latest backup in such a folder; otherwise move or delete it";
    (!folders.is_empty()).then(|| {
        format!(
            "another cluster with this name has backups in {}, and the latest backup in {} is now this cluster's: {fix}",
            folders.join(", "),
            home.path()
        )
    })
}

/// Deletes what the schedule does not keep; what cannot be deleted is a warning, because the new backup is there.
async fn tidy(store: &Store, folders: &[String], written: &str, keep: Keep) -> Vec<String> {
    let mut files = Vec::new();
    for folder in folders {
        match store.list(folder).await {
            Ok(listed) => files.extend(listed),
            Err(error) => return vec![format!("old backups stay: {}", error_chain(&error))],
        }
    }
    let mut warnings = Vec::new();
    for key in retention::surplus_across(&files, folders, written, keep) {
        if let Err(error) = store.delete(key).await {
            warnings.push(format!("{key} stays: {}", error_chain(&error)));
        }
    }
    warnings
}
