//! Shows what a backup or a restore reports while it runs.

use outrigger_restore::Reporter;
use outrigger_text::Progress;

use crate::output::note;

/// Reports to standard error.
#[derive(Debug)]
pub(super) struct Terminal;

impl Reporter for Terminal {
    fn warn(&self, text: &str) {
        note(&format!("warning: {text}"));
    }

    fn note(&self, text: &str) {
        note(text);
    }

    fn progress(&self, label: &'static str) -> Progress {
        Progress::start(label)
    }
}
