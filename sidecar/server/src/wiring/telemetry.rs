//! Logging: where lines go and what they look like.

use tracing_subscriber::EnvFilter;

use crate::config::LogFormat;

/// Logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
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
pub fn init(directives: &str, format: LogFormat) -> Result<(), TelemetryError> {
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
    use std::fs;
    use std::path::{Path, PathBuf};

    use outrigger_core::snapshot::SavedState;
    use outrigger_core::types::{ClusterId, Index, MemberId, Term};
    use outrigger_etcd_file::{self as etcd_file, Origin};

    use super::*;

    #[test]
    fn directives_select_the_lines_of_other_crates_by_the_servers_name() {
        let (state, mut file) = (SavedState::default(), tempfile::NamedTempFile::new().unwrap());
        let origin = Origin { cluster: ClusterId(1), member: MemberId(1), applied: Index(1), term: Term(1) };
        etcd_file::save(&state, origin, file.as_file_mut()).unwrap();
        let found = etcd_file::read(file.path()).unwrap();
        for (directives, is_logged) in [
            ("debug", true),
            ("off,outrigger_sidecar=debug", true),
            ("off,outrigger_sidecar::etcd_file=info", true),
            ("info,outrigger_sidecar::etcd_file=off", false),
        ] {
            let log = tempfile::NamedTempFile::new().unwrap();
            let lines = tracing_subscriber::fmt()
                .with_env_filter(EnvFilter::new(own_lines(directives)))
                .with_ansi(false)
                .with_writer(log.reopen().unwrap());
            tracing::subscriber::with_default(lines.finish(), || etcd_file::tell_of(&found, &state, "a.db"));
            let text = fs::read_to_string(log.path()).unwrap();
            let has_line = text.contains("outrigger_sidecar::etcd_file: a snapshot was read");
            assert_eq!(has_line, is_logged, "{directives}: {text}");
        }
    }

    /// Directives and log queries name targets under `outrigger_sidecar`. A line's default target starts with its own crate instead.
    #[test]
    fn every_line_outside_the_server_has_a_target_under_the_servers_name() {
        let mut checked = 0;
        for (folder, module) in [("cli", "cli"), ("backup/engine", "cli::backup"), ("etcd-file", "etcd_file")]
        {
            let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder).join("src");
            for path in sources(&src) {
                let text = fs::read_to_string(&path).unwrap();
                let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
                let name = path.strip_prefix(&src).unwrap().with_extension("");
                let parts = name.to_str().unwrap().split('/').filter(|part| !["lib", "mod"].contains(part));
                let target = ["outrigger_sidecar", module].into_iter().chain(parts).collect::<Vec<_>>();
                let constant = format!("const LOG_TARGET: &str = {:?};", target.join("::"));
                for call in ["error!(", "warn!(", "info!(", "debug!(", "trace!("] {
                    for arguments in code.split(call).skip(1) {
                        let has_target = arguments.trim_start().starts_with("target: LOG_TARGET,");
                        assert!(has_target && code.contains(&constant), "{path:?}: {call} needs {constant}");
                        checked += 1;
                    }
                }
            }
        }
        assert!(checked > 0, "no log line was found");
    }

    fn sources(path: &Path) -> Vec<PathBuf> {
        if path.is_dir() {
            return fs::read_dir(path).unwrap().flat_map(|entry| sources(&entry.unwrap().path())).collect();
        }
        Vec::from_iter(path.extension().is_some_and(|end| end == "rs").then(|| path.to_owned()))
    }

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
