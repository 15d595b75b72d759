//! What `outrigger backup` can be told.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use outrigger_restore::{UserOptions, Users};

use super::archive::{ArchiveArgs, ExtractArgs, LogArgs, PointArgs, SourceArgs, unix_millis};
use super::store::{EncryptArgs, IdentityArgs, StoreArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum BackupVerb {
    /// Save a snapshot of a running cluster in the store
    ///
    /// The snapshot comes from a follower that is in sync, else the leader; another member is tried if one fails. It has every write acknowledged before. It is
    /// decoded as a restore would, uploaded, read back and compared. Its name is
    /// PREFIX/NAMESPACE/CLUSTER/CLUSTER-ID/scheduled/20261129T120000Z-LABEL-ATTEMPT.db, or `requested` in place of `scheduled`.
    /// The suffixes `.sha256-…` and `.site-…` may precede `.db`.
    Save(SaveArgs),
    /// Show the backups of a cluster, the newest first
    List(ListArgs),
    /// Write a backup, or a point of the archive, to a local file, which appears only after it is verified
    Fetch(FetchArgs),
    /// Upload a backup to a member with an empty disk, to bootstrap a cluster from it
    Stage(StageArgs),
    /// Upload the committed log until stopped, for point-in-time restores
    ///
    /// A replay starts from a base: run `outrigger backup save --base` after the first start, after a gap, and daily.
    Archive(ArchiveArgs),
    /// List the archived changes, to find the moment to restore
    Log(LogArgs),
    /// Print the keys of a prefix as of a point, for `outrigger import`
    Extract(ExtractArgs),
    /// Write a singleton's files as of a point, as ordinary files
    ExtractFiles(super::files::ExtractFilesArgs),
    /// Restore the newest backup and replay the folder's archives in a scratch directory, and compare hashes
    ///
    /// Without the private key, only the checksums of encrypted files are verified.
    Verify(VerifyArgs),
}

#[derive(Debug, Args)]
pub(crate) struct SaveArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// The admin ports of the cluster's members
    #[arg(
        long,
        value_name = "HOST:PORT,…",
        env = "OUTRIGGER_MEMBERS",
        value_delimiter = ',',
        required = true
    )]
    pub(crate) members: Vec<String>,
    /// The cluster
    #[arg(long, value_name = "NAMESPACE/CLUSTER", env = "OUTRIGGER_CLUSTER")]
    pub(crate) name: String,
    /// The backup's label, used in the file name
    #[arg(long, value_name = "TEXT", env = "OUTRIGGER_LABEL")]
    pub(crate) label: String,
    /// Distinguishes attempts in the same second, used in the file name [default: the host name, which is the pod's name]
    #[arg(long, value_name = "TEXT", env = "OUTRIGGER_ATTEMPT")]
    pub(crate) attempt: Option<String>,
    /// Directory for the temporary file; needs enough space for the snapshot
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(crate) work_dir: PathBuf,
    /// Mark the backup as scheduled: --keep-last and --keep-days delete older scheduled backups
    #[arg(long, env = "OUTRIGGER_SCHEDULED")]
    pub(crate) scheduled: bool,
    /// Back up one member's state, even without a quorum: the newest writes may be missing
    #[arg(long, env = "OUTRIGGER_STALE")]
    pub(crate) stale: bool,
    /// With --scheduled: keep this many of the newest scheduled backups; without this and --keep-days all are kept
    #[arg(long, value_name = "N", env = "OUTRIGGER_KEEP_LAST")]
    #[arg(value_parser = outrigger_text::at_least::<u32, 1>)]
    pub(crate) keep_last: Option<u32>,
    /// With --scheduled: also keep all scheduled backups younger than this many days
    #[arg(long, value_name = "N", env = "OUTRIGGER_KEEP_DAYS")]
    pub(crate) keep_days: Option<u32>,
    /// With --keep-last or --keep-days: also keep all files taken since this time, such as 2026-11-29T12:00:00Z
    #[arg(long, value_name = "TIME", env = "OUTRIGGER_KEEP_SINCE", value_parser = unix_seconds)]
    pub(crate) keep_since: Option<i64>,
    /// The cluster was restored from a backup: do not warn about earlier clusters with its name whose folders have no history records
    #[arg(long, env = "OUTRIGGER_RESTORED")]
    pub(crate) restored: bool,
    /// Where the cluster runs, used in the file name. Beside the files of another site, backups are marked as unconfirmed until --take-over
    #[arg(long, value_name = "NAME", env = "OUTRIGGER_SITE", value_parser = outrigger_backup::name::site)]
    pub(crate) site: Option<String>,
    /// Set by the operator: the Kubernetes cluster in which this is the only RaftCluster of its name. A restored cluster replaces its
    /// predecessor there without --take-over
    #[arg(long, value_name = "ID", env = "OUTRIGGER_KUBERNETES_ID", value_parser = outrigger_backup::name::site)]
    pub(crate) kubernetes_id: Option<String>,
    /// Confirm that this cluster replaces the other clusters of its name. Use it once after a restore: until then, --latest is ambiguous
    #[arg(long, env = "OUTRIGGER_TAKE_OVER")]
    pub(crate) take_over: bool,
    /// With --keep-last or --keep-days: also delete the scheduled backups of a replaced cluster ID that has stored nothing for --keep-days, or else
    /// for a week. Needs --restored and --site, or --take-over
    #[arg(long, env = "OUTRIGGER_PRUNE_REPLACED_CLUSTERS")]
    pub(crate) prune_replaced_clusters: bool,
    /// Also store a base for the log that `outrigger backup archive` uploads
    #[arg(long, conflicts_with = "stale")]
    pub(crate) base: bool,
    /// With --base: delete the bases and segments that no point of this many days needs; without it, all are kept
    #[arg(long, value_name = "N", requires = "base", value_parser = outrigger_text::at_least::<u32, 1>)]
    pub(crate) window_days: Option<u32>,
    #[command(flatten)]
    pub(crate) encrypt: EncryptArgs,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ReportArgs {
    /// Write the result or the error to this file as JSON of at most 4,000 bytes: a Job's /dev/termination-log
    #[arg(id = "report", long = "report", value_name = "FILE", env = "OUTRIGGER_REPORT")]
    pub(crate) file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// The cluster
    #[arg(long, value_name = "NAMESPACE/CLUSTER", env = "OUTRIGGER_CLUSTER")]
    pub(crate) name: String,
    /// Show the ranges that the log archive can restore instead, and how the cluster IDs descend from each other
    #[arg(long)]
    pub(crate) archive: bool,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

#[derive(Debug, Args)]
pub(crate) struct FetchArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// The backup's key, as `outrigger backup list` shows it
    #[arg(long, value_name = "KEY", required_unless_present_any = ["latest", "name", "to_time", "to_revision", "before_command"])]
    pub(crate) key: Option<String>,
    /// The newest state in this folder of the store, as PREFIX/NAMESPACE/CLUSTER: its last backup, or the end of its archive
    #[arg(long, value_name = "PREFIX", conflicts_with = "key")]
    pub(crate) latest: Option<String>,
    /// Without --key and --latest: the newest state of this cluster, under the store's prefix
    #[arg(long, value_name = "NAMESPACE/CLUSTER", env = "OUTRIGGER_CLUSTER")]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) point: PointArgs,
    #[command(flatten)]
    pub(crate) users: UserArgs,
    #[command(flatten)]
    pub(crate) identity: IdentityArgs,
    /// The admin ports of the cluster that the restore replaces, if it still serves: fail if the store lacks its users and roles. Needs --tls-dir
    #[arg(long, value_name = "HOST:PORT,…", env = "OUTRIGGER_RUNNING_MEMBERS", value_delimiter = ',')]
    pub(crate) running_members: Vec<String>,
    /// The local file
    pub(crate) file: PathBuf,
    /// Expected SHA-256 of the file
    #[arg(long, value_name = "HEX", env = "OUTRIGGER_SHA256")]
    pub(crate) sha256: Option<String>,
    /// Fail if a cluster with this storage quota cannot restore the file
    #[arg(long, value_name = "N", env = "OUTRIGGER_QUOTA_BYTES")]
    pub(crate) quota_bytes: Option<u64>,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

#[derive(Debug, Args)]
pub(crate) struct StageArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// The backup's key, as `outrigger backup list` shows it, or the key of any etcd snapshot
    #[arg(long, value_name = "KEY", env = "OUTRIGGER_KEY", required_unless_present = "latest")]
    pub(crate) key: Option<String>,
    /// The newest state in this folder of the store, as PREFIX/NAMESPACE/CLUSTER: its last backup, or the end of its archive
    #[arg(long, value_name = "PREFIX", env = "OUTRIGGER_LATEST", conflicts_with = "key")]
    pub(crate) latest: Option<String>,
    /// With --latest: succeed without staging a file if the store responds that the folder is empty
    #[arg(long, env = "OUTRIGGER_ALLOW_NONE", conflicts_with = "key")]
    pub(crate) allow_none: bool,
    /// The folder of this cluster's own backups. It must have no data that descends from the source, and with --allow-none be empty too
    #[arg(long, value_name = "PREFIX", env = "OUTRIGGER_OWN_FOLDER")]
    pub(crate) own_folder: Option<String>,
    /// With --own-folder: restore the source although these cluster IDs have newer data
    #[arg(long, value_name = "HEX,…", env = "OUTRIGGER_DISCARD_CLUSTER_IDS", value_delimiter = ',')]
    pub(crate) discard_cluster_ids: Vec<String>,
    #[command(flatten)]
    pub(crate) point: PointArgs,
    #[command(flatten)]
    pub(crate) users: UserArgs,
    #[command(flatten)]
    pub(crate) identity: IdentityArgs,
    /// The admin port of the member
    #[arg(long, value_name = "HOST:PORT", env = "OUTRIGGER_MEMBER")]
    pub(crate) member: String,
    /// The member's id, as shown in its status
    #[arg(long, value_name = "HEX", env = "OUTRIGGER_MEMBER_ID", value_parser = hexadecimal)]
    pub(crate) member_id: u64,
    /// Directory for the temporary file; needs enough space for the snapshot
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(crate) work_dir: PathBuf,
    /// Expected SHA-256 of the file
    #[arg(long, value_name = "HEX", env = "OUTRIGGER_SHA256")]
    pub(crate) sha256: Option<String>,
    /// The file's source, as shown in the member's status [default: the backup's key]
    #[arg(long, value_name = "TEXT", env = "OUTRIGGER_SOURCE")]
    pub(crate) source: Option<String>,
    /// Storage quota of the new cluster
    #[arg(long, value_name = "N", env = "OUTRIGGER_QUOTA_BYTES")]
    pub(crate) quota_bytes: Option<u64>,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

#[derive(Debug, Args)]
pub(crate) struct UserArgs {
    /// Which users, roles and passwords to restore. Required if they have changed since the restored point
    #[arg(long, value_name = "WHICH")]
    users: Option<UserChoice>,
    /// The folder of the cluster ID that the restore replaces, which has the latest users [default: the one that continues the source]
    #[arg(long, value_name = "PREFIX", env = "OUTRIGGER_REPLACES")]
    replaces: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum UserChoice {
    /// Those of the cluster's newest data in the store
    Latest,
    /// Those of the restored point, with any password that was revoked since
    Restored,
}

impl UserArgs {
    pub(crate) fn options(&self) -> UserOptions<'_> {
        let choice = self.users.map(|choice| match choice {
            UserChoice::Latest => Users::Latest,
            UserChoice::Restored => Users::Restored,
        });
        let replaces = self.replaces.as_deref().map(|folder| folder.trim_matches('/'));
        UserOptions { choice, replaces, ..UserOptions::default() }
    }
}

fn unix_seconds(text: &str) -> Result<i64, String> {
    unix_millis(text).map(|millis| millis.div_euclid(1000))
}

fn hexadecimal(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|_| "write up to 16 hexadecimal digits".to_owned())
}
