//! Compares what `go test -json` reports with a list of the tests that are left out, each with its reason.
//!
//! The list is held to be exact: a listed test that passes, and a line that names no test, count as failures.

use std::collections::BTreeMap;
use std::io::{BufRead, Write};

use anyhow::{Context, Result};
use serde::Deserialize;

mod left_out;

use left_out::{Cover, LeftOut};

/// Lines of its output that are shown of a test that failed.
const SHOWN: usize = 40;

/// One line of `go test -json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    action: String,
    #[serde(default)]
    test: String,
    #[serde(default)]
    output: String,
    #[serde(default)]
    elapsed: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    Skipped,
}

#[derive(Debug, Default)]
struct Test {
    /// `None` until it has ended.
    outcome: Option<Outcome>,
    seconds: f64,
    output: Vec<String>,
}

/// A line of the table: a test with its subtests.
#[derive(Debug, Default)]
struct Row {
    passed: usize,
    left_out: usize,
    seconds: f64,
}

/// Reads `events`, prints a table and everything that is wrong, and returns whether nothing is.
///
/// Only after a run of all tests (`is_whole`) is it wrong that a line of `list` names none.
///
/// # Errors
/// When `list` or an event has another form.
pub fn judge(list: &str, is_whole: bool, events: impl BufRead, out: &mut dyn Write) -> Result<bool> {
    let mut left_out = LeftOut::parse(list)?;
    let tests = read(events)?;
    let mut rows: BTreeMap<&str, Row> = BTreeMap::new();
    let mut problems = Vec::new();
    for (name, test) in &tests {
        let family = name.split('/').next().unwrap_or(name);
        let row = rows.entry(family).or_default();
        if family == name {
            row.seconds = test.seconds;
        }
        let has_subtests = subtests(&tests, name).next().is_some();
        if let Some(cover) = left_out.cover(name, &test.output, has_subtests) {
            row.left_out += usize::from(!has_subtests);
            if cover == Cover::Itself && test.outcome == Some(Outcome::Passed) {
                problems.push(format!("{name} passes: take it out of the list of tests that are left out"));
            }
            continue;
        }
        match test.outcome {
            // Their subtests count.
            Some(Outcome::Passed) if has_subtests => {}
            Some(Outcome::Failed) if has_failed_subtests(&tests, name) => {}
            Some(Outcome::Passed) => row.passed += 1,
            Some(Outcome::Failed) => problems.push(format!("{name} fails:\n{}", tail(test))),
            Some(Outcome::Skipped) => problems.push(format!("{name} was skipped:\n{}", tail(test))),
            None => problems.push(format!("{name} did not end:\n{}", tail(test))),
        }
    }
    let unused = left_out.unused().filter(|_| is_whole);
    problems.extend(unused.map(|line| format!("{line}: left out, but there is no such test")));
    if tests.is_empty() {
        problems.push("no test ran".to_owned());
    }
    print(&rows, &left_out, &problems, out)?;
    Ok(problems.is_empty())
}

fn read(events: impl BufRead) -> Result<BTreeMap<String, Test>> {
    let mut tests: BTreeMap<String, Test> = BTreeMap::new();
    for line in events.lines() {
        let line = line.context("reading the events")?;
        let event: Event = serde_json::from_str(&line).with_context(|| format!("no event: {line}"))?;
        if event.test.is_empty() {
            continue;
        }
        let test = tests.entry(event.test).or_default();
        test.outcome = match event.action.as_str() {
            "pass" => Some(Outcome::Passed),
            "fail" => Some(Outcome::Failed),
            "skip" => Some(Outcome::Skipped),
            _ => test.outcome,
        };
        test.seconds = test.seconds.max(event.elapsed);
        if !event.output.is_empty() {
            test.output.push(event.output);
        }
    }
    Ok(tests)
}

/// The tests below `name`.
fn subtests<'a>(tests: &'a BTreeMap<String, Test>, name: &str) -> impl Iterator<Item = &'a Test> {
    let prefix = format!("{name}/");
    let below = tests.range(prefix.clone()..);
    below.take_while(move |(other, _)| other.starts_with(&prefix)).map(|(_, test)| test)
}

fn has_failed_subtests(tests: &BTreeMap<String, Test>, name: &str) -> bool {
    subtests(tests, name).any(|test| test.outcome == Some(Outcome::Failed))
}

fn tail(test: &Test) -> String {
    let shown = test.output.len().saturating_sub(SHOWN);
    test.output.iter().skip(shown).map(|line| format!("    {line}")).collect()
}

fn print(
    rows: &BTreeMap<&str, Row>,
    left_out: &LeftOut,
    problems: &[String],
    out: &mut dyn Write,
) -> Result<()> {
    writeln!(out, "{:<44} {:>8} {:>8} {:>8}", "etcd's own test", "passed", "left out", "seconds")?;
    for (family, row) in rows.iter().filter(|(_, row)| row.passed > 0) {
        writeln!(out, "{family:<44} {:>8} {:>8} {:>8.1}", row.passed, row.left_out, row.seconds)?;
    }
    for (reason, count) in left_out.reasons() {
        writeln!(out, "left out ({count}): {reason}")?;
    }
    for problem in problems {
        writeln!(out, "\nWRONG: {}", problem.trim_end())?;
    }
    let passed: usize = rows.values().map(|row| row.passed).sum();
    writeln!(out, "\n{passed} passed, {} wrong", problems.len())?;
    Ok(())
}

#[cfg(test)]
mod tests;
