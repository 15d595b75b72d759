//! Continuous backup, encryption and verification: their spec and status, and the point that a restore stops at.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::meta_schema::TimeSchema;

/// Archives every commit.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ContinuousSpec {
    /// Any point of at least this many days can be restored.
    #[serde(default = "default_window_days")]
    #[schemars(range(min = 1, max = 365))]
    pub window_days: i32,
}

fn default_window_days() -> i32 {
    7
}

/// Encryption in the age format.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionSpec {
    /// Public keys from `age-keygen`. Any one of their private keys decrypts a file.
    #[schemars(length(min = 1, max = 32), inner(length(max = 2048), regex(pattern = "^age1[a-z0-9]{58,}$")))]
    pub recipients: Vec<String>,
    /// A Secret whose key `identity` has private keys. Only the Jobs that restore or verify mount it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub identity_secret: Option<String>,
}

/// The state of the log archive.
#[derive(JsonSchema, Default, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveSummary {
    /// The cluster that is archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "clusterID")]
    pub cluster_id: Option<String>,
    /// The start of the recovery window since the last gap. Absent until there is a base backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// When the newest archived commit was seen. Under constant writes it is updated every 30 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The revision at that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Commits since this time may be missing from the archive. Absent while the archiver keeps up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub unarchived_since: Option<Time>,
    /// The last archived commit before the newest gap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_gap_after: Option<String>,
    /// Why a restore of `latest` would not return the end of this archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_problem: Option<String>,
}

/// The last scheduled verification.
#[derive(JsonSchema, Default, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct VerificationSummary {
    /// The last scheduled time that was handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_scheduled: Option<Time>,
    /// The Job in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// When that Job was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_at: Option<Time>,
    /// How long the last one took. One that takes twice as long, and over an hour, is replaced when the next is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_seconds: Option<i64>,
    /// When the last one ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub completed_at: Option<Time>,
    /// Whether it passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<bool>,
    /// What it verified, or why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Where the replay of an archive stops: at its end, unless there is a time or a revision.
///
/// Its text, such as `archive:1234,partial`, is a value of `status.recovery.backup`. No RaftBackup has a colon in its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestorePoint {
    /// In RFC 3339.
    pub time: Option<String>,
    /// The last revision to include.
    pub revision: Option<i64>,
    /// The first of the application's commands to leave out.
    pub before_command: Option<i64>,
    /// Whether the last reachable point will do.
    pub allow_partial: bool,
}

impl RestorePoint {
    /// `None` for any other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let rest = text.strip_prefix("archive:")?;
        let point = rest.strip_suffix(",partial").unwrap_or(rest);
        let revision = point.parse().ok().filter(|revision| *revision > 0);
        let time = point.parse::<Timestamp>().ok().map(|time| time.to_string());
        let before_command = rest
            .strip_prefix("before-command-")
            .and_then(|number| number.parse().ok())
            .filter(|number| *number > 0);
        let parsed = Self { time, revision, before_command, allow_partial: point != rest };
        (point == "end" || !parsed.is_end()).then_some(parsed)
    }

    /// Whether the whole archive is replayed.
    #[must_use]
    pub const fn is_end(&self) -> bool {
        self.time.is_none() && self.revision.is_none() && self.before_command.is_none()
    }
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let point = self.time.clone().or(self.revision.map(|revision| revision.to_string()));
        let point = point.or(self.before_command.map(|number| format!("before-command-{number}")));
        write!(
            f,
            "archive:{}{}",
            point.as_deref().unwrap_or("end"),
            if self.allow_partial { ",partial" } else { "" }
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_before_a_command_is_not_the_end_and_has_one_text() {
        let point = RestorePoint::parse("archive:before-command-7").unwrap();
        assert_eq!((point.before_command, point.revision, point.is_end()), (Some(7), None, false));
        assert_eq!(point.to_string(), "archive:before-command-7");
        for invalid in ["0", "", "7,partial"] {
            assert_eq!(RestorePoint::parse(&format!("archive:before-command-{invalid}")), None);
        }
    }
}
