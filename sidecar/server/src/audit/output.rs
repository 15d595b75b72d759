//! The thread that writes the audit log. A line that cannot be written is counted as dropped.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, Metadata};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use outrigger_text::LogThrottle;

use super::line::{Event, Outcome};
use super::queue::{Queue, Queued};
use crate::metrics::{AuditClass as Class, AuditMetrics};

/// The time between two batches, so that a busy member does not wake this thread for each line.
pub(super) const PAUSE: Duration = Duration::from_millis(10);
/// How often dropped lines are reported while there is no administrative line.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// `PIPE_BUF` (pipe(7)): a write of up to this size is not mixed with those of others, such as the log on standard error.
const ATOMIC_BYTES: usize = 4096;

/// Where the audit log goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Standard output.
    Stdout,
    /// A file or a named pipe.
    File(PathBuf),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stdout => f.write_str("stdout"),
            Self::File(path) => path.display().fmt(f),
        }
    }
}

impl Target {
    fn open(&self) -> io::Result<File> {
        match self {
            Self::Stdout => Ok(io::stdout().as_fd().try_clone_to_owned()?.into()),
            Self::File(path) => File::options().append(true).create(true).mode(0o600).open(path),
        }
    }

    /// Whether the open file was renamed or deleted, as by logrotate.
    fn has_left(&self, file: &File) -> bool {
        let id = |found: io::Result<Metadata>| found.map(|found| (found.dev(), found.ino())).ok();
        matches!(self, Self::File(path) if id(path.metadata()) != id(file.metadata()))
    }
}

pub(super) struct Output {
    target: Target,
    file: Option<File>,
    /// Whether the last write failed, and may have left a part of a line.
    has_failed: bool,
    warnings: LogThrottle,
    metrics: AuditMetrics,
    /// The numbers of dropped lines that the log itself has reported.
    reported: [u64; Class::ALL.len()],
}

impl Output {
    pub(super) fn open(target: Target, metrics: AuditMetrics) -> io::Result<Self> {
        // Opening a named pipe waits for its reader, so that is left to the thread.
        let is_pipe = matches!(&target, Target::File(path) if path.metadata().is_ok_and(|found| found.file_type().is_fifo()));
        let file = if is_pipe { None } else { Some(target.open()?) };
        Ok(Self {
            target,
            file,
            has_failed: false,
            warnings: LogThrottle::new(1),
            metrics,
            reported: <_>::default(),
        })
    }

    pub(super) fn run(mut self, queue: &Queue, member: &str) {
        let mut reported_at = Instant::now();
        loop {
            let lines = queue.take(REPORT_INTERVAL);
            self.write_lines(&lines);
            // The last line of a process is administrative, so no drop stays unreported.
            if reported_at.elapsed() >= REPORT_INTERVAL
                || lines.iter().any(|queued| queued.class == Class::Admin)
            {
                self.report_drops(member);
                reported_at = Instant::now();
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn write_lines(&mut self, lines: &[Queued]) {
        self.file.take_if(|file| self.target.has_left(file));
        let mut lines = lines.iter().peekable();
        let (mut bytes, mut classes) = (Vec::new(), Vec::new());
        while let Some(Queued { class, line }) = lines.next() {
            bytes.extend_from_slice(line);
            classes.push(*class);
            if lines.peek().is_none_or(|next| bytes.len() + next.line.len() > ATOMIC_BYTES) {
                let counter = if self.write(&bytes) { AuditMetrics::written } else { AuditMetrics::dropped };
                for class in classes.drain(..) {
                    counter(&self.metrics, class).inc();
                }
                bytes.clear();
            }
        }
    }

    fn report_drops(&mut self, member: &str) {
        let dropped = Class::ALL.map(|class| self.metrics.dropped(class).get());
        if dropped == self.reported {
            return;
        }
        let new = dropped.iter().zip(self.reported).map(|(dropped, reported)| dropped - reported);
        let counts: BTreeMap<&str, u64> = Class::ALL.map(Class::label).into_iter().zip(new).collect();
        if self.write(&Event::own("Dropped", &Outcome::Ok).line(member, &counts)) {
            self.reported = dropped;
        }
    }

    /// Returns whether all bytes were written.
    fn write(&mut self, bytes: &[u8]) -> bool {
        let written = self.file.take().map_or_else(|| self.target.open(), Ok).and_then(|file| {
            let file = self.file.insert(file);
            file.write_all(if self.has_failed { b"\n" } else { b"" })?;
            file.write_all(bytes)
        });
        if let Err(error) = &written
            && self.warnings.admit(Instant::now()).is_some()
        {
            tracing::error!(output = %self.target, %error, "audit lines are dropped because --audit-log cannot be written");
        }
        self.has_failed = written.is_err();
        written.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_moved_file_is_created_again_and_reports_the_lines_that_could_not_be_written() {
        let folder = tempfile::tempdir().unwrap();
        let (logs, moved) = (folder.path().join("logs"), folder.path().join("moved"));
        let target = Target::File(logs.join("audit"));
        assert!(Output::open(target.clone(), AuditMetrics::default()).is_err());
        fs::create_dir(&logs).unwrap();
        let mut output = Output::open(target, AuditMetrics::default()).unwrap();
        let mut write = |line: &str| {
            output.write_lines(&[Queued { class: Class::Admin, line: line.into() }]);
            output.report_drops("db-0");
        };
        write("first\n");
        fs::rename(&logs, &moved).unwrap();
        write("lost\n");
        fs::create_dir(&logs).unwrap();
        write("second\n");
        write("third\n");
        assert_eq!(fs::read_to_string(moved.join("audit")).unwrap(), "first\n");
        assert_eq!(fs::metadata(logs.join("audit")).unwrap().mode() & 0o777, 0o600);
        let text = fs::read_to_string(logs.join("audit")).unwrap();
        assert!(text.starts_with("\nsecond\n{\"audit\":\"Dropped\""), "{text}");
        assert!(text.ends_with("{\"admin\":1,\"delete\":0,\"denied\":0,\"write\":0}}\nthird\n"), "{text}");
    }
}
