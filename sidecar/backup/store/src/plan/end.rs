//! The files that have the newest state of a history, and those that `--allow-partial` falls back to.

use std::cmp::Reverse;

use super::{Refusal, Step};
use crate::archive::Chain;
use crate::catalog::Catalog;
use crate::history::{Backup, History};
use crate::legacy;

/// The ways to the end of a history.
#[derive(Debug)]
pub struct End<'a> {
    /// The last entry that the store knows of. `None` if the history has only records.
    pub index: Option<u64>,
    /// The best first. Those of the history are followed by those that lead to the point that it was restored from.
    pub sources: Vec<Source<'a>>,
    /// Why the end is out of reach, if no source has it.
    pub obstacle: String,
    /// Set if the store proves that segments are missing, which may have had commits after every source.
    pub lost_log: Option<String>,
}

/// One way to restore a state.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// Whose state it is.
    pub history: &'a History,
    /// The entry that it reaches if its files are intact.
    pub index: u64,
    /// Its files.
    pub input: Input<'a>,
}

/// The files of a source.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// One snapshot file.
    Backup(&'a Backup),
    /// A base and segments.
    Archive(&'a Chain),
}

pub(super) fn step<'a>(catalog: &'a Catalog, history: &'a History) -> Result<Step<'a>, Refusal> {
    let (backup, chain) = (history.newest_backup(), history.newest_chain());
    if let Some(backup) = backup.filter(|backup| backup.position.is_none()) {
        return Ok(Step::Inspect(backup));
    }
    if let Some((backup, end)) = legacy::unordered(history) {
        return Err(Refusal::Unordered { backup: backup.file.key.clone(), revision: end.revision });
    }
    let mut index =
        backup.and_then(Backup::point).into_iter().chain(chain.map(Chain::end)).map(|end| end.index).max();
    let mut sources = sources_of(history, u64::MAX);
    let mut obstacle = match chain {
        Some(chain) if !chain.bases.is_empty() => {
            let (_, reached) = chain.windows().pop().unwrap_or_default();
            format!("a segment is missing before {}: the one after log entry {}", chain.end(), reached.index)
        }
        Some(chain) if history.bases().next().is_some() => {
            format!("the archive goes on to {} after a gap, but has no base there", chain.end())
        }
        Some(chain) => {
            format!("the archive in {} goes on to {}, but has no base", history.folder, chain.end())
        }
        None => format!("{} has no backup", history.describe()),
    };
    if let Some((missing, key)) = history.missing.as_ref().filter(|(missing, _)| Some(missing.index) > index)
    {
        index = Some(missing.index);
        obstacle = format!(
            "the newest backup, at revision {}, is missing: put it back, or delete {key}",
            missing.revision
        );
    }
    sources.extend(catalog.parents(history).flat_map(|(parent, last)| sources_of(parent, last)));
    let lost_log = chain.filter(|chain| chain.segments.is_empty()).and_then(Chain::problem);
    Ok(Step::End(End { index, sources, obstacle, lost_log }))
}

/// The sources that end at the entry `last` or before it. Of two that reach as far, a backup is quicker.
fn sources_of(history: &History, last: u64) -> Vec<Source<'_>> {
    let mut backups: Vec<&Backup> = history.valid_backups().collect();
    backups.sort_by_key(|backup| Reverse((backup.taken(), &backup.file.key)));
    let backups = backups.into_iter().filter_map(|backup| {
        let index = backup.position?.index;
        (index <= last).then_some(Source { history, index, input: Input::Backup(backup) })
    });
    let archives = history.valid_chains().filter_map(|chain| {
        let (_, end) = chain.windows().into_iter().rfind(|(start, _)| start.index <= last)?;
        Some(Source { history, index: end.index.min(last), input: Input::Archive(chain) })
    });
    let mut sources: Vec<Source<'_>> = backups.chain(archives).collect();
    sources.sort_by_key(|source| Reverse(source.index));
    sources
}
