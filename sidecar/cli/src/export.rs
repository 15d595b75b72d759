//! `snapshot export DIR -`: the file goes to standard output, to whoever is attached to this process.

use std::fs::File;
use std::io::{self, BufRead as _, Write as _};
use std::path::Path;

use super::error::CliError;
use super::snapshot;
use crate::output::{Format, Output};

/// Writes the snapshot of a stopped member's data to standard output, by way of a file in `work`.
///
/// # Errors
/// As for a file; and when nobody asks, or nobody reads any more.
pub(super) fn to_stdout(
    dir: &Path,
    work: &Path,
    when_asked: bool,
    skip_damaged: bool,
) -> Result<(), CliError> {
    let path = work.join("export.db");
    // Standard output has the file, so the skipped keys go to standard error.
    let mut report =
        Output::to(if skip_damaged { Box::new(io::stderr()) } else { Box::new(io::sink()) }, Format::Table);
    snapshot::export(dir, &path, skip_damaged, &mut report)?;
    let failed = |source| CliError::File { path: path.clone(), done: "read", source };
    let mut file = File::open(&path).map_err(failed)?;
    // The open file stays until it is read: nothing is left behind, however this ends.
    std::fs::remove_file(&path).map_err(failed)?;
    if when_asked {
        io::stdin().lock().read_line(&mut String::new()).map_err(CliError::Output)?;
    }
    let mut out = io::stdout().lock();
    io::copy(&mut file, &mut out).and_then(|_| out.flush()).map_err(CliError::Output)
}
