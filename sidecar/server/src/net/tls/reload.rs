//! Reloads certificates when their files change under a running process.
//!
//! New connections use the newest valid set; open ones keep theirs. A broken set is reported once, and not used.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outrigger_text::error_chain;

/// Between two reads of the files; a kubelet takes a minute or two to update them.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// The certificates of a port.
pub(super) trait Reload: Send + Sync + 'static {
    /// The contents of the files.
    type Files: PartialEq + Send + 'static;
    type Error: std::error::Error;

    /// Reads the files; blocks.
    fn read(&self) -> Result<Self::Files, Self::Error>;

    /// Uses the files from the next connection on.
    fn take(&self, files: &Self::Files) -> Result<(), Self::Error>;

    /// Logs and counts that the files are not used.
    fn report(&self, error: &Self::Error);
}

/// Compares the files with what they were.
pub(super) struct Reloader<R: Reload> {
    port: Arc<R>,
    /// Remembered even if they are broken, so that each set is checked only once.
    known: Option<R::Files>,
    last_problem: Option<String>,
}

impl<R: Reload> Reloader<R> {
    pub(super) const fn new(port: Arc<R>, known: Option<R::Files>) -> Self {
        Self { port, known, last_problem: None }
    }

    /// Uses the files if they have changed; blocks.
    ///
    /// # Errors
    /// Why they are not used, unless the last check found the same.
    pub(super) fn check(&mut self) -> Result<(), R::Error> {
        let outcome = match self.port.read() {
            Ok(files) if self.known.as_ref() == Some(&files) => return Ok(()),
            Ok(files) => self.port.take(self.known.insert(files)),
            Err(error) => {
                self.known = None;
                Err(error)
            }
        };
        let problem = outcome.as_ref().err().map(|error| error_chain(error));
        let is_repeated = problem == self.last_problem;
        self.last_problem = problem;
        if is_repeated { Ok(()) } else { outcome }
    }

    /// Checks the files every `interval`, until the runtime ends.
    pub(super) async fn run(mut self, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let checked = tokio::task::spawn_blocking(move || {
                if let Err(error) = self.check() {
                    self.port.report(&error);
                }
                self
            });
            let Ok(reloader) = checked.await else { return };
            self = reloader;
        }
    }
}

/// Seconds since 1970.
pub(super) fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}
