//! The arguments of the commands that write and read a log archive.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use outrigger_backup::archive::Target;
use outrigger_restore::RestorePoint;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::store::{EncryptArgs, IdentityArgs, StoreArgs};

#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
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
    /// Directory for up to 256 MiB of segments that wait for the store
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(crate) work_dir: PathBuf,
    /// Where the cluster runs, as for `outrigger backup save`
    #[arg(long, value_name = "NAME", env = "OUTRIGGER_SITE", value_parser = outrigger_backup::name::site)]
    pub(crate) site: Option<String>,
    /// Set by the operator, as for `outrigger backup save`
    #[arg(long, value_name = "ID", env = "OUTRIGGER_KUBERNETES_ID", value_parser = outrigger_backup::name::site)]
    pub(crate) kubernetes_id: Option<String>,
    #[command(flatten)]
    pub(crate) encrypt: EncryptArgs,
}

#[derive(Debug, Args)]
pub(crate) struct SourceArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// The cluster
    #[arg(
        long,
        value_name = "NAMESPACE/CLUSTER",
        env = "OUTRIGGER_CLUSTER",
        required_unless_present = "latest"
    )]
    pub(crate) name: Option<String>,
    /// Instead of --name, a folder of the store, such as PREFIX/NAMESPACE/CLUSTER/CLUSTER-ID
    #[arg(long, value_name = "PREFIX")]
    pub(crate) latest: Option<String>,
    /// Directory for scratch files [default: the system's temporary directory]
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_WORK_DIR")]
    pub(crate) work_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) identity: IdentityArgs,
}

#[derive(Debug, Args)]
pub(crate) struct PointArgs {
    /// Replay the archive up to this time, such as 2026-11-29T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = unix_millis, conflicts_with = "to_revision")]
    pub(crate) to_time: Option<i64>,
    /// Replay the archive up to and including this revision
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub(crate) to_revision: Option<i64>,
    /// Replay the archive up to just before this command of the state machine, as `backup log` numbers it
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), conflicts_with_all = ["to_time", "to_revision", "allow_partial"])]
    pub(crate) before_command: Option<u64>,
    /// If the archive does not reach the point, use the last reachable one and lose the writes after it
    #[arg(long)]
    pub(crate) allow_partial: bool,
    /// The cluster IDs that the time or revision belongs to, instead of the current one, in hexadecimal or decimal; for a command, only the first
    #[arg(long, value_name = "HEX,…", env = "OUTRIGGER_CLUSTER_IDS", value_delimiter = ',')]
    pub(crate) cluster_ids: Vec<String>,
    /// With the folder of a cluster ID in --latest: fail if another cluster ID has replaced it
    #[arg(long, env = "OUTRIGGER_REQUIRE_CURRENT")]
    pub(crate) require_current: bool,
}

impl PointArgs {
    pub(crate) fn restore_point(&self) -> RestorePoint<'_> {
        RestorePoint {
            target: self.to_time.map(Target::Time).or(self.to_revision.map(Target::Revision)),
            before_command: self.before_command,
            allow_partial: self.allow_partial,
            cluster_ids: &self.cluster_ids,
            requires_current: self.require_current,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct LogArgs {
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    /// Only changes from this time on, such as 2026-11-29T12:00:00Z, or in the last 30m, 2h or 1d
    #[arg(long, value_name = "TIME|DURATION", value_parser = time_or_age)]
    pub(crate) since: Option<i64>,
    /// Only changes up to this time
    #[arg(long, value_name = "TIME", value_parser = unix_millis)]
    pub(crate) to_time: Option<i64>,
    /// Only changes from this revision on
    #[arg(long, value_name = "N")]
    pub(crate) from_revision: Option<i64>,
    /// Only changes up to this revision
    #[arg(long, value_name = "N")]
    pub(crate) to_revision: Option<i64>,
    /// Only changes by this user
    #[arg(long, value_name = "NAME")]
    pub(crate) by_user: Option<String>,
    /// Only changes to keys that start with this
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<String>,
    /// Only deletions of keys by clients
    #[arg(long)]
    pub(crate) deletes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ExtractArgs {
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    #[command(flatten)]
    pub(crate) point: PointArgs,
    /// The keys that start with this; '' for all
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: String,
}

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// The output of `outrigger backup extract`, or - for standard input
    pub(crate) file: PathBuf,
    /// Also replace keys that exist, which loses their current values
    #[arg(long)]
    pub(crate) overwrite: bool,
}

/// Accepts RFC 3339, also without seconds, with a space before the zone, and with a zone such as `+0100`, `+01` or `UTC`.
pub(super) fn unix_millis(text: &str) -> Result<i64, String> {
    let mut text = text.trim().to_uppercase();
    // As in the names of backups.
    if text.is_ascii() && text.len() == "20261129T120000Z".len() && text.find('T') == Some(8) {
        for (at, separator) in [(13, ':'), (11, ':'), (6, '-'), (4, '-')] {
            text.insert(at, separator);
        }
    }
    let (date, rest) = text.split_once(['T', ' ']).unwrap_or_default();
    let (clock, zone) = rest.split_at(rest.find(['Z', 'U', '+', '-', ' ']).unwrap_or(rest.len()));
    let seconds = if clock.len() == "12:00".len() { ":00" } else { "" };
    let zone = match zone.trim().split_at_checked("+01".len()) {
        Some(("UTC", "") | ("+00", "00 UTC")) => "Z".to_owned(),
        Some((hours, "")) => format!("{hours}:00"),
        Some((hours, minutes)) => format!("{hours}:{}", minutes.trim_start_matches(':')),
        None => zone.trim().to_owned(),
    };
    let time = OffsetDateTime::parse(&format!("{date}T{}{seconds}{zone}", clock.replace(',', ".")), &Rfc3339)
        .map_err(|_| "write a time with its zone, such as 2026-11-29T12:00:00Z")?;
    Ok(time.unix_timestamp() * 1000 + i64::from(time.millisecond()))
}

fn time_or_age(text: &str) -> Result<i64, String> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u32>().ok());
    let Some(age) = days
        .map(|days| Duration::from_secs(86_400) * days)
        .or(outrigger_settings::parse::duration(text).ok())
    else {
        return unix_millis(text).map_err(|fix| format!("{fix}, or a duration such as 30m"));
    };
    Ok(OffsetDateTime::now_utc().unix_timestamp().saturating_sub_unsigned(age.as_secs()).max(0) * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_but_no_particular_spelling() {
        for text in [
            "2026-12-31T20:05:00Z",
            "2026-12-31t20:05z",
            "2026-12-31T20:05:00+0000",
            "2026-12-31 21:05+01",
            "2026-12-31 14:35:00,000 -05:30",
            "2026-12-31 20:05:00 UTC",
            "2026-12-31 20:05:00.000 +0000 UTC",
            "20261231T200500Z",
        ] {
            assert_eq!(unix_millis(text), Ok(1_798_747_500_000), "{text}");
        }
        for text in ["2026-12-31T20:05", "2026-12-31", "2026-12-31 20:05 CET", "2026-12-31T20:05+100", ""] {
            assert!(unix_millis(text).is_err(), "{text}");
        }
    }
}
