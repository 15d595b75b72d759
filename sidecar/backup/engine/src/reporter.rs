//! What an operation tells its caller while it runs.

use std::fmt::Debug;

use outrigger_text::Progress;

/// Receives the messages that must not wait for the end of a long operation.
pub trait Reporter: Debug {
    /// A problem that the operation works around.
    fn warn(&self, text: &str);

    /// A remark about the result.
    fn note(&self, text: &str);

    /// A transfer starts. It ends when the returned value is dropped.
    fn progress(&self, label: &'static str) -> Progress;
}
