//! A Job's result: one JSON object in its container's termination message. The fields that an older image lacks are optional.

use serde::{Deserialize, Serialize};

/// The end of a Job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Report {
    /// A file was stored or restored.
    Saved(Box<Saved>),
    /// A restore with `startEmptyIfNone` found no backup.
    NoBackup {
        /// The folder that is empty.
        #[serde(rename = "none")]
        folder: String,
    },
    /// A verification has passed.
    Verified(Verified),
    /// It failed.
    Failed {
        /// Why, with what to do.
        error: String,
        /// Whether another attempt may succeed.
        #[serde(default)]
        temporary: bool,
    },
}

/// A snapshot file that was stored or restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// Its key in the store, or a description of the restored point.
    pub key: String,
    /// The newest revision in it.
    pub revision: i64,
    /// The number of keys in it.
    pub keys: u64,
    /// Its size before encryption.
    pub bytes: u64,
    /// Its SHA-256, in hexadecimal digits.
    pub sha256: String,
    /// When it was taken, in RFC 3339.
    pub taken: Option<String>,
    /// The member that a backup was read from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The name of a staged file in the member's status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Which cluster ID a restore has selected, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub choice: Option<String>,
    /// Why a restore of `latest` would not return this backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_problem: Option<String>,
    /// Problems that did not fail a backup, such as an old file that could not be deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
    /// Whether the Job knew `keep.pruneReplacedClusters` and had it set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prunes_replaced_clusters: bool,
}

/// A successful verification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verified {
    /// What was verified, as a sentence.
    pub verified: String,
    /// Whether a private key was missing.
    #[serde(default)]
    pub checksums_only: bool,
}

impl Saved {
    /// What a restore of it returns, as a sentence.
    #[must_use]
    pub fn restore_text(&self) -> String {
        let Self { key, keys, revision, .. } = self;
        let taken = self.taken.as_ref().map(|taken| format!(", as of {taken}")).unwrap_or_default();
        let choice = self.choice.as_ref().map(|choice| format!("; it {choice}")).unwrap_or_default();
        format!("the restore has {keys} keys at revision {revision}{taken}, from {key}{choice}")
    }
}

impl Report {
    /// A permanent failure.
    #[must_use]
    pub fn failed(error: impl Into<String>) -> Self {
        Self::Failed { error: error.into(), temporary: false }
    }

    /// Why it failed, if it did.
    #[must_use]
    pub fn problem(&self) -> Option<&str> {
        match self {
            Self::Saved(_) | Self::NoBackup { .. } | Self::Verified(_) => None,
            Self::Failed { error, .. } => Some(error),
        }
    }

    /// Reads a container's termination message.
    ///
    /// One that is no report is the end of the container's log. Without any, the container was killed: for its memory, by a person, or with
    /// its node.
    #[must_use]
    pub fn read(message: Option<&str>) -> Self {
        let last = |message: &str| message.lines().rfind(|line| !line.trim().is_empty()).map(str::to_owned);
        let lost = || match message.and_then(last) {
            Some(line) => Self::failed(format!("its pod exited early with: {line}")),
            None => Self::failed(
                "its pod was terminated before it could report: for the cause, run `kubectl describe` on the pod of its Job",
            ),
        };
        message.and_then(|message| serde_json::from_str(message).ok()).unwrap_or_else(lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_a_file_or_a_reason_and_silence_is_a_failure() {
        let saved = r#"{"key": "a/b.db", "revision": 7, "keys": 2, "bytes": 65568, "sha256": "00", "taken": "2026-11-29T12:00:00Z"}"#;
        assert!(matches!(Report::read(Some(saved)), Report::Saved(saved) if saved.keys == 2));
        let failed = r#"{"error": "no such bucket", "temporary": false}"#;
        assert_eq!(Report::read(Some(failed)), Report::failed("no such bucket"));
        for (message, said) in [
            (None, "terminated before"),
            (Some(""), "terminated before"),
            (Some("a\nno flag --x\n"), "with: no flag --x"),
        ] {
            let report = Report::read(message);
            assert!(report.problem().is_some_and(|problem| problem.contains(said)), "{report:?}");
        }
    }
}
