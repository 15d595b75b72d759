//! The end of the process when going on could lose data: one log line with the chain of causes, then the exit.
//!
//! After a failed fsync nobody knows what is on the disk, so nothing more is written; the next start recovers the log.

use std::error::Error;

/// The exit status of a process that ended itself; a supervisor restarts it.
pub const EXIT_STATUS: i32 = 70;

/// Logs the error and ends the process.
pub fn exit(what: &str, error: &(dyn Error + 'static)) -> ! {
    tracing::error!(error = outrigger_text::error_chain(error), "{what}; the process exits");
    std::process::exit(EXIT_STATUS)
}

/// Makes a panic in any thread end the process, because a member that runs in part is worse than none.
///
/// Release builds abort anyway.
pub fn end_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        tracing::error!(%panic, "a thread panicked; the process exits");
        std::process::exit(EXIT_STATUS);
    }));
}
