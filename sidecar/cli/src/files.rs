//! The commands for a singleton's files. `outrigger-transfer` does the work.

use outrigger_backup::archive::time_text;
use outrigger_files::Head;
use outrigger_settings::files::Ignore;
use outrigger_transfer::{self as transfer, ImportOptions, Imported};
use serde_json::json;

use crate::args::files::{ElectionArg, FilesVerb, ImportArgs};
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::{Format, Output, note};

pub(crate) async fn run(endpoints: &Endpoints, verb: FilesVerb, output: &mut Output) -> Result<(), CliError> {
    let command = async {
        match verb {
            FilesVerb::Status(of) => status(endpoints, &of.election, output).await,
            FilesVerb::Export { to, rev } => {
                note_export(&transfer::export(endpoints, &to.of.election, &to.destination, rev, note).await?);
                Ok(())
            }
            FilesVerb::Import(args) => import(endpoints, args, output).await,
            FilesVerb::Accept(of) => accept(endpoints, of, output).await,
            FilesVerb::Remove { of, yes } => remove(endpoints, of, yes, output).await,
        }
    };
    // Dropping the command removes its temporary files.
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(CliError::Incomplete("interrupted: run the command again".to_owned())),
        done = command => done,
    }
}

async fn status(endpoints: &Endpoints, election: &str, output: &mut Output) -> Result<(), CliError> {
    let (Head { count, bytes, time, .. }, revision) = transfer::status(endpoints, election).await?;
    let time = time_text(time * 1000);
    Ok(match output.format() {
        Format::Json => {
            output.json(&json!({ "entries": count, "bytes": bytes, "revision": revision, "time": time }))
        }
        Format::Table => {
            let row = vec![count.to_string(), bytes.to_string(), revision.to_string(), time];
            output.table(&["ENTRIES", "BYTES", "REVISION", "LAST CHANGE"], &[row])
        }
    }?)
}

pub(crate) fn note_export(Head { count, bytes, time, .. }: &Head) {
    note(&format!("exported {count} entries, {bytes} bytes, last changed at {}", time_text(time * 1000)));
}

async fn import(endpoints: &Endpoints, args: ImportArgs, output: &mut Output) -> Result<(), CliError> {
    let args = ImportOptions {
        election: args.of.election,
        owner: args.of.files_owner,
        source: args.source,
        root: args.root,
        ignore: ignore(&args.ignore)?,
        replace: args.replace,
        allow_damaged: args.allow_damaged,
        allow_outside_links: args.allow_outside_links,
        note,
    };
    let Imported { count, bytes, top, replaced_revision } = transfer::import(endpoints, &args).await?;
    if let [only] = top.as_slice()
        && count > 1
        && args.root.is_none()
    {
        note(&format!(
            "all files are in the subdirectory {only:?}, as in the source; to store its contents instead, pass --root {only:?} --replace"
        ));
    }
    let replaced =
        replaced_revision.map(|revision| format!("; revision {revision} has the files that were replaced"));
    Ok(output.line(&format!(
        "imported {count} entries, {bytes} bytes, for the election {:?}, beginning with {top:?}{}",
        args.election,
        replaced.unwrap_or_default()
    ))?)
}

async fn accept(endpoints: &Endpoints, of: ElectionArg, output: &mut Output) -> Result<(), CliError> {
    let outside = "this command belongs to no RaftCluster that waits for it: run it with `kubectl exec POD -c outrigger-sidecar`";
    let owner = of.files_owner.ok_or_else(|| CliError::Usage(outside.to_owned()))?;
    let Head { count, bytes, .. } = transfer::accept(endpoints, &of.election, owner).await?;
    Ok(output.line(&format!("accepted {count} entries, {bytes} bytes"))?)
}

async fn remove(
    endpoints: &Endpoints,
    of: ElectionArg,
    yes: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    let ElectionArg { election, files_owner } = of;
    if !yes {
        return Err(CliError::Usage(format!(
            "this deletes all stored files of the election {election:?}: keep a copy with `outrigger files export`, and then pass --yes"
        )));
    }
    let revision = transfer::remove(endpoints, &election, files_owner).await?;
    Ok(output.line(&format!(
        "removed the files of the election {election:?}; revision {revision} has them until it is compacted"
    ))?)
}

pub(crate) fn ignore(patterns: &[String]) -> Result<Ignore, CliError> {
    Ignore::new(patterns).map_err(|problem| CliError::Usage(format!("--ignore {problem}")))
}
