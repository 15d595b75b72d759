//! The log of the wrapper and its watchdog.
//!
//! They share standard error with the program, which can fill a pipe that nobody reads. A blocked write must not delay a kill or a
//! renewal, so a thread does the writing.

use std::io::Write as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant};

/// When this many lines wait, further ones are dropped.
const QUEUE: usize = 256;
/// How long an exit waits for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

static LINES: OnceLock<SyncSender<String>> = OnceLock::new();
static UNWRITTEN: AtomicUsize = AtomicUsize::new(0);

/// Writes a line of the log. The prefix tells it from the program's own.
pub fn log(text: &str) {
    UNWRITTEN.fetch_add(1, Ordering::SeqCst);
    let line = format!("outrigger elect: {}\n", outrigger_text::printable(text));
    if LINES.get_or_init(start_writer).try_send(line).is_err() {
        UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Waits a moment for the lines that are not written yet.
pub(crate) fn flush() {
    let began = Instant::now();
    while UNWRITTEN.load(Ordering::SeqCst) > 0 && began.elapsed() < FLUSH_TIMEOUT {
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn start_writer() -> SyncSender<String> {
    let (sender, lines) = mpsc::sync_channel::<String>(QUEUE);
    // Neither a failed write nor a missing thread can be reported anywhere.
    drop(std::thread::Builder::new().spawn(move || {
        for line in lines {
            drop(std::io::stderr().write_all(line.as_bytes()));
            UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
        }
    }));
    sender
}
