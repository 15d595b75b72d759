//! What a Job of ours says at its end: the message of its container, one JSON object.

use serde::Deserialize;

/// The end of a Job.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum Report {
    /// The file is stored, and was read back.
    Saved(Saved),
    /// A restore with `startEmptyIfNone` found no backup.
    NoBackup {
        /// The folder that is empty.
        #[serde(rename = "none")]
        folder: String,
    },
    /// A verification has passed.
    Verified {
        /// What it covered.
        verified: String,
    },
    /// It failed.
    Failed {
        /// Why, with what to do.
        error: String,
    },
}

/// A stored file.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Saved {
    /// Its name where it is stored.
    pub key: String,
    /// The newest revision in it.
    pub revision: i64,
    /// Keys in it.
    pub keys: i64,
    /// Its length.
    pub bytes: i64,
    /// Its SHA-256, in hexadecimal digits.
    pub sha256: String,
    /// When it was taken, in RFC 3339.
    #[serde(default)]
    pub taken: Option<String>,
    /// The member that it was read from.
    #[serde(default)]
    pub member: Option<String>,
    /// Which cluster ID a restore has selected, and why.
    #[serde(default)]
    pub choice: Option<String>,
    /// What went wrong besides, such as an old file that could not be deleted.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Whether the Job knew `keep.pruneReplacedClusters` and had it set.
    #[serde(default)]
    pub prunes_replaced_clusters: bool,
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
    /// Why it failed, if it did.
    #[must_use]
    pub fn problem(&self) -> Option<&str> {
        match self {
            Self::Saved(_) | Self::NoBackup { .. } | Self::Verified { .. } => None,
            Self::Failed { error } => Some(error),
        }
    }

    /// Reads a container's termination message.
    ///
    /// One that is no report is the end of the container's log. Without any, the container was killed: for its memory, by a person, or with
    /// its node.
    #[must_use]
    pub fn read(message: Option<&str>) -> Self {
        let last = |message: &str| message.lines().rfind(|line| !line.trim().is_empty()).map(str::to_owned);
        let lost = || {
            Self::Failed {
            error: match message.and_then(last) {
                Some(line) => format!("its pod exited early with: {line}"),
                None => "its pod was terminated before it could report: for the cause, run `kubectl describe` on the pod of its Job".to_owned(),
            },
        }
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
        assert!(matches!(Report::read(Some(saved)), Report::Saved(Saved { keys: 2, .. })));
        let failed = r#"{"error": "no such bucket", "temporary": false}"#;
        assert_eq!(Report::read(Some(failed)), Report::Failed { error: "no such bucket".to_owned() });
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
