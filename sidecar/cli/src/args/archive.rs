//! The arguments of the commands that write and read a log archive.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use outrigger_backup::archive::Target;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::store::{EncryptArgs, IdentityArgs, StoreArgs};

#[derive(Debug, Args)]
pub(in crate::cli) struct ArchiveArgs {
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
    /// Directory for up to 256 MiB of segments that wait for the store
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(in crate::cli) work_dir: PathBuf,
    #[command(flatten)]
    pub(in crate::cli) encrypt: EncryptArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct SourceArgs {
    #[command(flatten)]
    pub(in crate::cli) store: StoreArgs,
    /// The cluster
    #[arg(
        long,
        value_name = "NAMESPACE/CLUSTER",
        env = "OUTRIGGER_CLUSTER",
        required_unless_present = "latest"
    )]
    pub(in crate::cli) name: Option<String>,
    /// Instead of --name, a folder of the store, such as PREFIX/NAMESPACE/CLUSTER/CLUSTER-ID
    #[arg(long, value_name = "PREFIX")]
    pub(in crate::cli) latest: Option<String>,
    /// Directory for scratch files [default: the system's temporary directory]
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(in crate::cli) work_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(in crate::cli) identity: IdentityArgs,
}

#[derive(Debug, Default, Args)]
pub(in crate::cli) struct PointArgs {
    /// Replay the archive up to this time, such as 2026-11-29T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = unix_millis, conflicts_with = "to_revision")]
    pub(in crate::cli) to_time: Option<i64>,
    /// Replay the archive up to and including this revision
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub(in crate::cli) to_revision: Option<i64>,
    /// If the archive does not reach the point, use the last reachable one and lose the writes after it
    #[arg(long)]
    pub(in crate::cli) allow_partial: bool,
    /// Look for that time or revision only in the archives of these cluster IDs
    #[arg(long, value_name = "HEX,…", env = "OUTRIGGER_CLUSTER_IDS", value_delimiter = ',')]
    pub(in crate::cli) cluster_ids: Vec<String>,
}

impl PointArgs {
    /// `None` for the end.
    pub(in crate::cli) fn target(&self) -> Option<Target> {
        self.to_time.map(Target::Time).or(self.to_revision.map(Target::Revision))
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct LogArgs {
    #[command(flatten)]
    pub(in crate::cli) source: SourceArgs,
    /// Only changes from this time on, such as 2026-11-29T12:00:00Z, or in the last 30m, 2h or 1d
    #[arg(long, value_name = "TIME|DURATION", value_parser = time_or_age)]
    pub(in crate::cli) since: Option<i64>,
    /// Only changes up to this time
    #[arg(long, value_name = "TIME", value_parser = unix_millis)]
    pub(in crate::cli) to_time: Option<i64>,
    /// Only changes from this revision on
    #[arg(long, value_name = "N")]
    pub(in crate::cli) from_revision: Option<i64>,
    /// Only changes up to this revision
    #[arg(long, value_name = "N")]
    pub(in crate::cli) to_revision: Option<i64>,
    /// Only changes by this user
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli) by_user: Option<String>,
    /// Only changes to keys that start with this
    #[arg(long, value_name = "PREFIX")]
    pub(in crate::cli) prefix: Option<String>,
    /// Only deletions of keys by clients
    #[arg(long)]
    pub(in crate::cli) deletes: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ExtractArgs {
    #[command(flatten)]
    pub(in crate::cli) source: SourceArgs,
    #[command(flatten)]
    pub(in crate::cli) point: PointArgs,
    /// The keys that start with this; '' for all
    #[arg(long, value_name = "PREFIX")]
    pub(in crate::cli) prefix: String,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ImportArgs {
    /// The output of `outrigger backup extract`, or - for standard input
    pub(in crate::cli) file: PathBuf,
    /// Also replace keys that exist, which loses their current values
    #[arg(long)]
    pub(in crate::cli) overwrite: bool,
}

fn unix_millis(text: &str) -> Result<i64, String> {
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339)
        .map_err(|_| "write a time with its zone, such as 2026-11-29T12:00:00Z")?;
    Ok(time.unix_timestamp() * 1000 + i64::from(time.millisecond()))
}

fn time_or_age(text: &str) -> Result<i64, String> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u32>().ok());
    let Some(age) =
        days.map(|days| Duration::from_secs(86_400) * days).or(crate::config::parse::duration(text).ok())
    else {
        return unix_millis(text).map_err(|fix| format!("{fix}, or a duration such as 30m"));
    };
    Ok(OffsetDateTime::now_utc().unix_timestamp().saturating_sub_unsigned(age.as_secs()).max(0) * 1000)
}
