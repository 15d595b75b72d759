//! `backup list`: the backups of a cluster, or the ranges that its archive can restore.

use std::cmp::Reverse;
use std::time::Duration;

use outrigger_backup::archive::time_text;
use outrigger_backup::catalog::Catalog;
use outrigger_backup::encryption::Identities;
use outrigger_backup::history::History;
use outrigger_backup::name::Home;
use outrigger_backup::plan::{Refusal, current};
use outrigger_restore::{Files, longest_pauses, rfc3339};
use serde_json::json;

use super::store::open_with;
use crate::args::backup::ListArgs;
use crate::error::CliError;
use crate::output::{Format, Output, note};
use crate::terminal::Terminal;

pub(super) async fn list(args: &ListArgs, output: &mut Output) -> Result<(), CliError> {
    let (store, prefix) = open_with(&args.store, Duration::ZERO)?;
    let home = Home::new(prefix, &args.name)?;
    let catalog = Catalog::read(&store, home.path()).await?;
    if let Err(why @ (Refusal::Ambiguous { .. } | Refusal::UnreadableRecord { .. })) = current(&catalog) {
        note(&format!(
            "warning: a restore of the latest backup in {} is refused, because {why}",
            home.path()
        ));
    }
    for history in catalog.current() {
        if let Some(problem) = history.log_lag().or_else(|| history.newest_chain()?.problem()) {
            note(&format!("warning: {problem}"));
        }
    }
    if args.archive {
        if catalog.histories.iter().all(|history| history.chains.is_empty()) {
            note(&format!("{} has no archive", home.path()));
        }

        let files =
            Files::new(store, prefix, Identities::default(), &std::env::temp_dir(), Box::new(Terminal));
        for chain in catalog.current().into_iter().filter_map(History::newest_chain) {
            longest_pauses(&files, chain).await.iter().for_each(|pause| note(&format!("warning: {pause}")));
        }
        return Ok(list_windows(&catalog, output)?);
    }
    let mut backups = Vec::new();
    for history in newest_first(&catalog) {
        let mut own = Vec::from_iter(&history.backups);
        own.sort_by_key(|backup| Reverse((backup.position, backup.taken(), &backup.file.key)));
        backups.extend(own.into_iter().map(|backup| (backup.taken(), &backup.file)));
    }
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

/// The current histories, and then the replaced ones.
fn newest_first(catalog: &Catalog) -> Vec<&History> {
    let mut histories = Vec::from_iter(catalog.histories.iter().rev());
    histories.sort_by_cached_key(|history| !catalog.is_current(history));
    histories
}

fn list_windows(catalog: &Catalog, output: &mut Output) -> std::io::Result<()> {
    let (mut rows, mut documents) = (Vec::new(), Vec::new());
    let histories = newest_first(catalog).into_iter();
    for (history, chain) in histories.flat_map(|it| it.chains.iter().rev().map(move |chain| (it, chain))) {
        for (_, end) in chain.windows().iter().filter(|(_, end)| end.index < chain.archived()) {
            note(&format!("warning: a segment is missing after {end}"));
        }

        for (from, to) in chain.windows().into_iter().rev() {
            let (start, end, folder) = (time_text(from.millis), time_text(to.millis), &chain.cluster);
            documents.push(json!({ "from": start, "to": end, "from_revision": from.revision, "to_revision": to.revision, "folder": folder,
                "current": catalog.is_current(history), "parent": parent(catalog, history) }));
            rows.push(vec![start, end, format!("{}-{}", from.revision, to.revision), folder.clone()]);
        }
    }
    if output.format() == Format::Json {
        return output.json(&documents);
    }
    output.table(&["FROM", "TO", "REVISIONS", "FOLDER"], &rows)?;
    if catalog.histories.len() > 1 {
        // Standard output stays a plain table for scripts.
        note("");
        print_tree(catalog, None, "");
    }
    Ok(())
}

/// The nearest ancestor that has a folder.
fn parent<'a>(catalog: &Catalog, history: &'a History) -> Option<&'a str> {
    history.ancestry()?.from.iter().map(String::as_str).find(|id| catalog.history(id).is_some())
}

fn print_tree(catalog: &Catalog, root: Option<&str>, indent: &str) {
    let mut children = catalog.histories.iter().filter(|history| parent(catalog, history) == root).peekable();
    while let Some(child) = children.next() {
        let (branch, below) = match (root, children.peek()) {
            (None, _) => ("", ""),
            (Some(_), Some(_)) => ("├─ ", "│  "),
            (Some(_), None) => ("└─ ", "   "),
        };
        let state = if catalog.is_current(child) { "current" } else { "replaced" };
        note(&format!("{indent}{branch}{} {state}, {}", child.id(), child.origin()));
        print_tree(catalog, Some(child.id()), &format!("{indent}{below}"));
    }
}
