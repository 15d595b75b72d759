//! What a Job leaves behind: one JSON document, small enough for a pod's termination message.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use outrigger_settings::job;
use outrigger_text::{PathError, error_chain};
use serde::Serialize;
use serde_json::{Value, json};

use crate::args::backup::ReportArgs;
use crate::error::CliError;

/// A kubelet keeps 4,096 bytes of a termination message.
const MAX_BYTES: usize = 4_000;

/// The file that a report goes to. It is opened first, so that nothing is done that nobody would hear of.
#[derive(Debug)]
pub(super) struct Report(Option<(PathBuf, File)>);

impl Report {
    pub(super) fn open(args: &ReportArgs) -> Result<Self, CliError> {
        let open = |path: &PathBuf| {
            let file = File::create(path).map_err(PathError::of(path, "written"))?;
            Ok::<_, CliError>((path.clone(), file))
        };
        Ok(Self(args.file.as_ref().map(open).transpose()?))
    }

    /// Writes what was done, or why it was not, and returns that.
    pub(super) fn finish<T: Serialize>(self, done: Result<T, CliError>) -> Result<T, CliError> {
        let Some((path, mut file)) = self.0 else { return done };
        let text = match &done {
            Ok(done) => fitting(serde_json::to_value(done).unwrap_or_default()),
            Err(error) => failure(error_chain(error), error.is_temporary()),
        };
        let written = file.write_all(text.as_bytes());
        let done = done?;
        written.map_err(PathError::of(&path, "written"))?;
        Ok(done)
    }
}

/// The document without the last warnings, if they are too many.
fn fitting(mut done: Value) -> String {
    loop {
        let text = done.to_string();
        let warnings = done.get_mut("warnings").and_then(Value::as_array_mut);
        if text.len() <= MAX_BYTES || warnings.and_then(Vec::pop).is_none() {
            return text;
        }
    }
}

/// Why nothing was done. A letter may take six bytes in JSON, so the end of a long text is left out until all fits.
fn failure(mut error: String, is_temporary: bool) -> String {
    loop {
        let text = json!(job::Report::Failed { error: error.clone(), temporary: is_temporary }).to_string();
        if text.len() <= MAX_BYTES || error.pop().is_none() {
            return text;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_always_fits_into_a_termination_message() {
        let many = vec!["x".repeat(300); 40];
        let text = fitting(json!({ "key": "a", "warnings": many }));
        assert!((3_000..=MAX_BYTES).contains(&text.len()), "{}", text.len());
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["key"], "a");
        let text = failure("\u{1}ä".repeat(3_000), true);
        assert!((3_000..=MAX_BYTES).contains(&text.len()), "{}", text.len());
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["temporary"], true);
    }

    #[test]
    fn a_failure_is_reported_and_still_one() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("report");
        let report = || Report::open(&ReportArgs { file: Some(file.clone()) }).unwrap();
        let failed = report().finish::<Value>(Err(CliError::Usage("no".to_owned())));
        assert!(matches!(failed, Err(CliError::Usage(_))));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), r#"{"error":"no","temporary":false}"#);
        report().finish(Ok(json!({ "key": "a" }))).unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), r#"{"key":"a"}"#);
    }
}
