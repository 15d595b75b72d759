//! The list of tests that are left out.
//!
//! A line that ends with a colon is a reason, and the indented lines below it say what is left out for it: `TestName` or
//! `TestName/variant` with all its subtests, `*/variant` of every test, or `"words"` with which a test skips itself. `#` begins a comment.

use anyhow::{Context, Result};

/// The whole list.
#[derive(Debug, Default)]
pub(super) struct LeftOut {
    lines: Vec<Line>,
    reasons: Vec<Reason>,
}

#[derive(Debug)]
struct Line {
    text: String,
    reason: usize,
    is_used: bool,
}

#[derive(Debug)]
struct Reason {
    text: String,
    tests: usize,
}

/// How a test is covered by the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cover {
    /// A line names this very test.
    Itself,
    /// A line names a test that this one is a part of, or the words with which this one skipped itself.
    Within,
}

impl LeftOut {
    /// Reads the list.
    ///
    /// # Errors
    /// When a test stands below no reason.
    pub(super) fn parse(list: &str) -> Result<Self> {
        let mut parsed = Self::default();
        for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if let Some(reason) = line.strip_suffix(':').filter(|line| !line.starts_with(' ')) {
                parsed.reasons.push(Reason { text: reason.to_owned(), tests: 0 });
                continue;
            }
            let reason = parsed.reasons.len().checked_sub(1);
            let reason = reason.with_context(|| format!("{line}: no reason stands above it"))?;
            parsed.lines.push(Line { text: line.trim().to_owned(), reason, is_used: false });
        }
        Ok(parsed)
    }

    /// Whether a line covers the test `name`, which wrote `output`; one without subtests is counted for its reason.
    pub(super) fn cover(&mut self, name: &str, output: &[String], has_subtests: bool) -> Option<Cover> {
        let mut first = None;
        for line in &mut self.lines {
            let Some(cover) = cover(&line.text, name, output) else { continue };
            line.is_used = true;
            first = first.or(Some((cover, line.reason)));
        }
        let (cover, reason) = first?;
        if let Some(reason) = self.reasons.get_mut(reason).filter(|_| !has_subtests) {
            reason.tests += 1;
        }
        Some(cover)
    }

    /// The lines that have covered nothing.
    pub(super) fn unused(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().filter(|line| !line.is_used).map(|line| line.text.as_str())
    }

    /// The reasons, and how many tests were left out for each.
    pub(super) fn reasons(&self) -> impl Iterator<Item = (&str, usize)> {
        self.reasons.iter().map(|reason| (reason.text.as_str(), reason.tests))
    }
}

fn cover(line: &str, name: &str, output: &[String]) -> Option<Cover> {
    if let Some(words) = line.strip_prefix('"') {
        let words = words.trim_end_matches('"');
        return output.iter().any(|line| line.contains(words)).then_some(Cover::Within);
    }
    let rest = match line.strip_prefix('*') {
        Some(variant) => name.split_once(variant)?.1,
        None => name.strip_prefix(line)?,
    };
    match rest {
        "" => Some(Cover::Itself),
        _ => rest.starts_with('/').then_some(Cover::Within),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "# What and why.\n\nno TLS:\n  */TLS\nno users:\n  TestUser\n  TestTxn/users\nalone:\n  \"too few\"\n";

    #[test]
    fn a_line_covers_a_test_with_its_subtests_and_no_other() {
        let mut list = LeftOut::parse(LIST).unwrap();
        let mut cover = |name: &str| list.cover(name, &[], false);
        for name in ["TestUser", "TestTxn/users", "TestTxn/TLS", "TestHash/one/TLS"] {
            assert_eq!(cover(name), Some(Cover::Itself), "{name}");
        }
        for name in ["TestUser/NoTLS", "TestTxn/TLS/part"] {
            assert_eq!(cover(name), Some(Cover::Within), "{name}");
        }
        for name in ["TestUsers", "TestTxn", "TestTxn/NoTLS", "TestTxn/TLSv2"] {
            assert_eq!(cover(name), None, "{name}");
        }
        assert_eq!(list.unused().collect::<Vec<_>>(), ["\"too few\""]);
        let reasons: Vec<_> = list.reasons().collect();
        assert_eq!(reasons, [("no TLS", 3), ("no users", 3), ("alone", 0)]);
    }

    #[test]
    fn a_test_that_skips_itself_is_covered_by_its_words() {
        let mut list = LeftOut::parse(LIST).unwrap();
        let output = ["=== RUN TestHash\n".to_owned(), "    hash.go:7: too few members\n".to_owned()];
        assert_eq!(list.cover("TestHash", &output, false), Some(Cover::Within));
    }

    #[test]
    fn a_test_without_a_reason_is_an_error() {
        assert!(LeftOut::parse("  TestUser\n").unwrap_err().to_string().contains("no reason"));
    }
}
