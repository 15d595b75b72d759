//! `outrigger migrate`: checks, copies and compares a running etcd (ADR 23). `kubectl outrigger migrate` runs it in the first pod.
//!
//! The new cluster's record says how far a migration is, so every run continues where the last one ended. `copy` bootstraps the empty members
//! from etcd's snapshot. `verify` brings that copy up to date, compares it, and looks for clients that still use etcd.

mod catch_up;
mod changes;
mod checks;
mod classify;
mod compare;
mod copy;
mod download;
mod error;
mod findings;
mod history;
mod holders;
mod members;
mod options;
mod source;
mod store;
mod target;
mod verify;

use std::time::{Duration, Instant};

use outrigger_connect::{ConnectError, Endpoints};
use outrigger_proto::migration::Record;
use outrigger_proto::v1;
use outrigger_settings::migrate::Managed;
use outrigger_text::error_chain;
use tonic::Code;

pub use self::error::MigrateError;
pub use self::options::Options;
use self::target::Target;

/// Released scripts look for these words, although a lease or a user may be what has changed.
const WRITTEN: &str = "etcd was written after its snapshot";
/// How often a run is repeated because etcd did not serve, as during an election.
const MAX_RETRIES: usize = 8;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// An etcd that has not served for this long has no quorum.
const MAX_OUTAGE: Duration = Duration::from_secs(15);

struct Migration<'a> {
    args: &'a Options,
    /// All of `--endpoints`.
    endpoints: Endpoints,
    /// The member of etcd that is read.
    source: Endpoints,
    target: Target,
    /// `None` without an operator.
    managed: Option<Managed>,
    /// Whether the person has said that etcd's clients are stopped.
    is_confirmed: bool,
    /// When etcd last served at the start of an attempt.
    served_at: Option<Instant>,
}

/// Continues a migration from where the new cluster stands. `endpoints` are those of etcd. Returns `None` after a dry run.
///
/// # Errors
/// If a check or a request fails. It is safe to run the migration again.
pub async fn migrate(endpoints: Endpoints, args: &Options) -> Result<Option<Record>, MigrateError> {
    let managed = args.managed.clone();
    let target = Target(endpoints.on_socket(&args.data_dir));
    let source = endpoints.clone();
    let mut migration =
        Migration { args, endpoints, source, target, managed, is_confirmed: args.yes, served_at: None };
    let record =
        if args.accept { migration.accept().await.map(Some) } else { migration.run_with_retries().await };
    match record {
        Ok(record) => Ok(record.map(|record| Record { leases: None, ..record })),
        Err(error) => Err(migration.explain(error).await),
    }
}

impl Migration<'_> {
    async fn run_with_retries(&mut self) -> Result<Option<Record>, MigrateError> {
        let mut failing_since = Instant::now();
        for _ in 0..MAX_RETRIES {
            let started = Instant::now();
            match self.run().await {
                Err(error) if self.may_pass(&error) => {
                    if self.served_at >= Some(started) {
                        failing_since = Instant::now();
                    } else if failing_since.elapsed() > MAX_OUTAGE {
                        return Err(error);
                    }
                    let cause = error_chain(&error);
                    (self.args.note)(&format!("Trying again: {}", cause.lines().next().unwrap_or_default()));
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                ended => return ended,
            }
        }
        self.run().await
    }

    /// Whether an election, the restart of a member or a compaction explains the error. An endpoint that never worked is a typo.
    fn may_pass(&self, error: &MigrateError) -> bool {
        if error.is_connect(ConnectError::is_transport) || error.is_connect(ConnectError::is_stale_token) {
            return self.served_at.is_some();
        }
        matches!(error, MigrateError::Connect(ConnectError::Refused { code: Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::OutOfRange, text, .. }) if !text.contains("learner"))
    }

    /// Continues from where the new cluster stands. Returns `None` if nothing was copied.
    async fn run(&mut self) -> Result<Option<Record>, MigrateError> {
        self.source = source::choose(&self.endpoints).await?;
        self.served_at = Some(Instant::now());
        let status = self.target.status().await?;
        // The operator bootstraps from a staged file by itself.
        let is_empty =
            status.phase() == v1::Phase::Empty && !(status.is_staged_migration && self.managed.is_some());
        if self.args.dry_run && !is_empty {
            return Err(MigrateError::DryRunTooLate);
        }
        if self.args.dry_run {
            return self.check_only().await.map(|()| None);
        }
        let baseline = match is_empty {
            false => None,
            true => match self.copy().await {
                Ok(baseline) => Some(baseline),
                // A member looks empty while it loads the snapshot of an interrupted run.
                Err(_) if self.target.status().await?.phase() != v1::Phase::Empty => None,
                Err(error) => return Err(error),
            },
        };
        let record = self.target.serving(self.managed.is_none()).await?;
        if !record.verified && !self.args.prepare {
            self.confirm()?;
        }
        self.verify(record, baseline).await.map(Some)
    }

    fn confirm(&mut self) -> Result<(), MigrateError> {
        if !self.is_confirmed && !(self.args.confirm)() {
            return Err(MigrateError::NotConfirmed);
        }
        self.is_confirmed = true;
        Ok(())
    }

    async fn accept(&self) -> Result<Record, MigrateError> {
        let status = self.target.status().await?;
        let record = if status.formed { self.target.record(&status).await.ok() } else { None };
        let record = record.ok_or_else(|| MigrateError::NothingToAccept(status.name.clone()))?;
        let record = record.accepted();
        self.target.store(&record).await?;
        self.target.release_leases().await?;
        Ok(record)
    }

    /// Replaces the remedies that are meant for Outrigger's own members.
    async fn explain(&self, error: MigrateError) -> MigrateError {
        if error.is_connect(ConnectError::lacks_permission) {
            return MigrateError::Denied;
        }
        if let MigrateError::Connect(ConnectError::Refused {
            endpoint,
            text,
            code: Code::Unavailable | Code::FailedPrecondition,
            is_transport: false,
            ..
        }) = &error
            && !endpoint.starts_with("unix:")
        {
            return MigrateError::NotServing { endpoint: endpoint.clone(), text: text.clone() };
        }
        if !error.is_connect(ConnectError::is_transport) {
            return error;
        }
        if let Some(tls) = self.source.diagnose().await {
            return tls.into();
        }
        let cause = if let MigrateError::Connect(ConnectError::Unreachable { endpoint, source, .. }) = &error
        {
            format!("cannot connect to {endpoint}: {}", error_chain(source))
        } else if let MigrateError::Connect(ConnectError::Refused { endpoint, text, .. }) = &error {
            format!("the connection to {endpoint} failed: {text}")
        } else {
            error_chain(&error)
        };
        let from = if self.managed.is_some() { "the cluster's first pod" } else { "this host" };
        MigrateError::Unreachable { cause, from }
    }
}
