//! `snapshot export DIR -`: the file goes to standard output, to whoever is attached to this process.

use std::fs::File;
use std::io::{self, BufRead as _, Write as _};
use std::path::Path;

use super::args::DamageArgs;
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
    damage: &DamageArgs,
) -> Result<(), CliError> {
    let path = work.join("export.db");
    // Standard output has the file, so what was skipped or assumed goes to standard error.
    let is_reported = damage.skip_damaged || !damage.assume.is_empty();
    let mut report =
        Output::to(if is_reported { Box::new(io::stderr()) } else { Box::new(io::sink()) }, Format::Table);
    snapshot::export(dir, &path, damage, &mut report)?;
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
