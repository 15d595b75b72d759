//! `outrigger backup`: passes the arguments to `outrigger_restore`, and prints the results.

mod extract;
mod list;
mod log;
mod report;
mod restore;
mod save;
mod store;

use super::args::backup::BackupVerb;
use super::connect::Endpoints;
use super::error::CliError;
use super::output::Output;

pub(super) async fn run(
    endpoints: &Endpoints,
    verb: BackupVerb,
    output: &mut Output,
) -> Result<(), CliError> {
    match verb {
        BackupVerb::Save(args) => save::save(endpoints, &args, output).await,
        BackupVerb::Archive(args) => save::archive(endpoints, &args).await,
        BackupVerb::Log(args) => log::log(&args, output).await,
        BackupVerb::Extract(args) => extract::extract(&args, output).await,
        BackupVerb::ExtractFiles(args) => extract::extract_files(&args).await,
        BackupVerb::Verify(args) => restore::verify(&args, output).await,
        BackupVerb::List(args) => list::list(&args, output).await,
        BackupVerb::Fetch(args) => restore::fetch(endpoints, &args, output).await,
        BackupVerb::Stage(args) => restore::stage(endpoints, &args, output).await,
    }
}
