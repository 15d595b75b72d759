//! Why a migration has stopped, with the remedy.

use std::io;
use std::path::PathBuf;

use outrigger_connect::ConnectError;
use outrigger_etcd_file::FileError;
use outrigger_settings::migrate::NOT_CONFIRMED;
use outrigger_text::PathError;

/// Why a migration has stopped.
#[derive(Debug, thiserror::Error)]
pub enum MigrateError {
    /// A member of etcd or of the new cluster cannot be reached, or refuses.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The user lacks a permission.
    #[error("etcd has denied the request: pass --user, or --cert and --key, for a user with the role root")]
    Denied,
    /// The member of etcd is a learner, or has no quorum.
    #[error(
        "{endpoint} responded: {text}\nCheck that --endpoints names a voter of the etcd to copy, and that it has a quorum (`etcdctl endpoint health`)."
    )]
    NotServing {
        /// Its address.
        endpoint: String,
        /// Its response.
        text: String,
    },
    /// A connection has failed.
    #[error(
        "{cause}\nCheck that {from} can reach --endpoints, with https:// and --cacert if etcd has TLS, and that members with peer TLS get --tls-dir. It is safe to run the command again."
    )]
    Unreachable {
        /// Which, and why.
        cause: String,
        /// Where the migration runs.
        from: &'static str,
    },
    /// The endpoints are not those of one etcd.
    #[error("--endpoints names members of different clusters: list those of one")]
    SeveralClusters,
    /// These members of etcd cannot be reached, and the others are no majority.
    #[error(
        "no majority of etcd's members can be compared, so the one that is read may have other data. These cannot be reached: {0}\n\
         Add their addresses to --endpoints, or pass --allow-unreachable to trust that one member."
    )]
    NoMajority(String),
    /// Each election in etcd renews its leases.
    #[error(
        "etcd keeps electing leaders, so its leases cannot be checked: run the command again once it is stable"
    )]
    Unstable,
    /// This member is listed twice.
    #[error("--members has {0} twice: list each member once")]
    ListedTwice(String),
    /// The member on this host is not listed.
    #[error("--members lacks the member of --data-dir: list all members")]
    OwnMemberUnlisted,
    /// The list has another length than a member expects.
    #[error(
        "--members lists {listed}, but {name} runs with --cluster-size {size}: list all members, or correct that flag"
    )]
    WrongSize {
        /// Its length.
        listed: usize,
        /// The member.
        name: String,
        /// What that expects.
        size: u32,
    },
    /// A member does not report its limits.
    #[error("{name} runs {version}: update it to the version of this command")]
    OldMember {
        /// The member.
        name: String,
        /// Its version.
        version: String,
    },
    /// This member has data that no migration has copied.
    #[error(
        "{0} already belongs to a cluster, whose data is never overwritten: use a new RaftCluster with spec.bootstrap.restoreFrom.upload, \
         or members that run on empty data directories without --found"
    )]
    NotEmpty(String),
    /// The new cluster does not serve.
    #[error(
        "{name} has not completed the bootstrap ({fault}{waiting_for}): see its log, and run the command again"
    )]
    NotBootstrapped {
        /// The member on this host.
        name: String,
        /// Its fault, if any.
        fault: String,
        /// What it waits for, if anything.
        waiting_for: String,
    },
    /// A dry run needs empty members.
    #[error("the members have data already: run the command without --dry-run to verify a migration")]
    DryRunTooLate,
    /// This member has no record of a migration.
    #[error("{0} has no migrated data to accept: run the command without --accept")]
    NothingToAccept(String),
    /// An earlier run has copied another etcd.
    #[error(
        "this cluster was migrated from the etcd cluster {recorded}, but --endpoints names {found}: correct it, or migrate into a new cluster"
    )]
    OtherSource {
        /// That one's cluster ID.
        recorded: String,
        /// The ID at the endpoints.
        found: String,
    },
    /// An earlier run has renumbered the revisions. The text says how to start again.
    #[error("this cluster was migrated without --keep-revisions: omit the flag, or {0} and migrate again")]
    RevisionsNotKept(&'static str),
    /// The person has not said that etcd's clients are stopped.
    #[error("{NOT_CONFIRMED}")]
    NotConfirmed,
    /// The volume has no room for etcd's snapshot.
    #[error(
        "the copy needs {needed_mib} MiB in {dir:?}, and {free_mib} MiB are free: expand the volume (spec.storage.size), or compact and defragment etcd"
    )]
    NoSpace {
        /// The data directory.
        dir: PathBuf,
        /// What the copy needs.
        needed_mib: u64,
        /// What is free.
        free_mib: u64,
    },
    /// etcd's snapshot has not arrived whole.
    #[error("etcd's snapshot does not match its checksum: run the command again")]
    Checksum,
    /// This key, in quotes, is too large for a catch-up.
    #[error(
        "{0} was written with more than 4 MiB after etcd's snapshot, which cannot be copied later: delete or shorten it in etcd, or migrate into a new cluster without --prepare"
    )]
    TooLarge(String),
    /// This key, in quotes, was not read back as it was written.
    #[error("{0} differs from etcd after it was copied")]
    KeyDiffers(String),
    /// After a catch-up, the copy has another number of keys than etcd.
    #[error(
        "etcd has {original} keys at revision {revision}, and the copy has {copied}, as after a restore of etcd: migrate into a new cluster"
    )]
    CountDiffers {
        /// etcd's revision.
        revision: i64,
        /// etcd's keys.
        original: i64,
        /// The copy's keys.
        copied: i64,
    },
    /// A check has found problems.
    #[error("{headline}:\n  {}\n{remedy}", problems.join("\n  "))]
    Problems {
        /// What they have in common.
        headline: String,
        /// The first of them.
        problems: Vec<String>,
        /// What to do.
        remedy: String,
    },
    /// etcd's snapshot cannot be used.
    #[error(transparent)]
    Snapshot(#[from] FileError),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] PathError),
    /// The thread that reads a snapshot has failed.
    #[error("the runtime could not be started")]
    Runtime(#[source] io::Error),
}

impl MigrateError {
    /// Whether the caller must change the options.
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::ListedTwice(_) | Self::OwnMemberUnlisted | Self::WrongSize { .. })
            || self.is_connect(ConnectError::is_usage)
    }

    /// Whether the error is one of a member or its connection, and `test` holds for it.
    pub(crate) fn is_connect(&self, test: impl FnOnce(&ConnectError) -> bool) -> bool {
        matches!(self, Self::Connect(error) if test(error))
    }
}
