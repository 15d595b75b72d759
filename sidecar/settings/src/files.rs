//! What the operator and `outrigger elect` share about a singleton's files: their size limit, the patterns of `ignore`, and the wrapper's report.
//!
//! A pod keeps its wrapper until it is recreated, so the two can be of different releases. Fields are only added, and have defaults.

mod metrics;

use std::path::Path;

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use serde::{Deserialize, Serialize};

pub use self::metrics::{Cause, Comparisons, Metrics, WAIT_BOUNDS_MICROS, Waits};

/// The size of all files together, in whole blocks and without their holes. A million files that have 20 GiB fit.
pub const MAX_BYTES: u64 = 25 << 30;

/// The variable that names the RaftCluster whose files these are. It is no flag, because a pinned sidecar image may not know it.
pub const OWNER_VARIABLE: &str = "OUTRIGGER_FILES_OWNER";
/// It is `true` if another container mounts a persistent volume of the program. It is no flag, for the same reason.
pub const SHARED_VOLUME_VARIABLE: &str = "OUTRIGGER_FILES_SHARED_VOLUME";
/// For how many seconds a new version must stay up after it has passed its probes. It is no flag, for the same reason.
pub const TRIAL_VARIABLE: &str = "OUTRIGGER_FILES_TRIAL_SECONDS";
/// The host name that the operator has asked Kubernetes for, which may not have granted it. It is no flag either.
pub const HOSTNAME_VARIABLE: &str = "OUTRIGGER_FILES_HOSTNAME";
/// The program's `/tmp` and its other emptyDirs, separated by colons. It is no flag either.
pub const SCRATCH_VARIABLE: &str = "OUTRIGGER_FILES_SCRATCH";
/// The processes of a probe have this variable. What the program sends them does not end the trial of a new version.
pub const PROBE_VARIABLE: &str = "OUTRIGGER_IS_PROBE";
/// With this variable, the sidecar's program only prints its command line. `kubectl outrigger adopt` mounts it over an image's entrypoint.
pub const PRINT_COMMAND_VARIABLE: &str = "OUTRIGGER_PRINT_COMMAND";

/// Begins a line with which a step of `kubectl outrigger adopt` asks for a pod to be deleted, so that its program stops as usual.
pub const STOP_POD: &str = "stop the pod ";

/// The value of [`OWNER_VARIABLE`] for a RaftCluster whose spec has had `files` since this generation.
#[must_use]
pub fn owner_mark(uid: &str, generation: i64) -> String {
    format!("{uid}/{generation}")
}

/// Whether the RaftCluster with this mark has existed without `files`. Its program may then have run without the files that are stored.
#[must_use]
pub fn is_added_later(mark: &str) -> bool {
    mark.rsplit_once('/').is_some_and(|(_, generation)| generation != "1")
}

/// What one step of `kubectl outrigger adopt` has transferred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pass {
    /// The number of files, directories and links.
    pub count: u64,
    /// Their size.
    pub bytes: u64,
    /// How much has differed from the previous pass.
    pub changed_bytes: u64,
    /// A revision that has these files; 0 if there was nothing to do.
    pub revision: i64,
}

/// The state of the files, as the wrapper that leads sees it. It responds with this to [`Directive::ReportFiles`].
///
/// The report does not pass through the keyspace, which accepts no write when the quota is full or the quorum is lost.
///
/// [`Directive::ReportFiles`]: crate::singleton::Directive::ReportFiles
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    /// The fencing token of the run. It is 0 on a standby, which reports nothing about the stored files.
    pub token: i64,
    /// The size of the stored files.
    pub bytes: u64,
    /// The number of stored files, directories and links.
    pub count: u64,
    /// The revision at which the last change was stored; 0 if none was.
    pub revision: i64,
    /// When that was, in seconds since 1970.
    pub stored_at: i64,
    /// Why the program has not started, or why its responses have been waiting for several seconds.
    pub blocked: Option<String>,
    /// Files that a failover would lose, a change that was undone, and a quota that is too small. Each is a sentence with its remedy.
    pub warnings: Vec<String>,
    /// What would make storing faster. It is no fault.
    pub advice: Option<String>,
    /// The latest changes of the program's version, oldest first.
    pub upgrades: Vec<Upgrade>,
    /// What this node lacks. Each is a sentence with its effect and its remedy. None costs data.
    pub limitations: Vec<String>,
    /// Why this wrapper stays out of the election: it could not serve the files. It is a sentence with its remedy.
    pub unfit: Option<String>,
    /// It is `None` for a wrapper without files.
    pub metrics: Option<Metrics>,
}

/// The start of another version of the program than the previous run had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Upgrade {
    /// The value of `--program-version`.
    pub version: String,
    /// A revision that has the files as the previous version left them.
    pub revision: i64,
    /// When the next version started, none of this one's changes had been stored.
    pub is_unstored: bool,
}

/// Paths that are not stored. The patterns are those of `.gitignore`.
#[derive(Clone, Debug)]
pub struct Ignore {
    patterns: Gitignore,
    depends_on_parents: bool,
}

impl Ignore {
    /// # Errors
    /// The pattern that is invalid, with the reason and the remedy.
    pub fn new(patterns: &[String]) -> Result<Self, String> {
        let has_exceptions = patterns.iter().any(|text| text.starts_with('!'));
        let mut builder = GitignoreBuilder::new("");
        builder.allow_unclosed_class(false);
        for text in patterns {
            let line = line(text, has_exceptions).map_err(|problem| format!("{text:?} {problem}"))?;
            let invalid = |error| format!("{text:?} is invalid ({error}): write it like *.tmp or cache/**");
            builder.add_line(None, &line).map_err(invalid)?;
        }
        Ok(Self {
            patterns: builder
                .build()
                .map_err(|error| format!("is too long ({error}): list fewer patterns"))?,
            depends_on_parents: patterns.iter().any(|text| text.trim_end_matches('/').contains('/')),
        })
    }

    /// Whether nothing is ignored.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Whether renaming a directory can change what is ignored below it.
    #[must_use]
    pub const fn depends_on_parents(&self) -> bool {
        self.depends_on_parents
    }

    /// Whether a relative path is ignored, given that its directory is not.
    #[must_use]
    pub fn matches(&self, path: &Path, is_directory: bool) -> bool {
        self.patterns.matched(path, is_directory).is_ignore()
    }
}

impl Default for Ignore {
    fn default() -> Self {
        Self { patterns: Gitignore::empty(), depends_on_parents: false }
    }
}

/// Refuses what cannot be meant, and returns the pattern as the library needs it.
fn line(text: &str, has_exceptions: bool) -> Result<String, &'static str> {
    let (negation, pattern) = text.split_at(usize::from(text.starts_with('!')));
    let pattern = pattern.strip_prefix('.').filter(|rest| rest.starts_with('/')).unwrap_or(pattern);
    let relative = pattern.trim_end().trim_matches('/');
    if matches!(relative, "" | ".")
        || (!has_exceptions && matches!(relative, "*" | "**" | "**/*") && !pattern.ends_with('/'))
    {
        return Err("would ignore every file: name a file or a subdirectory, such as cache/");
    }
    if relative.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err("is not a path within the directory: write it like cache/ or logs/*.txt");
    }
    // Git has no alternatives in braces.
    let mut line = negation.to_owned();
    let mut is_escaped = false;
    for letter in pattern.chars() {
        if matches!(letter, '{' | '}') && !is_escaped {
            line.push('\\');
        }
        is_escaped = letter == '\\' && !is_escaped;
        line.push(letter);
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path that ends with a slash is a directory.
    fn is_ignored(patterns: &str, path: &str) -> bool {
        let ignore = Ignore::new(&patterns.split(' ').map(str::to_owned).collect::<Vec<_>>()).unwrap();
        let (is_directory, path) = (path.ends_with('/'), Path::new(path.trim_end_matches('/')));
        let mut paths = path.ancestors().filter(|path| !path.as_os_str().is_empty());
        paths.any(|part| ignore.matches(part, is_directory || part != path))
    }

    #[test]
    fn patterns_match_as_in_gitignore() {
        for (patterns, ignored, kept) in [
            ("*.log", "a/b/c.log", "a/c.logs"),
            ("cache", "a/cache/b", "a/caches"),
            ("cache/", "a/cache/", "cache"),
            ("cache/**", "cache/b/c", "a/cache/b"),
            ("/tmp", "tmp/a", "a/tmp"),
            ("./tmp", "tmp", "a/tmp"),
            ("logs/*.log", "logs/a.log", "logs/old/a.log"),
            ("*.log !0*.log", "server.log", "db/000001.log"),
            ("cache/ !cache/keep", "cache/keep", "keep"),
            ("* !*.db", "a.txt", "a.db"),
            ("{a,b}", "{a,b}", "a"),
            ("a**b", "axb", "a/b"),
            ("\\!a", "!a", "a"),
        ] {
            assert!(is_ignored(patterns, ignored) && !is_ignored(patterns, kept), "{patterns}");
        }
    }

    #[test]
    fn a_pattern_that_cannot_be_meant_is_refused_by_name() {
        for pattern in ["", "/", "*", "**", "./", "!", "../a", "a//b", "a["] {
            let error = Ignore::new(&["ok".to_owned(), pattern.to_owned()]).unwrap_err();
            assert!(error.starts_with(&format!("{pattern:?} ")), "{error}");
        }
    }
}
