//! What `outrigger backup` can be told.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The help's heading for the options that say where backups are.
const STORE: &str = "Backup store: an S3 bucket or a folder";

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum BackupVerb {
    /// Save a snapshot of a running cluster in the store
    ///
    /// The snapshot comes from a follower that is in sync, else the leader; another member is tried if one fails. It has every write acknowledged before. It is
    /// decoded as a restore would, uploaded, read back and compared. Its name is
    /// PREFIX/NAMESPACE/CLUSTER/CLUSTER-ID/scheduled/20261129T120000Z-LABEL-ATTEMPT.db, or `requested` in place of `scheduled`.
    Save(SaveArgs),
    /// Show the backups of a cluster, the newest first
    List(ListArgs),
    /// Download a backup to a local file, which appears only after it is verified
    Fetch(FetchArgs),
    /// Upload a backup to a member with an empty disk, to bootstrap a cluster from it
    Stage(StageArgs),
}

#[derive(Clone, Debug, Args)]
#[command(after_help = CREDENTIALS)]
pub(in crate::cli) struct StoreArgs {
    /// The S3 endpoint, such as https://s3.eu.example [default: the AWS endpoint of the region]
    #[arg(long, value_name = "URL", help_heading = STORE, env = "OUTRIGGER_S3_ENDPOINT")]
    pub(in crate::cli) s3_endpoint: Option<String>,
    /// The region of the bucket
    #[arg(long, value_name = "REGION", help_heading = STORE, env = "OUTRIGGER_S3_REGION", default_value = "us-east-1")]
    pub(in crate::cli) s3_region: String,
    /// The bucket
    #[arg(long, value_name = "BUCKET", help_heading = STORE, env = "OUTRIGGER_S3_BUCKET")]
    pub(in crate::cli) s3_bucket: Option<String>,
    /// Prefix of all object keys
    #[arg(long, value_name = "PREFIX", help_heading = STORE, env = "OUTRIGGER_S3_PREFIX", default_value = "")]
    pub(in crate::cli) s3_prefix: String,
    /// Use path-style URLs, which most servers other than AWS require
    #[arg(long, help_heading = STORE, env = "OUTRIGGER_S3_PATH_STYLE")]
    pub(in crate::cli) s3_path_style: bool,
    /// CA certificates to trust in addition to the public ones, in PEM
    #[arg(long, value_name = "FILE", help_heading = STORE, env = "OUTRIGGER_S3_CA_FILE")]
    pub(in crate::cli) s3_ca_file: Option<PathBuf>,
    /// Allow http://: anyone on the network path can read every key
    #[arg(long, help_heading = STORE, env = "OUTRIGGER_S3_ALLOW_PLAINTEXT")]
    pub(in crate::cli) s3_allow_plaintext: bool,
    /// Abort an attempt after this long without traffic to or from the server
    #[arg(long, value_name = "DURATION", help_heading = STORE, env = "OUTRIGGER_S3_TIMEOUT", default_value = "60s")]
    pub(in crate::cli) s3_timeout: String,
    /// How long to retry connecting to the store and the members; a new pod may have to wait for its NetworkPolicy
    /// [default: 45s for save and stage, 0s for list and fetch]
    #[arg(long, value_name = "DURATION", help_heading = STORE, env = "OUTRIGGER_CONNECT_RETRY")]
    pub(in crate::cli) connect_retry: Option<String>,
    /// Use a folder, such as a mounted PVC, instead of a bucket
    #[arg(long, value_name = "DIR", help_heading = STORE, env = "OUTRIGGER_FOLDER", conflicts_with = "s3_bucket")]
    pub(in crate::cli) folder: Option<PathBuf>,
    /// With --folder: the path of all files in it; symbolic links are not followed
    #[arg(long, value_name = "PATH", help_heading = STORE, env = "OUTRIGGER_FOLDER_PATH", default_value = "")]
    pub(in crate::cli) folder_path: String,
}

const CREDENTIALS: &str = "\
S3 credentials come from the first of these sets of environment variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN;
AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_ARN and optionally AWS_ENDPOINT_URL_STS; AWS_CONTAINER_CREDENTIALS_FULL_URI and
AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE (EKS Pod Identity). HTTPS_PROXY, HTTP_PROXY and NO_PROXY apply to S3 and STS.";

#[derive(Debug, Args)]
pub(in crate::cli) struct SaveArgs {
    #[command(flatten)]
    pub(in crate::cli) store: StoreArgs,
    /// The admin ports of the cluster's members
    #[arg(
        long,
        value_name = "HOST:PORT,…",
        env = "OUTRIGGER_MEMBERS",
        value_delimiter = ',',
        required = true
    )]
    pub(in crate::cli) members: Vec<String>,
    /// The cluster
    #[arg(long, value_name = "NAMESPACE/CLUSTER", env = "OUTRIGGER_CLUSTER")]
    pub(in crate::cli) name: String,
    /// The backup's label, used in the file name
    #[arg(long, value_name = "TEXT", env = "OUTRIGGER_LABEL")]
    pub(in crate::cli) label: String,
    /// Distinguishes attempts in the same second, used in the file name [default: the host name, which is the pod's name]
    #[arg(long, value_name = "TEXT", env = "OUTRIGGER_ATTEMPT")]
    pub(in crate::cli) attempt: Option<String>,
    /// Directory for the temporary file; needs enough space for the snapshot
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(in crate::cli) work_dir: PathBuf,
    /// Mark the backup as scheduled: --keep-last and --keep-days delete older scheduled backups
    #[arg(long, env = "OUTRIGGER_SCHEDULED")]
    pub(in crate::cli) scheduled: bool,
    /// Back up one member's state, even without a quorum: the newest writes may be missing
    #[arg(long, env = "OUTRIGGER_STALE")]
    pub(in crate::cli) stale: bool,
    /// With --scheduled: keep this many of the newest scheduled backups; without this and --keep-days all are kept
    #[arg(long, value_name = "N", env = "OUTRIGGER_KEEP_LAST")]
    #[arg(value_parser = outrigger_text::at_least::<u32, 1>)]
    pub(in crate::cli) keep_last: Option<u32>,
    /// With --scheduled: also keep all scheduled backups younger than this many days
    #[arg(long, value_name = "N", env = "OUTRIGGER_KEEP_DAYS")]
    pub(in crate::cli) keep_days: Option<u32>,
    /// With --keep-last or --keep-days: also keep all files taken since this time, such as 2026-11-29T12:00:00Z
    #[arg(long, value_name = "TIME", env = "OUTRIGGER_KEEP_SINCE", value_parser = unix_seconds)]
    pub(in crate::cli) keep_since: Option<i64>,
    /// The cluster was restored from a backup: do not warn about files of earlier clusters with its name
    #[arg(long, env = "OUTRIGGER_RESTORED")]
    pub(in crate::cli) restored: bool,
    /// Where the cluster runs, used in the file name. If the latest backup is another cluster's from another site, this backup is
    /// marked as unconfirmed, and --latest does not select it
    #[arg(long, value_name = "NAME", env = "OUTRIGGER_SITE", value_parser = outrigger_backup::name::site)]
    pub(in crate::cli) site: Option<String>,
    /// Confirm that this cluster replaces the other clusters of its name, also those at other sites
    #[arg(long, env = "OUTRIGGER_TAKE_OVER")]
    pub(in crate::cli) take_over: bool,
    /// With --keep-last or --keep-days: also delete the scheduled backups of replaced cluster IDs. Needs --restored and --site, or --take-over
    #[arg(long, env = "OUTRIGGER_PRUNE_REPLACED_CLUSTERS")]
    pub(in crate::cli) prune_replaced_clusters: bool,
    #[command(flatten)]
    pub(in crate::cli) report: ReportArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ReportArgs {
    /// Write the result or the error to this file as JSON of at most 4,000 bytes: a Job's /dev/termination-log
    #[arg(id = "report", long = "report", value_name = "FILE", env = "OUTRIGGER_REPORT")]
    pub(in crate::cli) file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ListArgs {
    #[command(flatten)]
    pub(in crate::cli) store: StoreArgs,
    /// The cluster
    #[arg(long, value_name = "NAMESPACE/CLUSTER", env = "OUTRIGGER_CLUSTER")]
    pub(in crate::cli) name: String,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct FetchArgs {
    #[command(flatten)]
    pub(in crate::cli) store: StoreArgs,
    /// The backup's key, as `outrigger backup list` shows it
    #[arg(long, value_name = "KEY")]
    pub(in crate::cli) key: String,
    /// The local file
    pub(in crate::cli) file: PathBuf,
    /// Expected SHA-256 of the file
    #[arg(long, value_name = "HEX", env = "OUTRIGGER_SHA256")]
    pub(in crate::cli) sha256: Option<String>,
    /// Fail if a cluster with this storage quota cannot restore the file
    #[arg(long, value_name = "N", env = "OUTRIGGER_QUOTA_BYTES")]
    pub(in crate::cli) quota_bytes: Option<u64>,
    #[command(flatten)]
    pub(in crate::cli) report: ReportArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct StageArgs {
    #[command(flatten)]
    pub(in crate::cli) store: StoreArgs,
    /// The backup's key, as `outrigger backup list` shows it, or the key of any etcd snapshot
    #[arg(long, value_name = "KEY", env = "OUTRIGGER_KEY", required_unless_present = "latest")]
    pub(in crate::cli) key: Option<String>,
    /// The newest backup in this folder of the store and below it, as PREFIX/NAMESPACE/CLUSTER
    #[arg(long, value_name = "PREFIX", env = "OUTRIGGER_LATEST", conflicts_with = "key")]
    pub(in crate::cli) latest: Option<String>,
    /// With --latest: succeed without staging a file if the store responds that the folder is empty
    #[arg(long, env = "OUTRIGGER_ALLOW_NONE", conflicts_with = "key")]
    pub(in crate::cli) allow_none: bool,
    /// With --allow-none: the folder of this cluster's own backups, which must then be empty too
    #[arg(long, value_name = "PREFIX", env = "OUTRIGGER_OWN_FOLDER")]
    pub(in crate::cli) own_folder: Option<String>,
    /// The admin port of the member
    #[arg(long, value_name = "HOST:PORT", env = "OUTRIGGER_MEMBER")]
    pub(in crate::cli) member: String,
    /// The member's id, as shown in its status
    #[arg(long, value_name = "HEX", env = "OUTRIGGER_MEMBER_ID", value_parser = hexadecimal)]
    pub(in crate::cli) member_id: u64,
    /// Directory for the temporary file; needs enough space for the snapshot
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(in crate::cli) work_dir: PathBuf,
    /// Expected SHA-256 of the file
    #[arg(long, value_name = "HEX", env = "OUTRIGGER_SHA256")]
    pub(in crate::cli) sha256: Option<String>,
    /// The file's source, as shown in the member's status [default: the backup's key]
    #[arg(long, value_name = "TEXT", env = "OUTRIGGER_SOURCE")]
    pub(in crate::cli) source: Option<String>,
    /// Storage quota of the new cluster
    #[arg(long, value_name = "N", env = "OUTRIGGER_QUOTA_BYTES")]
    pub(in crate::cli) quota_bytes: Option<u64>,
    #[command(flatten)]
    pub(in crate::cli) report: ReportArgs,
}

fn unix_seconds(text: &str) -> Result<i64, String> {
    let time = OffsetDateTime::parse(text, &Rfc3339);
    time.map(OffsetDateTime::unix_timestamp)
        .map_err(|_| "write a time such as 2026-11-29T12:00:00Z".to_owned())
}

fn hexadecimal(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|_| "write up to 16 hexadecimal digits".to_owned())
}
