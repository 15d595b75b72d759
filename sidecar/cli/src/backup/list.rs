//! `backup list`: the backups of a cluster, or the ranges that its archive can restore.

use std::time::Duration;

use outrigger_backup::archive::{Catalog, time_text};
use outrigger_backup::name::Home;
use outrigger_restore::{newest_first, rfc3339};
use serde_json::json;

use super::store::open_with;
use crate::args::backup::ListArgs;
use crate::error::CliError;
use crate::output::{Format, Output, note};

pub(super) async fn list(args: &ListArgs, output: &mut Output) -> Result<(), CliError> {
    let (store, prefix) = open_with(&args.store, Duration::ZERO)?;
    let home = Home::new(prefix, &args.name)?;
    let catalog = Catalog::read(&store, home.path()).await?;
    if args.archive {
        if catalog.chains.is_empty() {
            note(&format!("{} has no archive", home.path()));
        }

        return Ok(list_windows(&catalog, output)?);
    }
    let backups = newest_first(catalog.others);
    match output.format() {
        Format::Json => {
            let rows = backups.iter().map(
                |(taken, file)| json!({ "taken": rfc3339(*taken), "key": file.key, "bytes": file.bytes }),
            );
            output.json(&rows.collect::<Vec<_>>())?;
        }
        Format::Table => {
            let rows = backups
                .iter()
                .map(|(taken, file)| vec![rfc3339(*taken), file.bytes.to_string(), file.key.clone()]);
            output.table(&["TAKEN", "BYTES", "KEY"], &rows.collect::<Vec<_>>())?;
        }
    }
    Ok(())
}

fn list_windows(catalog: &Catalog, output: &mut Output) -> std::io::Result<()> {
    let (mut rows, mut documents) = (Vec::new(), Vec::new());
    for chain in catalog.chains.iter().rev() {
        for (_, end) in chain.windows().iter().filter(|(_, end)| end.index < chain.archived()) {
            note(&format!("warning: a segment is missing after {end}"));
        }

        for (from, to) in chain.windows().into_iter().rev() {
            let (start, end, folder) = (time_text(from.millis), time_text(to.millis), &chain.cluster);
            documents.push(json!({ "from": start, "to": end, "from_revision": from.revision, "to_revision": to.revision, "folder": folder }));
            rows.push(vec![start, end, format!("{}-{}", from.revision, to.revision), folder.clone()]);
        }
    }
    if catalog.chains.last().is_some_and(|chain| chain.bases.is_empty()) {
        note(
            "warning: the newest part of the archive has no base, and cannot be restored: run `outrigger backup save --base`",
        );
    }
    match output.format() {
        Format::Json => output.json(&documents),
        Format::Table => output.table(&["FROM", "TO", "REVISIONS", "FOLDER"], &rows),
    }
}
