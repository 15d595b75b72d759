//! `backup save`: from a member to the store.

use std::path::Path;

use outrigger_backup::catalog::Catalog;
use outrigger_backup::history::History;
use outrigger_backup::name::{self, Checksum, Mark};
use outrigger_backup::plan::predict;
use outrigger_backup::record::Position;
use outrigger_backup::succession::Writer;
use outrigger_connect::Endpoints;
use outrigger_etcd_file::{self as etcd_file, Found};
use outrigger_settings::job::Saved;
use outrigger_text::error_chain;

use super::base::Archive;
use super::connection::Content;
use super::error::RestoreError;
use super::files::Upload;
use super::members::{self, Candidate};
use super::options::SaveOptions;
use super::prune::prune;
use super::{Pending, hex, now_millis, record, rfc3339, work_file};

/// Stores a snapshot of a running cluster, and prunes older files.
pub fn save<'a>(endpoints: &'a Endpoints, args: &'a SaveOptions<'a>) -> Pending<'a, Saved> {
    Box::pin(work(endpoints, args))
}

async fn work(endpoints: &Endpoints, args: &SaveOptions<'_>) -> Result<Saved, RestoreError> {
    let &SaveOptions { store, home, attempt, site, recipients, .. } = args;
    // Whatever is wrong with the names is said before anything is copied.
    let mark = |is_confirmed| site.map(|site| Mark { site, is_confirmed });
    let marked = |is_confirmed, checksum: Checksum| {
        let attempt = if recipients.is_empty() { attempt.to_owned() } else { checksum.after(attempt) };
        mark(is_confirmed).map_or(attempt.clone(), |mark| mark.after(&attempt))
    };
    name::file(0, args.label, attempt)?;
    name::file(0, args.label, &marked(false, Checksum::default()))?;
    let file = work_file(args.work_dir, "db")?;
    // This comes first, so that the snapshot is later than every listed file. Also, a store that refuses an upload may not say why.
    let mut catalog = Catalog::read(store, home.path()).await?;
    let taken = now_millis() / 1000;
    let (member, found) = take(endpoints, args, &file.0).await?;
    let (cluster_id, confirmed_index) = (member.status.cluster_id, found.index.filter(|_| !args.stale));
    let writer = record::writer(&member.status, site, args.kubernetes_id);
    let writer = Writer { takes_over: args.take_over, confirmed_index, ..writer };
    let archive = Archive { store, folder: home.cluster_folder(cluster_id) };
    let plaintext = check_encryption(args, &archive, &catalog, &writer.cluster).await?;
    let stored = async {
        record::update(store, &mut catalog, &writer, args.work_dir).await?;
        let (is_confirmed, upload) = (writer.original(&catalog).is_none(), Upload::new(file, recipients)?);
        let name = name::file(taken, args.label, &marked(is_confirmed, upload.checksum()))?;
        let key = format!("{}/{name}", home.folder(cluster_id, args.scheduled));
        let sha256 = upload.send(store, &key, args.reporter).await?;
        let position = Position { index: found.index.unwrap_or(0), revision: found.revision }.key(&key);
        record::put(store, &position, name.as_bytes(), args.work_dir).await?;
        Ok((key, sha256, is_confirmed))
    };
    let (key, sha256, is_confirmed) = match stored.await {
        // The store may be full. A shorter retention then makes room for the next attempt.
        Err(RestoreError::Store(error)) if !error.is_temporary() => {
            prune(args, &writer, None).await;
            return Err(error.into());
        }
        stored => stored?,
    };
    let mut warnings = Vec::from_iter(writer.warning(&catalog, args.restored).into_iter().chain(plaintext));
    let base = if args.base {
        Some(archive.add_base(endpoints, &member, args, mark(is_confirmed)).await)
    } else {
        None
    };
    // The backup stays and retention runs without a base too, so that a broken archive does not end all backups.
    warnings.extend(prune(args, &writer, Some(&key)).await);
    if let Some(base) = base {
        let base =
            base.map_err(|source| RestoreError::NoBase { backup: key.clone(), source: source.into() })?;
        warnings.extend(archive.await_log(base).await);
    }
    // The backup is complete even if this listing fails.
    let listed = Catalog::read(store, home.path()).await.ok();
    let restore_problem = listed.and_then(|catalog| predict(&catalog, &writer.cluster));
    Ok(Saved {
        key,
        revision: found.revision,
        keys: found.keys as u64,
        bytes: found.bytes,
        sha256: hex(&sha256),
        taken: Some(rfc3339(taken)),
        member: Some(member.status.name),
        restore_problem,
        warnings: Some(warnings),
        prunes_replaced_clusters: args.prune_replaced_clusters,
        ..Saved::default()
    })
}

/// Takes a snapshot of the best member that gives one, and decodes it.
async fn take(
    endpoints: &Endpoints,
    args: &SaveOptions<'_>,
    to: &Path,
) -> Result<(Candidate, Found), RestoreError> {
    let mut problems = Vec::new();
    for member in members::candidates(endpoints, args.members, args.connect_retry).await? {
        let taken = async {
            member.receive(endpoints, (Content::Snapshot, !args.stale), to, args.reporter).await?;
            Ok::<_, RestoreError>(etcd_file::read(to)?)
        };
        match taken.await {
            Ok(found) if found.cluster == Some(member.status.cluster_id) => return Ok((member, found)),
            Ok(_) => problems.push(format!("{} has joined another cluster meanwhile", member.address)),
            // This machine's own disk fails for every member.
            Err(error @ RestoreError::File(_)) => return Err(error),
            Err(error) => problems.push(error_chain(&error)),
        }
    }
    Err(RestoreError::NoSnapshot { problems })
}

/// A warning if plaintext follows encrypted files. Fails if the user may have forgotten the keys.
async fn check_encryption(
    args: &SaveOptions<'_>,
    archive: &Archive<'_>,
    catalog: &Catalog,
    cluster: &str,
) -> Result<Option<String>, RestoreError> {
    let own = catalog.history(cluster);
    let is_log_encrypted = if args.base { archive.is_encrypted().await? } else { None };
    let (folder, was_encrypted) = (&archive.folder, own.is_some_and(History::has_encrypted_files));
    if !args.recipients.is_empty() {
        // After encryption was turned on, the last segment of an idle cluster is still plaintext.
        let first = own.and_then(|own| own.bases().find(|base| base.recipients().is_some()));
        let has_grown = first
            .zip(own.and_then(History::newest_chain))
            .is_some_and(|(base, log)| log.archived() > base.point.index);
        return Ok((is_log_encrypted == Some(false) && has_grown).then(|| {
            format!("the log in {folder} is stored in plaintext: restart the archiver with --encrypt-to")
        }));
    }
    if !args.allows_plaintext && (is_log_encrypted == Some(true) || catalog.has_encrypted_files()) {
        return Err(RestoreError::Plaintext(catalog.folder.clone()));
    }
    Ok(was_encrypted.then(|| {
        format!("this backup is stored in plaintext, but {folder} has encrypted files: set --encrypt-to (spec.backup.encryption)")
    }))
}
