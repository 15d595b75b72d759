//! `outrigger import`: passes the arguments to `outrigger_restore`, and prints the counts.

use outrigger_restore::{Counts, ImportOptions};

use super::args::archive::ImportArgs;
use super::connect::Endpoints;
use super::error::CliError;
use super::output::{Format, Output, note};
use super::terminal::Terminal;

pub(super) async fn import(
    endpoints: &Endpoints,
    args: &ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let options = ImportOptions { file: &args.file, overwrite: args.overwrite, reporter: &Terminal };
    let mut counts = Counts::default();
    let done = outrigger_restore::import(endpoints, options, &mut counts).await;
    let Counts { written, existing, lease_ended, .. } = counts;
    let summary = format!(
        "{written} written, {existing} skipped because they exist, {lease_ended} skipped because their lease has ended"
    );
    match (&done, output.format()) {
        (Err(_), _) => note(&summary),
        (Ok(()), Format::Json) => output.json(&counts)?,
        (Ok(()), Format::Table) => output.line(&summary)?,
    }
    Ok(done?)
}
