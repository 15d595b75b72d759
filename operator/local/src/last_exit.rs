//! Why a supervised process ended: its exit status, and the line of its output that most likely has the error.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use outrigger_text::printable;

/// How much of the end of the output is searched.
const TAIL_BYTES: u64 = 16 << 10;
/// How much of the line is shown.
const LINE_CHARS: usize = 300;
/// Go prints the error first, and a stack trace after it.
const FIRST_LINES: [&str; 2] = ["panic: ", "fatal error: "];
/// What Rust, `go run` and Node.js print after the error.
const TRAILERS: [&str; 3] = ["note: ", "exit status ", "Node.js v"];

/// The length of a log: the output of a process that starts now follows it.
pub(crate) fn log_length(log: &Path) -> u64 {
    log.metadata().map_or(0, |found| found.len())
}

/// `status`, with the error in what the process has written to `log` after `offset`.
pub(crate) fn describe(status: &str, log: &Path, offset: u64) -> String {
    let output = tail(log, offset).unwrap_or_default();
    match error_line(&String::from_utf8_lossy(&output)) {
        Some(line) => format!("{status}: {}", printable(&line.chars().take(LINE_CHARS).collect::<String>())),
        None => status.to_owned(),
    }
}

fn tail(log: &Path, offset: u64) -> io::Result<Vec<u8>> {
    let (mut file, mut output) = (File::open(log)?, Vec::new());
    file.seek(SeekFrom::Start(offset.max(log_length(log).saturating_sub(TAIL_BYTES))))?;
    file.take(TAIL_BYTES).read_to_end(&mut output)?;
    Ok(output)
}

fn error_line(output: &str) -> Option<&str> {
    let starts = |line: &str, prefixes: &[&str]| prefixes.iter().any(|prefix| line.starts_with(prefix));
    let lines = || output.lines().rev().map(str::trim).filter(|line| !line.is_empty());
    lines().find(|line| starts(line, &FIRST_LINES)).or_else(|| lines().find(|line| !starts(line, &TRAILERS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_is_found_in_the_output_of_each_language() {
        for (output, expected) in [
            ("Traceback:\n  File \"a.py\"\nNameError: x\n\n", "NameError: x"),
            ("panic: boom\n\ngoroutine 1:\nmain.main()\nexit status 2\n", "panic: boom"),
            ("thread 'main' panicked at a.rs:1:1:\nboom\nnote: run with `RUST_BACKTRACE=1`\n", "boom"),
        ] {
            assert_eq!(error_line(output), Some(expected));
        }
    }

    #[test]
    fn only_the_last_run_is_quoted_and_its_control_characters_are_escaped() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("app.log");
        std::fs::write(&log, "panic: old\nnew\x1b[2J\n").unwrap();
        assert_eq!(describe("exit status: 1", &log, 11), "exit status: 1: new\\u{1b}[2J");
        assert_eq!(describe("exit status: 1", &log, log_length(&log)), "exit status: 1");
    }
}
