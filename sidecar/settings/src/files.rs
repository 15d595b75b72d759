//! What the operator and `outrigger elect` share about a singleton's files: the patterns of `ignore`, and the wrapper's report.
//!
//! A pod keeps its wrapper until it is recreated, so the two can be of different releases. Fields are only added, and have defaults.

use std::path::Path;

use glob::{MatchOptions, Pattern};
use serde::{Deserialize, Serialize};

/// The state of the files, as the wrapper that leads sees it. It responds with this to [`Directive::ReportFiles`].
///
/// The report does not pass through the keyspace, which accepts no write when the quota is full or the quorum is lost.
///
/// [`Directive::ReportFiles`]: crate::singleton::Directive::ReportFiles
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    /// The fencing token of the run. It is 0 on a standby, whose other fields are empty.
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
    /// Files whose changes would be lost in a failover, and a quota that is too small. Each is a sentence with its remedy.
    pub warnings: Vec<String>,
    /// What would make storing faster. It is no fault.
    pub advice: Option<String>,
    /// The latest changes of the program's version, oldest first.
    pub upgrades: Vec<Upgrade>,
}

/// The start of another version of the program than the previous run had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upgrade {
    /// The value of `--program-version`.
    pub version: String,
    /// A revision that has the files as the previous version left them.
    pub revision: i64,
}

/// Paths that are not stored. The patterns are those of `.gitignore`, without `!`.
#[derive(Clone, Debug, Default)]
pub struct Ignore(Vec<Pattern>);

impl Ignore {
    /// # Errors
    /// The pattern that is invalid, with the reason and the remedy.
    pub fn new(patterns: &[String]) -> Result<Self, String> {
        let parse = |text: &String| pattern(text).map_err(|problem| format!("{text:?} {problem}"));
        patterns.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Whether a path within the directory, or one of its parents, matches a pattern.
    #[must_use]
    pub fn matches(&self, path: &Path) -> bool {
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        let mut paths = path.ancestors().filter(|path| !path.as_os_str().is_empty());
        paths.any(|path| self.0.iter().any(|pattern| pattern.matches_with(&path.to_string_lossy(), options)))
    }
}

fn pattern(text: &str) -> Result<Pattern, String> {
    let trimmed = text.trim_end_matches('/');
    let relative = trimmed.strip_prefix("./").unwrap_or(trimmed).trim_start_matches('/');
    if text.starts_with('!') {
        return Err("begins with !, but exceptions are not supported: list only what to ignore".to_owned());
    }
    if matches!(relative, "" | "." | "*" | "**" | "**/*") {
        return Err("would ignore every file: name a file or a subdirectory, such as cache/".to_owned());
    }
    if relative.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err("is not a path within the directory: write it like cache/ or logs/*.log".to_owned());
    }
    // As in `.gitignore`, a pattern without a slash matches at any depth.
    let anchored = if trimmed.contains('/') { relative.to_owned() } else { format!("**/{relative}") };
    Pattern::new(&anchored)
        .map_err(|error| format!("is invalid ({}): write it like *.log or cache/**", error.msg))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_gitignore() {
        for (pattern, ignored, kept) in [
            ("*.log", "a/b/c.log", "a/c.logs"),
            ("cache", "a/cache/b", "a/caches"),
            ("cache/", "cache/b/c", "b"),
            ("cache/**", "cache/b/c", "a/cache/b"),
            ("/tmp", "tmp/a", "a/tmp"),
            ("./tmp", "tmp", "a/tmp"),
            ("logs/*.log", "logs/a.log", "logs/old/a.log"),
        ] {
            let ignore = Ignore::new(&[pattern.to_owned()]).unwrap();
            assert!(ignore.matches(Path::new(ignored)), "{pattern} {ignored}");
            assert!(!ignore.matches(Path::new(kept)) && !ignore.matches(Path::new("")), "{pattern} {kept}");
        }
    }

    #[test]
    fn a_pattern_that_cannot_be_meant_is_refused_by_name() {
        for pattern in ["", "/", "*", "**", "./", "!keep", "../a", "a//b", "a[", "a**b"] {
            let error = Ignore::new(&["ok".to_owned(), pattern.to_owned()]).unwrap_err();
            assert!(error.starts_with(&format!("{pattern:?} ")), "{error}");
        }
    }
}
