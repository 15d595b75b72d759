//! The inputs of the operations.

use std::path::Path;
use std::time::Duration;

use outrigger_backup::Store;
use outrigger_backup::archive::Target;
use outrigger_backup::encryption::Recipients;
use outrigger_backup::name::Home;
use outrigger_backup::retention::Keep;
use outrigger_connect::Endpoints;
use outrigger_shell::offline::Assumption;

use super::error::RestoreError;
use super::reporter::Reporter;

/// How a backup is taken, named and pruned.
#[derive(Debug)]
pub struct SaveOptions<'a> {
    /// Where the backup goes.
    pub store: &'a Store,
    /// The cluster's folder in the store.
    pub home: &'a Home,
    /// The admin ports of the members.
    pub members: &'a [String],
    /// Part of the file name.
    pub label: &'a str,
    /// Part of the file name, which distinguishes attempts in the same second.
    pub attempt: &'a str,
    /// Where the cluster runs.
    pub site: Option<&'a str>,
    /// The Kubernetes cluster in which it is the only RaftCluster of its name.
    pub kubernetes_id: Option<&'a str>,
    /// The keys that the files are encrypted to, if any.
    pub recipients: &'a Recipients,
    /// Whether the lack of keys is meant, also in a folder with encrypted files.
    pub allows_plaintext: bool,
    /// The directory for temporary files.
    pub work_dir: &'a Path,
    /// How long to retry while no member responds, or while the archive for a base is missing.
    pub connect_retry: Duration,
    /// Whether the backup belongs to a schedule.
    pub scheduled: bool,
    /// The scheduled backups to keep; `None` keeps all.
    pub keep: Option<Keep>,
    /// Whether a member without a quorum may provide the snapshot.
    pub stale: bool,
    /// Whether the cluster was restored from a backup.
    pub restored: bool,
    /// Whether this cluster replaces the other clusters of its name.
    pub take_over: bool,
    /// Whether retention also applies to the files of replaced cluster IDs.
    pub prune_replaced_clusters: bool,
    /// Whether to store a base for the log archive too.
    pub base: bool,
    /// The days that the archive must cover; `None` keeps all of it.
    pub window_days: Option<u32>,
    /// Shows the progress of uploads.
    pub reporter: &'a dyn Reporter,
}

/// A store that is opened again from time to time, because its credentials or its mount may have changed.
pub trait OpenStore: std::fmt::Debug {
    /// Sends no request.
    ///
    /// # Errors
    /// When the settings or the credentials cannot be used.
    fn open(&self) -> Result<Store, RestoreError>;
}

/// Whose log is archived, and where.
#[derive(Debug)]
pub struct ArchiveOptions<'a> {
    /// Where the segments go.
    pub store: &'a dyn OpenStore,
    /// Where the cluster runs.
    pub site: Option<&'a str>,
    /// The Kubernetes cluster in which it is the only RaftCluster of its name.
    pub kubernetes_id: Option<&'a str>,
    /// The cluster's folder in the store.
    pub home: Home,
    /// The admin ports of the members.
    pub members: Vec<String>,
    /// The keys that the segments are encrypted to, if any.
    pub recipients: Recipients,
    /// Whether the lack of keys is meant, also in a folder with encrypted files.
    pub allows_plaintext: bool,
    /// The directory for segments that wait for the store.
    pub work_dir: &'a Path,
}

/// What a restore starts from.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    /// The backup with this key.
    Key(&'a str),
    /// The backups and archives in this folder.
    Latest(&'a str),
}

/// The point of an archive that a restore stops at.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestorePoint<'a> {
    /// `None` for the end.
    pub target: Option<Target>,
    /// Instead of `target`: the first of the application's commands that is left out.
    pub before_command: Option<u64>,
    /// Whether the last reachable point will do if the archive does not reach the target.
    pub allow_partial: bool,
    /// The cluster IDs that the target belongs to; empty for the current one.
    pub cluster_ids: &'a [String],
    /// Whether the folder is that of one cluster ID, which no other may have replaced.
    pub requires_current: bool,
}

impl RestorePoint<'_> {
    pub(super) const fn is_end(self) -> bool {
        self.target.is_none() && self.before_command.is_none()
    }
}

/// Which users and roles a restore has, if they have changed since its point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Users {
    /// Those of the cluster's newest data in the store.
    Latest,
    /// Those of the restored point.
    Restored,
}

/// The choice of users and roles, and where the latest ones are.
#[derive(Clone, Copy, Debug, Default)]
pub struct UserOptions<'a> {
    /// Without one, a restore fails if they have changed.
    pub choice: Option<Users>,
    /// The folder of the cluster ID that the restore replaces; `None` for whichever continues the source.
    pub replaces: Option<&'a str>,
    /// The cluster IDs whose data a person has given up.
    pub discarded: &'a [String],
    /// The replaced cluster, if it still serves.
    pub running: Option<RunningCluster<'a>>,
}

/// A cluster with a quorum.
#[derive(Clone, Copy, Debug)]
pub struct RunningCluster<'a> {
    /// How to connect.
    pub endpoints: &'a Endpoints,
    /// The admin ports of the members.
    pub members: &'a [String],
    /// How long to retry while no member responds.
    pub connect_retry: Duration,
}

/// What is staged, and at which member.
#[derive(Clone, Copy, Debug)]
pub struct StageOptions<'a> {
    /// What to restore.
    pub from: Source<'a>,
    /// Where to stop in an archive.
    pub point: RestorePoint<'a>,
    /// The expected SHA-256 of the file.
    pub sha256: Option<&'a str>,
    /// The storage quota of the new cluster.
    pub quota_bytes: Option<u64>,
    /// Whether an empty folder is a success.
    pub allow_none: bool,
    /// The folder of this cluster's own backups. It must have nothing newer than the source, and with `allow_none` be empty too.
    pub own_folder: Option<&'a str>,
    /// Which users and roles the file has. Its discarded cluster IDs apply to `own_folder` too.
    pub users: UserOptions<'a>,
    /// The admin port of the member.
    pub member: &'a str,
    /// The member's ID.
    pub member_id: u64,
    /// The file's source in the member's status; the default is the backup's key.
    pub source: Option<&'a str>,
    /// The directory for the temporary file.
    pub work_dir: &'a Path,
    /// How long to retry after temporary errors of the member.
    pub connect_retry: Duration,
}

/// Whose data is exported, and what to do about damaged values.
#[derive(Clone, Copy, Debug)]
pub struct ExportOptions<'a> {
    /// The data directory of a stopped member.
    pub dir: &'a Path,
    /// The file to write.
    pub path: &'a Path,
    /// Whether keys with damaged values are left out instead of failing the export.
    pub skip_damaged: bool,
    /// The results of transactions that compare the order of a damaged value.
    pub assume: &'a [Assumption],
    /// Shows the progress.
    pub reporter: &'a dyn Reporter,
}

/// A local snapshot file that is staged.
#[derive(Clone, Copy, Debug)]
pub struct StageFileOptions<'a> {
    /// The file, or `-` for standard input.
    pub file: &'a Path,
    /// The length of standard input.
    pub bytes: Option<u64>,
    /// Its SHA-256.
    pub sha256: Option<&'a str>,
    /// The file's source in the member's status; the default is its name.
    pub source: Option<&'a str>,
}

/// Which keys are written into a running cluster.
#[derive(Clone, Copy, Debug)]
pub struct ImportOptions<'a> {
    /// The output of `backup extract`, or `-` for standard input.
    pub file: &'a Path,
    /// Whether keys that exist are replaced.
    pub overwrite: bool,
    /// Is told of each key that is skipped.
    pub reporter: &'a dyn Reporter,
}

/// Selects changes in an archive. All bounds are inclusive, and times are Unix milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogFilter<'a> {
    /// The earliest time.
    pub since: Option<i64>,
    /// The latest time.
    pub to_time: Option<i64>,
    /// The first revision.
    pub from_revision: Option<i64>,
    /// The last revision.
    pub to_revision: Option<i64>,
    /// Only changes by this user.
    pub by_user: Option<&'a str>,
    /// Only changes to keys with this prefix.
    pub prefix: Option<&'a str>,
    /// Only deletions of keys by clients.
    pub deletes: bool,
}
