//! Logging: where lines go and what they look like.

use tracing_subscriber::EnvFilter;

use crate::config::LogFormat;

/// Logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub(super) enum TelemetryError {
    /// The directives do not parse; normally the configuration's checks reject them first.
    #[error("the log level {directives:?} does not parse: write error, warn, info, debug or trace")]
    Directives {
        /// What was given.
        directives: String,
        /// The parser's error.
        #[source]
        source: tracing_subscriber::filter::ParseError,
    },
    /// Logging was set up before.
    #[error("logging is set up already")]
    AlreadySet(#[source] tracing::subscriber::SetGlobalDefaultError),
}

/// Applies a bare `debug` or `trace` to this program's own lines only, because its libraries log too much at these levels.
///
/// Warnings of `h2` are left out unless directives ask for them: any remote client can cause them, as often as it likes.
fn own_lines(directives: &str) -> String {
    match directives.trim().to_ascii_lowercase().as_str() {
        level @ ("debug" | "trace") => format!("info,h2=error,outrigger_sidecar={level}"),
        level @ ("info" | "warn") => format!("{level},h2=error"),
        _ => directives.to_owned(),
    }
}

/// Starts logging to standard error.
///
/// # Errors
/// When the directives do not parse, or logging was set up before.
pub(super) fn init(directives: &str, format: LogFormat) -> Result<(), TelemetryError> {
    let filter = EnvFilter::try_new(own_lines(directives))
        .map_err(|source| TelemetryError::Directives { directives: directives.to_owned(), source })?;
    // A line that cannot be written is dropped silently: reporting it would panic if standard error is a file on a full
    // disk.
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .log_internal_errors(false);
    match format {
        LogFormat::Text => {
            // Colours belong to a terminal, not to a file that a kubelet writes.
            let colours = std::io::IsTerminal::is_terminal(&std::io::stderr());
            tracing::subscriber::set_global_default(lines.with_ansi(colours).finish())
        }
        LogFormat::Json => tracing::subscriber::set_global_default(lines.json().flatten_event(true).finish()),
    }
    .map_err(TelemetryError::AlreadySet)
}

#[cfg(test)]
mod tests {
    use super::own_lines;

    #[test]
    fn a_bare_level_below_info_is_this_programs_own_and_directives_are_taken_as_they_are() {
        assert_eq!(own_lines("debug"), "info,h2=error,outrigger_sidecar=debug");
        assert_eq!(own_lines("Trace"), "info,h2=error,outrigger_sidecar=trace");
        assert_eq!(own_lines("info"), "info,h2=error");
        for taken in ["error", "debug,h2=trace", ""] {
            assert_eq!(own_lines(taken), taken);
        }
    }
}
