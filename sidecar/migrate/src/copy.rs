//! Checks that the empty members can take etcd's snapshot, and bootstraps them from it.

use std::sync::mpsc;

use outrigger_etcd_file::{Found, Verified};
use outrigger_proto::migration::Record;
use outrigger_proto::v1;

use super::changes::{self, AuthState};
use super::classify::Observed;
use super::download::Download;
use super::findings::Findings;
use super::holders::Held;
use super::members::{self, Depth};
use super::store::Store;
use super::{Migration, WRITTEN, checks};
use crate::error::MigrateError;

const REFUSED: &str = "etcd cannot be migrated yet";
const UNCHANGED: &str = "Nothing was copied.";

/// What etcd had besides its keys, just before its snapshot.
pub(super) struct Baseline {
    pub(super) auth: AuthState,
    pub(super) leases: Observed,
}

/// etcd's snapshot, and the members that are to take it.
struct Snapshot {
    download: Download,
    version: String,
    origin: v1::Migration,
    baseline: Baseline,
    members: Vec<v1::StatusResponse>,
}

impl Migration<'_> {
    /// The checks of `--dry-run`.
    pub(super) async fn check_only(&self) -> Result<(), MigrateError> {
        self.check(&self.snapshot().await?).await?;
        self.announce_leases(&Store::connect(&self.source).await?).await
    }

    /// Unless the run only prepares, etcd's clients must be stopped.
    pub(super) async fn copy(&mut self) -> Result<Baseline, MigrateError> {
        if !self.is_confirmed && !self.args.prepare {
            self.check_only().await?;
            self.confirm()?;
        }
        let snapshot = self.snapshot().await?;
        // The checks run during the transfer, whose end waits for them.
        let (approve, approval) = mpsc::channel();
        let checked = async {
            // A failed check drops it, which ends the transfer.
            let approve = approve;
            let revision = self.check(&snapshot).await?;
            if !self.args.prepare {
                self.check_unchanged(&snapshot, revision).await?;
            }
            // If the transfer has failed, that is the error.
            approve.send(()).unwrap_or_default();
            Ok(())
        };
        let source = self.managed.as_ref().map_or("etcd", |managed| &managed.source).to_owned();
        let first = v1::StageRequest { source, migration: Some(snapshot.origin), ..<_>::default() };
        let (checked, staged) = tokio::join!(checked, self.target.stage(&snapshot.download, first, approval));
        let staged = checked.and(staged)?;
        drop(snapshot.download);
        (self.args.note)(&format!("Copied {} bytes; bootstrapping the cluster", staged.bytes));
        if self.managed.is_none() {
            self.target.bootstrap(&snapshot.members, staged).await?;
        }
        Ok(snapshot.baseline)
    }

    async fn snapshot(&self) -> Result<Snapshot, MigrateError> {
        let members = self.target.empty_members(&self.args.members).await?;
        let etcd = Store::connect(&self.source).await?;
        let (status, mut findings) = (etcd.status().await?, Findings::default());
        checks::source(&status, &mut findings);
        findings.conclude(self.args.note, REFUSED, UNCHANGED)?;
        let auth = changes::auth_state(&etcd, &self.args.data_dir).await?;
        let baseline = Baseline { auth, leases: changes::observe(&etcd).await? };
        let origin = v1::Migration {
            source_cluster_id: etcd.header().await?.cluster_id,
            auth_revision: auth.revision,
            keep_revisions: self.args.keep_revisions,
            marks_end: true,
        };
        let download = Download::from(&etcd, status.db_size.unsigned_abs(), &self.args.data_dir);
        let (download, ()) = tokio::try_join!(
            download,
            members::check(
                &self.endpoints,
                &etcd,
                Depth::Hashes,
                !self.args.allow_unreachable,
                self.args.note
            )
        )?;
        Ok(Snapshot { download, version: status.version, origin, baseline, members })
    }

    /// Checks that the members can take the snapshot. Returns its revision.
    async fn check(
        &self,
        Snapshot { download, version, members, .. }: &Snapshot,
    ) -> Result<i64, MigrateError> {
        let (path, keep_revisions) = (download.path(), self.args.keep_revisions);
        let measured = tokio::task::spawn_blocking(move || {
            let mut file = Verified::open_checked(&path, None, u64::MAX)?;
            if keep_revisions {
                file.keep_revisions()?;
            }
            file.needs().map(|needs| (needs, file.found))
        });
        let (needs, found) = measured.await.map_err(|error| MigrateError::Runtime(error.into()))??;
        let Found { keys, leases, users, revision, .. } = found;
        (self.args.note)(&format!(
            "etcd {version} at revision {revision}: keys {keys}, leases {leases}, users {users}"
        ));
        let mut findings = Findings::default();
        for member in members {
            checks::limits(&needs, member, self.managed.is_some(), &mut findings);
        }
        checks::users(&found, &needs, self.managed.as_ref(), &mut findings);
        if keep_revisions && leases > 0 {
            findings.warn("with --keep-revisions, no leased key may expire in etcd between the copy and etcd's shutdown".to_owned());
        }
        findings.conclude(self.args.note, REFUSED, UNCHANGED)?;
        Ok(revision)
    }

    /// A change that is found now leaves the members empty.
    async fn check_unchanged(&self, snapshot: &Snapshot, revision: i64) -> Result<(), MigrateError> {
        let etcd = Store::connect(&self.source).await?;
        let record = Record {
            revision,
            first_revision: if self.args.keep_revisions { revision } else { i64::MAX },
            auth_revision: snapshot.baseline.auth.revision,
            auth_enabled: Some(snapshot.baseline.auth.is_enabled),
            ..Record::default()
        };
        let mut findings = Findings::default();
        changes::auth(changes::auth_state(&etcd, &self.args.data_dir).await?, &record, &mut findings);
        changes::keys(&etcd, &record, &mut findings).await?;
        if findings.has_problem() {
            findings.conclude(
                self.args.note,
                WRITTEN,
                "Nothing was copied. Stop the writers, and run the command again.",
            )?;
        }
        // After the copy, such a lease could not end without a new revision.
        if self.args.keep_revisions {
            let leases = changes::observe(&etcd).await?;
            Held::among(&etcd, &leases, &self.args.unheld_prefix).await?.refuse(&leases)?;
        }
        Ok(())
    }
}
