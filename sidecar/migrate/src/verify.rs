//! Brings a bootstrapped copy up to date, compares it with etcd, and looks for clients that still use etcd.
//!
//! Until a run has told the clients to switch, the copy has no writes of its own, so whatever etcd has changed can still be copied. Afterwards a run
//! only checks. Either way a failed check is recorded in the cluster, whose status shows it.

use std::time::Duration;

use outrigger_proto::ancestry::cluster_id;
use outrigger_proto::migration::{Checked, LEASES_HELD, Record};

use super::catch_up::{CatchUp, lease_sum};
use super::classify::Observed;
use super::compare::Comparison;
use super::copy::Baseline;
use super::findings::Findings;
use super::holders::Held;
use super::members::{self, Depth};
use super::store::Store;
use super::{Migration, WRITTEN, changes, checks, history};
use crate::error::MigrateError;

const DIFFERS: &str = "the new cluster differs from etcd";
const OUTDATED: &str = "the copy cannot be brought up to date";
const USED_EARLY: &str = "a client has changed a key or a lease in the new cluster before the switch";
/// A run that copies only a few changes would otherwise be over before a forgotten writer shows.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

impl Migration<'_> {
    /// `baseline` is that of the snapshot, if this run has taken it.
    pub(super) async fn verify(
        &self,
        mut record: Record,
        baseline: Option<Baseline>,
    ) -> Result<Record, MigrateError> {
        let etcd = &Store::connect(&self.source).await?;
        self.check_arguments(etcd, &record).await?;
        if baseline.is_none() {
            let mut findings = Findings::default();
            checks::source(&etcd.status().await?, &mut findings);
            findings.conclude(self.args.note, "etcd cannot be checked", "The new cluster is unchanged.")?;
            // The run that compared the keys has also compared the hashes, and the clients are waiting now.
            let depth = if record.compared && !record.verified { Depth::Revisions } else { Depth::Hashes };
            let needs_majority = !(record.compared || record.verified || self.args.allow_unreachable);
            members::check(&self.endpoints, etcd, depth, needs_majority, self.args.note).await?;
        }
        record.auth_enabled =
            record.auth_enabled.or(baseline.as_ref().map(|baseline| baseline.auth.is_enabled));
        if record.verified {
            self.target.release_leases().await?;
            if record.leases.is_none() {
                record.leases = Some(changes::observe(etcd).await?.baseline());
            }
            self.check_unused(etcd, &mut record).await?;
        } else if self.args.prepare {
            self.prepare(etcd, &mut record).await?;
            return Ok(record);
        } else {
            self.finish(etcd, &mut record, baseline.map(|baseline| baseline.leases)).await?;
        }
        record.verified = true;
        record.problem.clear();
        record.failed_at = None;
        self.target.store(&record).await?;
        self.target.release_leases().await?;
        Ok(record)
    }

    async fn check_arguments(&self, etcd: &Store, record: &Record) -> Result<(), MigrateError> {
        let source = cluster_id(etcd.header().await?.cluster_id);
        if source != record.source {
            return Err(MigrateError::OtherSource { recorded: record.source.clone(), found: source });
        }
        if self.args.keep_revisions && record.first_revision != record.revision {
            return Err(MigrateError::RevisionsNotKept(self.reset()));
        }
        Ok(())
    }

    /// Everything that can be done while etcd's clients run.
    async fn prepare(&self, etcd: &Store, record: &mut Record) -> Result<(), MigrateError> {
        let copy = &Store::connect(&self.target.0).await?;
        let mut findings = Findings::default();
        changes::auth(changes::auth_state(etcd, &self.args.data_dir).await?, record, &mut findings);
        if record.first_revision == record.revision {
            findings.problem("the new cluster keeps etcd's revisions".to_owned());
        } else if !self.can_catch_up(copy, record).await? {
            findings.problem(USED_EARLY.to_owned());
        }
        let revision = etcd.header().await?.revision;
        if revision < record.revision {
            findings.problem(format!(
                "etcd is at revision {revision}, and the copy at {}: etcd was restored or recreated",
                record.revision
            ));
        }
        self.conclude(findings, OUTDATED, false, record).await?;
        if !std::mem::replace(&mut record.prepared, true) {
            self.target.store(record).await?;
        }
        self.catch_up(etcd, copy, record).await?;
        if !record.compared {
            let findings = self.compare(etcd, copy, record, &Observed::default()).await?;
            self.conclude(findings, DIFFERS, false, record).await?;
            record.compared = true;
            CatchUp { etcd, copy, target: &self.target, note: self.args.note }.run(record).await?;
        }
        record.history = history::up_to(&self.source, record.revision).await?;
        self.target.store(record).await?;
        self.announce_leases(etcd).await
    }

    /// Warns of the leases that would fail the last run.
    pub(super) async fn announce_leases(&self, etcd: &Store) -> Result<(), MigrateError> {
        let (leases, mut findings) = (changes::observe(etcd).await?, Findings::default());
        Held::among(etcd, &leases, &self.args.unheld_prefix).await?.announce(&leases, &mut findings);
        findings.conclude(self.args.note, "", "")
    }

    /// Copies what has changed since an earlier run, if it can. That run's comparison counts only if etcd's history is still the same.
    async fn catch_up(&self, etcd: &Store, copy: &Store, record: &mut Record) -> Result<(), MigrateError> {
        let recorded = record.history.filter(|_| record.compared);
        let copied = async {
            if self.can_catch_up(copy, record).await? {
                CatchUp { etcd, copy, target: &self.target, note: self.args.note }.run(record).await?;
            }
            Ok(())
        };
        let (is_unchanged, ()) = tokio::try_join!(history::is_unchanged(&self.source, recorded), copied)?;
        if record.compared && !is_unchanged {
            (self.args.note)(
                "Comparing all keys again, because etcd may have been restored since they were compared",
            );
            record.compared = false;
        }
        Ok(())
    }

    /// The steps for which etcd's clients are stopped. `leases` were read before the snapshot, if this run has taken it.
    async fn finish(
        &self,
        etcd: &Store,
        record: &mut Record,
        leases: Option<Observed>,
    ) -> Result<(), MigrateError> {
        let copy = &Store::connect(&self.target.0).await?;
        let quiet_until =
            tokio::time::Instant::now() + if leases.is_some() { Duration::ZERO } else { QUIET_PERIOD };
        let leases = match leases {
            Some(leases) => leases,
            None => {
                let leases = changes::observe(etcd).await?;
                self.catch_up(etcd, copy, record).await?;
                leases
            }
        };
        record.leases = Some(leases.baseline());
        let compared = self.compare(etcd, copy, record, &leases).await;
        record.compared |= compared.as_ref().is_ok_and(|findings| !findings.has_problem());
        tokio::time::sleep_until(quiet_until).await;
        // A change explains a difference, and a compaction after it a failed read, so it is reported first.
        self.check_unused(etcd, record).await?;
        let mut findings = compared?;
        if record.prepared && !self.can_catch_up(copy, record).await? {
            findings.problem(USED_EARLY.to_owned());
        }
        self.conclude(findings, DIFFERS, false, record).await?;
        // Leases have expired meanwhile. In the copy their locks would block the clients for another TTL.
        if etcd.header().await?.revision > record.revision && self.can_catch_up(copy, record).await? {
            CatchUp { etcd, copy, target: &self.target, note: self.args.note }.run(record).await?;
            self.check_unused(etcd, record).await?;
        }
        Ok(())
    }

    /// Whether the migration is unfinished, and no client has changed a key or a lease of the copy.
    async fn can_catch_up(&self, copy: &Store, record: &Record) -> Result<bool, MigrateError> {
        let is_unwritten = copy.header().await?.revision == record.first_revision;
        let leases = lease_sum(&copy.leases().await?);
        Ok(self.target.is_migrating().await?
            && is_unwritten
            && record.lease_sum.is_none_or(|sum| sum == leases))
    }

    /// Keys are not compared again after a catch-up, because it reads back what it changes.
    async fn compare(
        &self,
        etcd: &Store,
        copy: &Store,
        record: &mut Record,
        leases: &Observed,
    ) -> Result<Findings, MigrateError> {
        let mut comparison = Comparison { etcd, copy, findings: Findings::default() };
        let leases = comparison.leases(leases).await?;
        if record.auth_enabled.is_none() {
            record.auth_enabled = Some(changes::auth_state(etcd, &self.args.data_dir).await?.is_enabled);
        }
        let managed = self.managed.clone().unwrap_or_default();
        let users = comparison.users(&managed, record.auth_enabled == Some(true)).await?;
        if !record.compared {
            let keys = comparison.keys(record).await?;
            let leases = if self.args.prepare { String::new() } else { format!(" leases {leases},") };
            if !comparison.findings.has_problem() {
                (self.args.note)(&format!("Compared and equal: keys {keys},{leases} users {users}"));
            }
        }
        Ok(comparison.findings)
    }

    /// Fails if a client has changed anything in etcd since the copy, or may still hold a lease.
    async fn check_unused(&self, etcd: &Store, record: &mut Record) -> Result<(), MigrateError> {
        let mut findings = Findings::default();
        // A writer is reported before the wait too, so that the clients do not pause in vain.
        changes::keys(etcd, record, &mut findings).await?;
        let held = Held::among(etcd, &changes::observe(etcd).await?, &self.args.unheld_prefix).await?;
        // With kept revisions, an expiry would spoil the copy.
        let awaited = if record.first_revision == record.revision { &Held::default() } else { &held };
        let leases = changes::leases(
            etcd,
            record.leases.get_or_insert_default(),
            awaited,
            &mut findings,
            self.args.note,
        )
        .await?;
        let revision = etcd.header().await?.revision;
        changes::keys(etcd, record, &mut findings).await?;
        let mut of_auth = Findings::default();
        let auth = changes::auth_state(etcd, &self.args.data_dir).await?;
        changes::auth(auth, record, &mut of_auth);
        changes::auth(auth, record, &mut findings);
        let has_kept_revisions_changed =
            record.first_revision == record.revision && revision != record.revision;
        let can_catch_up = self.can_catch_up(&Store::connect(&self.target.0).await?, record).await?;
        let is_repairable = !record.verified
            && !of_auth.has_problem()
            && !has_kept_revisions_changed
            && revision >= record.revision
            && can_catch_up;
        if findings.has_problem() {
            record.failed_at =
                Some(Checked { revision, auth_revision: auth.revision, auth_enabled: auth.is_enabled });
            if !record.verified && !can_catch_up {
                findings.warn(format!("{USED_EARLY}, so nothing more is copied"));
            }
        }
        self.conclude(findings, WRITTEN, is_repairable, record).await?;
        held.refuse(&leases)
    }

    /// Records a failure in the cluster. `is_repairable` says that the next run can copy what is missing.
    async fn conclude(
        &self,
        findings: Findings,
        headline: &str,
        is_repairable: bool,
        record: &mut Record,
    ) -> Result<(), MigrateError> {
        if findings.has_problem() {
            let leases = if record.verified { String::new() } else { format!(", and {LEASES_HELD}") };
            record.problem = format!(
                "the migration's last check failed ({headline}), so this cluster may lack changes{leases}"
            );
            self.target.store(record).await?;
        }
        let remedy = if is_repairable {
            "The new cluster is not a complete copy. Stop those clients, and run the command again: it copies what has changed.".to_owned()
        } else {
            format!(
                "The new cluster is not a complete copy. If no client has switched to it yet, stop etcd's clients, {}, and migrate again. \
                 Otherwise, stop those clients, repeat in the new cluster what it still needs, and run the command with --accept.",
                self.reset()
            )
        };
        findings.conclude(self.args.note, headline, &remedy)
    }

    const fn reset(&self) -> &'static str {
        if self.managed.is_some() {
            "delete the RaftCluster and its sidecars' PVCs"
        } else {
            "restart the members on empty data directories"
        }
    }
}
