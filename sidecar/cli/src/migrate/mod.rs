//! `outrigger migrate`: checks, copies and compares a running etcd (ADR 23). `kubectl outrigger migrate` runs it in the first pod.

mod changes;
mod checks;
mod compare;
mod download;
mod findings;
mod input;
mod source;
mod store;
mod target;

use std::sync::mpsc;
use std::time::{Duration, Instant};

use outrigger_etcd_file::{Found, Verified};
use outrigger_proto::ancestry::cluster_id;
use outrigger_proto::migration::Record;
use outrigger_proto::v1;
use outrigger_settings::migrate::Managed;
use outrigger_sidecar::net::admin_socket;
use outrigger_text::error_chain;
use tonic::Code;

use self::changes::Baseline;
use self::compare::Comparison;
use self::download::Download;
use self::findings::Findings;
use self::store::Store;
use self::target::Target;
use crate::args::endpoints::EndpointArgs;
use crate::args::migrate::MigrateArgs;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::{Format, Output, note};

const REFUSED: &str = "etcd cannot be migrated yet";
const UNCHANGED: &str = "Nothing was copied.";
const WRITTEN: &str = "etcd was written after its snapshot";

struct Migration<'a> {
    args: &'a MigrateArgs,
    source: Endpoints,
    target: Target,
    /// `None` without an operator.
    managed: Option<Managed>,
}

/// etcd's snapshot, and the members that are to take it.
struct Snapshot {
    download: Download,
    version: String,
    origin: v1::Migration,
    members: Vec<v1::StatusResponse>,
}

pub(super) async fn migrate(
    mut flags: EndpointArgs,
    args: &MigrateArgs,
    mut output: Output,
) -> Result<(), CliError> {
    let managed = if args.from_plugin {
        Some(input::from_plugin(&mut flags)?)
    } else {
        input::from_user(&mut flags).map(|()| None)?
    };
    let source = Endpoints::new(&flags, None)?;
    let target = Target(source.on_socket(args.data_dir.join(admin_socket::NAME)));
    let mut migration = Migration { args, source, target, managed };
    let record = match migration.run().await {
        Ok(record) => record,
        Err(error) => return Err(migration.explain(error).await),
    };
    if output.format() == Format::Json {
        return Ok(output.json(&serde_json::json!({ "migration": record }))?);
    }
    Ok(output.line(&match record {
        None => "The checks passed. Nothing was copied yet.".to_owned(),
        Some(Record { revision, first_revision, .. }) if revision == first_revision => format!(
            "Migrated, and etcd is still at revision {revision}. Stop etcd now, then switch the clients: a watcher that gets one more event from etcd would miss one here."
        ),
        Some(Record { revision, .. }) => format!("Migrated, and no client has written to etcd since revision {revision}. Switch the clients; watchers will list again."),
    })?)
}

impl Migration<'_> {
    /// Continues from where the new cluster stands. Returns `None` if nothing was copied.
    async fn run(&mut self) -> Result<Option<Record>, CliError> {
        self.source = source::choose(&self.source).await?;
        let mut copied_at = None;
        if self.target.status().await?.phase() == v1::Phase::Empty {
            if self.args.dry_run || !self.args.yes {
                self.check(&self.snapshot().await?).await?;
                if self.args.dry_run {
                    return Ok(None);
                }
                input::confirm()?;
            }
            let snapshot = self.snapshot().await?;
            copied_at = Some(Instant::now());
            self.copy(snapshot).await?;
        } else if self.args.dry_run {
            return Err(CliError::Incomplete(
                "the members have data already: run the command without --dry-run to verify a migration"
                    .to_owned(),
            ));
        }
        let record = self.target.serving(self.managed.is_none()).await?;
        self.verify(record, copied_at).await.map(Some)
    }

    async fn snapshot(&self) -> Result<Snapshot, CliError> {
        let members = self.target.empty_members(&self.args.members).await?;
        let etcd = Store::connect(&self.source).await?;
        let (status, mut findings) = (etcd.status().await?, Findings::default());
        checks::source(&status, &mut findings);
        findings.conclude(REFUSED, UNCHANGED)?;
        let keep_revisions = self.args.keep_revisions;
        let origin = v1::Migration {
            source_cluster_id: etcd.header().await?.cluster_id,
            auth_revision: etcd.auth_revision().await?,
            keep_revisions,
        };
        let download = Download::from(&etcd, status.db_size.unsigned_abs(), &self.args.data_dir).await?;
        Ok(Snapshot { download, version: status.version, origin, members })
    }

    /// Checks that the members can take the snapshot. Returns its revision.
    async fn check(&self, Snapshot { download, version, members, .. }: &Snapshot) -> Result<i64, CliError> {
        let (path, keep_revisions) = (download.path(), self.args.keep_revisions);
        let measured = tokio::task::spawn_blocking(move || {
            let mut file = Verified::open_checked(&path, None, u64::MAX)?;
            if keep_revisions {
                file.keep_revisions()?;
            }
            file.needs().map(|needs| (needs, file.found))
        });
        let (needs, found) = measured.await.map_err(|error| CliError::Runtime(error.into()))??;
        let Found { keys, leases, users, revision, .. } = found;
        note(&format!("etcd {version} at revision {revision}: keys {keys}, leases {leases}, users {users}"));
        let mut findings = Findings::default();
        for member in members {
            checks::limits(&needs, member, self.managed.is_some(), &mut findings);
        }
        checks::users(&found, &needs, self.managed.as_ref(), &mut findings);
        if keep_revisions && leases > 0 {
            findings.warn("with --keep-revisions, no leased key may expire in etcd between the copy and etcd's shutdown".to_owned());
        }
        findings.conclude(REFUSED, UNCHANGED)?;
        Ok(revision)
    }

    /// The checks run during the transfer, whose end waits for them.
    async fn copy(&self, snapshot: Snapshot) -> Result<(), CliError> {
        let (approve, approval) = mpsc::channel();
        let v1::Migration { auth_revision, keep_revisions: keeps_revisions, .. } = snapshot.origin;
        let checked = async {
            // A failed check drops it, which ends the transfer.
            let approve = approve;
            let baseline =
                Baseline { revision: self.check(&snapshot).await?, auth_revision, keeps_revisions };
            changes::since(&Store::connect(&self.source).await?, baseline)
                .await?
                .conclude(WRITTEN, "Nothing was copied. Stop the writers, and run the command again.")?;
            // If the transfer has failed, that is the error.
            approve.send(()).unwrap_or_default();
            Ok(())
        };
        let source = self.managed.as_ref().map_or("etcd", |managed| &managed.source).to_owned();
        let first = v1::StageRequest { source, migration: Some(snapshot.origin), ..<_>::default() };
        let (checked, staged) = tokio::join!(checked, self.target.stage(&snapshot.download, first, approval));
        let staged = checked.and(staged)?;
        drop(snapshot.download);
        note(&format!("Copied {} bytes; bootstrapping the cluster", staged.bytes));
        if self.managed.is_none() {
            self.target.bootstrap(&snapshot.members, staged).await?;
        }
        Ok(())
    }

    async fn verify(&self, mut record: Record, copied_at: Option<Instant>) -> Result<Record, CliError> {
        let etcd = &Store::connect(&self.source).await?;
        let source = cluster_id(etcd.header().await?.cluster_id);
        if source != record.source {
            return Err(CliError::Incomplete(format!(
                "this cluster was migrated from the etcd cluster {}, but --endpoints names {source}: correct it, or migrate into a new cluster",
                record.source
            )));
        }
        let keeps_revisions = record.first_revision == record.revision;
        let reset = if self.managed.is_some() {
            "delete the RaftCluster and its sidecars' PVCs"
        } else {
            "restart the members on empty data directories"
        };
        let remedy = format!(
            "The new cluster is not a complete copy. If no client has switched to it yet, stop the writers, {reset}, and migrate again. Otherwise, keep it and repeat those changes there."
        );
        if self.args.keep_revisions && !keeps_revisions {
            return Err(CliError::Incomplete(format!(
                "this cluster was migrated without --keep-revisions: omit the flag, or {reset} and migrate again"
            )));
        }
        let compared =
            if record.verified { Ok(()) } else { self.compare(etcd, &record, copied_at, &remedy).await };
        // A write explains a difference, and a compaction after it a failed read, so it is reported first.
        let baseline =
            Baseline { revision: record.revision, auth_revision: record.auth_revision, keeps_revisions };
        changes::since(etcd, baseline).await?.conclude(WRITTEN, &remedy)?;
        compared?;
        if !std::mem::replace(&mut record.verified, true) {
            self.target.store(&record).await?;
        }
        Ok(record)
    }

    async fn compare(
        &self,
        etcd: &Store,
        record: &Record,
        copied_at: Option<Instant>,
        remedy: &str,
    ) -> Result<(), CliError> {
        let copy = &Store::connect(&self.target.0).await?;
        let mut comparison = Comparison { etcd, copy, findings: Findings::default() };
        let leases = comparison.leases(|| copied_at.map_or(Duration::MAX, |time| time.elapsed())).await?;
        let users = comparison.users(&self.managed.clone().unwrap_or_default()).await?;
        let keys = comparison.keys(record).await?;
        comparison.findings.conclude("the new cluster differs from etcd", remedy)?;
        note(&format!("Compared and equal: keys {keys}, leases {leases}, users {users}"));
        Ok(())
    }

    /// Replaces the remedies that are meant for Outrigger's own members.
    async fn explain(&self, error: CliError) -> CliError {
        if error.lacks_permission() {
            return CliError::Incomplete("etcd has denied the request: pass --user, or --cert and --key, for a user with the role root".to_owned());
        }
        if let CliError::Refused {
            endpoint,
            text,
            code: Code::Unavailable | Code::FailedPrecondition,
            is_transport: false,
            ..
        } = &error
            && !endpoint.starts_with("unix:")
        {
            return CliError::Incomplete(format!(
                "{endpoint} responded: {text}\nCheck that --endpoints names a voter of the etcd to copy, and that it has a quorum (`etcdctl endpoint health`)."
            ));
        }
        if !error.is_transport() {
            return error;
        }
        if let Some(tls) = self.source.diagnose().await {
            return tls;
        }
        let cause = if let CliError::Unreachable { endpoint, source, .. } = &error {
            format!("cannot connect to {endpoint}: {}", error_chain(source))
        } else if let CliError::Refused { endpoint, text, .. } = &error {
            format!("the connection to {endpoint} failed: {text}")
        } else {
            error_chain(&error)
        };
        let from = if self.managed.is_some() { "the cluster's first pod" } else { "this host" };
        CliError::Incomplete(format!(
            "{cause}\nCheck that {from} can reach --endpoints, with https:// and --cacert if etcd has TLS, and that members with peer TLS get --tls-dir. It is safe to run the command again."
        ))
    }
}
