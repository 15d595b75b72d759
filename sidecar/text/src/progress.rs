//! A progress line on standard error, for transfers that a person waits for.

use std::io::{self, IsTerminal as _, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(2);
/// For the log of a Job.
const RARE_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Returns to the first column and erases the line.
const ERASE: &str = "\r\x1b[K";

/// Shows a label, the bytes transferred and the elapsed time, and erases them when dropped.
///
/// A thread redraws the line, so the time advances while the caller blocks.
#[derive(Debug, Default)]
pub struct Progress {
    bytes: Arc<Bytes>,
    painter: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

#[derive(Debug, Default)]
struct Bytes {
    done: AtomicU64,
    /// 0 if unknown.
    total: AtomicU64,
}

impl Progress {
    /// Starts the line. Unless standard error is a terminal, it prints a new line every 30 s instead.
    #[must_use]
    pub fn start(label: &'static str) -> Self {
        Self::logging_every(RARE_LOG_INTERVAL, label)
    }

    /// As [`Self::start`], but without a terminal it prints a new line every 2 s.
    #[must_use]
    pub fn always(label: &'static str) -> Self {
        Self::logging_every(LOG_INTERVAL, label)
    }

    fn logging_every(interval: Duration, label: &'static str) -> Self {
        let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        let mut progress = if io::stderr().is_terminal() && !is_dumb {
            Self::on(io::stderr(), label)
        } else {
            Self::default()
        };
        if progress.painter.is_none() {
            let (shown, started) = (Arc::clone(&progress.bytes), Instant::now());
            let (stop, stopped) = mpsc::channel();
            let log = move || {
                while stopped.recv_timeout(interval) == Err(mpsc::RecvTimeoutError::Timeout) {
                    let (done, total) =
                        (shown.done.load(Ordering::Relaxed), shown.total.load(Ordering::Relaxed));
                    writeln!(io::stderr(), "{}", line(label, done, total, started.elapsed())).ok();
                }
            };
            progress.painter = thread::Builder::new().spawn(log).ok().map(|thread| (stop, thread));
        }
        progress
    }

    fn on(mut terminal: impl Write + Send + 'static, label: &'static str) -> Self {
        let (bytes, started) = (Arc::<Bytes>::default(), Instant::now());
        let (stop, stopped) = mpsc::channel();
        let shown = Arc::clone(&bytes);
        let paint = move || {
            loop {
                let (done, total) = (shown.done.load(Ordering::Relaxed), shown.total.load(Ordering::Relaxed));
                let text = format!("{ERASE}{}", line(label, done, total, started.elapsed()));
                // A terminal that cannot be written must not fail the transfer.
                terminal.write_all(text.as_bytes()).ok();
                if stopped.recv_timeout(REDRAW_INTERVAL) != Err(mpsc::RecvTimeoutError::Timeout) {
                    break;
                }
            }
            terminal.write_all(ERASE.as_bytes()).ok();
        };
        Self { bytes, painter: thread::Builder::new().spawn(paint).ok().map(|thread| (stop, thread)) }
    }

    /// Sets the expected number of bytes.
    pub fn set_total(&self, bytes: u64) {
        self.bytes.total.store(bytes, Ordering::Relaxed);
    }

    /// Counts transferred bytes.
    pub fn add(&self, bytes: usize) {
        self.bytes.done.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.painter.take() {
            drop(stop);
            thread.join().ok();
        }
    }
}

fn line(label: &str, done: u64, total: u64, elapsed: Duration) -> String {
    let mebibytes = |bytes: u64| format!("{}.{}", bytes >> 20, (bytes % (1 << 20) * 10) >> 20);
    let amount = match (u128::from(done) * 100).checked_div(u128::from(total)) {
        Some(percent) => format!("{} of {} MiB ({percent}%), ", mebibytes(done), mebibytes(total)),
        None if done > 0 => format!("{} MiB, ", mebibytes(done)),
        None => String::new(),
    };
    format!("{label}: {amount}{}s", elapsed.as_secs())
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn the_line_shows_what_is_known() {
        for (done, total, expected) in [
            (0, 0, "Saving: 3s"),
            (3 << 19, 0, "Saving: 1.5 MiB, 3s"),
            (3 << 19, 6 << 20, "Saving: 1.5 of 6.0 MiB (25%), 3s"),
        ] {
            assert_eq!(line("Saving", done, total, Duration::from_secs(3)), expected);
        }
    }

    #[test]
    fn the_line_is_redrawn_and_finally_erased() {
        let (mut screen, terminal) = io::pipe().unwrap();
        let progress = Progress::on(terminal, "Saving");
        progress.set_total(4 << 20);
        progress.add(1 << 20);
        progress.add(1 << 20);
        let mut seen = String::new();
        while !seen.contains("2.0 of 4.0 MiB (50%)") {
            assert!(seen.len() < 2_000, "{seen:?}");
            assert_eq!(screen.by_ref().take(1).read_to_string(&mut seen).unwrap(), 1);
        }
        drop(progress);
        screen.read_to_string(&mut seen).unwrap();
        assert!(seen.ends_with(ERASE) && !seen.contains('\n'), "{seen:?}");
    }
}
