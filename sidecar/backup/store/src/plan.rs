//! Decides which data a restore returns (ADR 21). Every command that reads a store asks [`plan`].
//!
//! Each restore starts a new cluster ID, so a folder can hold the files of several. The files of one ID are its *history*. The plan chooses
//! the history that no other has replaced. If two qualify, it fails and names both. docs/internals/backup.md explains the terms.

mod end;
#[cfg(test)]
mod model;
mod point;
#[cfg(test)]
pub(crate) mod tests;

pub use self::end::{End, Input, Source};
use crate::archive::{Chain, Point, Target};
use crate::catalog::Catalog;
use crate::history::{Backup, History};
use crate::legacy;
use crate::name::cluster_ids;
use crate::record::Basis;

/// The most histories that a message names. A Job's report has room for 4,000 bytes.
const MAX_NAMED: usize = 8;

/// What a restore reads.
#[derive(Debug)]
pub struct Plan<'a> {
    /// The history that it restores.
    pub history: &'a History,
    /// A sentence that names the history, and says why it was chosen.
    pub reason: String,
    /// The files.
    pub step: Step<'a>,
}

/// How a restore gets its data.
#[derive(Debug)]
pub enum Step<'a> {
    /// The newest backup has no recorded position: read it, call [`Catalog::set_position`], and plan again.
    Inspect(&'a Backup),
    /// Restore the end of the history.
    End(End<'a>),
    /// Replay a chain up to the target.
    Replay(Replay<'a>),
}

/// A replay up to a time or a revision.
#[derive(Clone, Copy, Debug)]
pub struct Replay<'a> {
    /// The files.
    pub chain: &'a Chain,
    /// Where it stops.
    pub target: Target,
    /// The last entry of the history that no restore has rolled back.
    last_kept: u64,
}

impl Replay<'_> {
    /// Explains a replay that has only `reached` an earlier point.
    ///
    /// # Errors
    /// When a restore has rolled that point back, so that `--allow-partial` cannot undo a rollback.
    pub fn explain_miss(&self, history: &History, reached: Point, why: &str) -> Result<String, Refusal> {
        let Self { target, last_kept, .. } = *self;
        let has_target = |it: &&Backup| it.position.is_some_and(|at| target == Target::Revision(at.revision));
        let why = match history.backups.iter().find(has_target) {
            Some(backup) => format!("{why}; the backup {} has that revision (--key)", backup.file.key),
            None => why.to_owned(),
        };
        if last_kept == u64::MAX {
            return Ok(why);
        }
        let why =
            format!("{target} is from the time of an earlier cluster ID, {}, where {why}", history.id());
        if reached.index > last_kept { Err(Refusal::RolledBack(why)) } else { Ok(why) }
    }
}

/// Why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The folder has no history.
    #[error("it has no backup: check the name, or run `outrigger backup save`")]
    Empty,
    /// There is no base.
    #[error(
        "there is no archive with a base backup: check the folder, and that continuous backup was on (spec.backup.continuous, or `backup archive` and `backup save --base`)"
    )]
    NoBase,
    /// The history in this folder has the target, but no base.
    #[error(
        "there is no archive with a base backup in {0}, the cluster ID of that point: restore one of its backups with --key, and turn on continuous backup (spec.backup.continuous, or `backup archive` and `backup save --base`). `outrigger backup list --archive` shows the points of other cluster IDs, which need their own folder in --latest"
    )]
    Unarchived(String),
    /// All bases are later.
    #[error(
        "{0} is before the recovery window, which starts with {1}: choose a later point, or an older backup"
    )]
    TooEarly(Target, Point),
    /// The archive of an earlier cluster ID ends before the target, in data that the current one does not have.
    #[error(
        "{0}. The last reachable point is one that a restore has rolled back: choose a point that `outrigger backup list --archive` shows"
    )]
    RolledBack(String),
    /// No history has the cluster IDs that the user has named.
    #[error(
        "it has no files of the cluster ID {0}: see `outrigger backup list --archive` for those that it has"
    )]
    UnknownCluster(String),
    /// The cluster ID whose end was asked for has a successor.
    #[error(
        "that cluster ID was replaced by {0}, so its end is not the newest data: recover from the key of a backup there (--from-backup), or recreate the RaftCluster with restoreFrom.from.latest. To go back to the replaced data, name a revision"
    )]
    Replaced(String),
    /// Without this record, a replaced history may look current.
    #[error(
        "the record {key} cannot be read ({problem}): put it back or take it out of the archive tier, or set --latest (restoreFrom.from.latest) to the folder of your cluster's ID"
    )]
    UnreadableRecord {
        /// Its key.
        key: String,
        /// The store's error.
        problem: String,
    },
    /// Several folders fit.
    #[error("{problem}: set --latest (restoreFrom.from.latest) to one of {}", candidates.join(", "))]
    Ambiguous {
        /// What is ambiguous.
        problem: String,
        /// Each folder, with what is known about it.
        candidates: Vec<String>,
    },
    /// A time has no single meaning.
    #[error(
        "the archive's times run backwards around {0}, because a clock was wrong: find the revision with `outrigger backup log`, and use --to-revision"
    )]
    Clock(Target),
    /// In a history without records, times and indexes give different orders.
    #[error(
        "times and log positions disagree on whether {backup} or the archive is newer, so a clock was wrong or the volumes were rolled back: restore that file with --key, or the archive with --to-revision {revision}"
    )]
    Unordered {
        /// The newest backup.
        backup: String,
        /// The end of the archive.
        revision: i64,
    },
}

/// Plans a restore of the target, or else of the newest state.
///
/// Unless `clusters` is empty, a target belongs to those cluster IDs instead of the current one.
///
/// # Errors
/// [`Refusal`].
pub fn plan<'a>(
    catalog: &'a Catalog,
    target: Option<Target>,
    clusters: &[String],
) -> Result<Plan<'a>, Refusal> {
    check(catalog)?;
    let Some(target) = target else {
        let history = current(catalog)?;
        let reason = format!("chose {}: {}", history.describe(), why_current(catalog, history));
        return Ok(Plan { history, reason, step: end::step(catalog, history)? });
    };
    let named: Vec<&History> = clusters.iter().filter_map(|id| catalog.named(id)).collect();
    if named.is_empty() && !clusters.is_empty() {
        return Err(Refusal::UnknownCluster(clusters.join(", ")));
    }
    let point::Owner { history, reason, last_kept } = point::owner(catalog, target, &named)?;
    let reason = format!("chose {}: {reason}", history.describe());
    let chain = point::chain(history, target)?;
    Ok(Plan { history, reason, step: Step::Replay(Replay { chain, target, last_kept }) })
}

/// The history whose end `latest` means.
///
/// # Errors
/// When there is none, or more than one.
pub fn current(catalog: &Catalog) -> Result<&History, Refusal> {
    check(catalog)?;
    match catalog.current().as_slice() {
        [only] => Ok(only),
        [] if catalog.histories.is_empty() => Err(Refusal::Empty),
        [] => Err(ambiguous(catalog, "its cluster IDs have replaced each other", &catalog.histories)),
        several => Err(ambiguous(
            catalog,
            "it has cluster IDs of which none has replaced the others, as after a drill, an empty recreation, or a restore that was not \
             confirmed with `outrigger backup save --take-over` (on Kubernetes, the annotation outrigger.dev/take-over-backups)",
            several.iter().copied(),
        )),
    }
}

/// Checks that the end of a cluster ID is not outdated. Unlike [`current`], this accepts a drill beside it.
///
/// # Errors
/// When another history has replaced it, or an unreadable record may say so.
pub fn check_not_replaced(catalog: &Catalog, cluster: &str) -> Result<(), Refusal> {
    check(catalog)?;
    let Some(history) = catalog.history(cluster) else { return Ok(()) };
    let successor = catalog.histories.iter().rfind(|new| new.replaces(history).is_some());
    successor.map_or(Ok(()), |new| Err(Refusal::Replaced(new.describe())))
}

/// The history that a command's number refers to: the first of `clusters`, or else the only one.
///
/// # Errors
/// When there is no such history. Numbers repeat after a restore, so no other one stands in.
pub fn of_command<'a>(catalog: &'a Catalog, clusters: &[String]) -> Result<&'a History, Refusal> {
    check(catalog)?;
    match (clusters.first(), catalog.histories.as_slice()) {
        (_, []) => Err(Refusal::Empty),
        (Some(id), _) => catalog.named(id).ok_or_else(|| Refusal::UnknownCluster(id.clone())),
        (None, [only]) => Ok(only),
        (None, all) => Err(ambiguous(catalog, "command numbers repeat in its cluster IDs", all)),
    }
}

/// Why a restore of `latest` would not return all that this cluster ID has stored, judging by the listing.
#[must_use]
pub fn predict(catalog: &Catalog, cluster: &str) -> Option<String> {
    let (folder, planned) = (&catalog.folder, plan(catalog, None, &[]));
    let why = match planned {
        Ok(Plan { history, .. }) if history.id() != cluster => format!("it selects {}", history.describe()),
        Ok(Plan { history, step: Step::End(end), .. }) => {
            let best = end.sources.first().filter(|best| best.history.folder == history.folder);
            end.lost_log.or(best.is_none_or(|best| Some(best.index) < end.index).then_some(end.obstacle))?
        }
        Ok(_) => return None,
        Err(refusal) => refusal.to_string(),
    };
    Some(format!("a restore of the latest data in {folder} would not return this cluster's, because {why}"))
}

/// The cluster ID or file that a new cluster is about to start from.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// As in an ancestry.
    pub id: &'a str,
    /// When its data was taken, as a Unix time.
    pub taken: Option<i64>,
}

/// The current history in a cluster's `own` folder whose writes would be lost if the cluster started from `origin` again.
///
/// A person has given up the `discarded` cluster IDs.
#[must_use]
pub fn superseding<'a>(own: &'a Catalog, origin: Origin<'_>, discarded: &[String]) -> Option<&'a History> {
    let follows = |history: &History| {
        history.descends_from(origin.id) || legacy::may_descend_from(history, origin.taken)
    };
    let discarded: Vec<String> = discarded.iter().flat_map(|text| cluster_ids(text)).collect();
    let mut others = own
        .current()
        .into_iter()
        .rev()
        .filter(|current| current.id() != origin.id && discarded.iter().all(|id| id != current.id()));
    others.find(|current| own.line(current).iter().any(|it| it.id() == origin.id || follows(it)))
}

/// The histories whose ends are the newest stored states of a cluster ID's data: itself, or those that have followed it.
///
/// A descendant that has not replaced it may be a drill, or a restore without a take-over. It counts too, unless the cluster ID `is_chosen`
/// as the one that matters. A person has given up the `discarded` cluster IDs.
#[must_use]
pub fn heirs<'a>(
    catalog: &'a Catalog,
    cluster: &str,
    is_chosen: bool,
    discarded: &[String],
) -> Vec<&'a History> {
    let discarded: Vec<String> = discarded.iter().flat_map(|text| cluster_ids(text)).collect();
    let counts_descendants = !is_chosen || catalog.history(cluster).is_none_or(|it| !catalog.is_current(it));
    let continues = |it: &&History| it.id() == cluster || (counts_descendants && it.descends_from(cluster));
    let has_data = |it: &&History| !it.is_empty() && discarded.iter().all(|id| id != it.id());
    let mut lines =
        Vec::from_iter(catalog.histories.iter().filter(has_data).map(|it| (it, catalog.line(it))));
    lines.retain(|(_, line)| line.iter().any(continues));
    let has = |line: &[&History], history: &History| line.iter().any(|it| it.folder == history.folder);
    let newest =
        lines.iter().filter(|(old, own)| lines.iter().all(|(new, line)| !has(line, old) || has(own, new)));
    newest.map(|(history, _)| *history).collect()
}

fn check(catalog: &Catalog) -> Result<(), Refusal> {
    let mut homes: Vec<&str> = catalog.histories.iter().filter_map(History::home).collect();
    homes.sort_unstable();
    homes.dedup();
    if homes.len() > 1 {
        let candidates = homes.into_iter().take(MAX_NAMED).map(str::to_owned).collect();
        return Err(Refusal::Ambiguous {
            problem: "it has the backups of several clusters".to_owned(),
            candidates,
        });
    }
    match &catalog.unreadable {
        Some((key, problem)) if catalog.histories.len() > 1 => {
            Err(Refusal::UnreadableRecord { key: key.clone(), problem: problem.clone() })
        }
        Some(_) | None => Ok(()),
    }
}

fn ambiguous<'a>(
    catalog: &Catalog,
    problem: &str,
    histories: impl IntoIterator<Item = &'a History>,
) -> Refusal {
    let describe = |history: &History| {
        let state = if catalog.is_current(history) { "" } else { " [replaced]" };
        format!("{}{state}", history.describe())
    };
    let mut candidates: Vec<String> = histories.into_iter().map(describe).collect();
    candidates.drain(..candidates.len().saturating_sub(MAX_NAMED));
    Refusal::Ambiguous { problem: problem.to_owned(), candidates }
}

fn why_current(catalog: &Catalog, history: &History) -> String {
    let replaced = catalog.histories.iter().rev().find_map(|old| Some((old.id(), history.replaces(old)?)));
    match replaced {
        None => "it is the only cluster ID in the folder".to_owned(),
        Some((id, Basis::Inferred)) => format!("its files follow those of {id}, and nothing follows it"),
        Some((id, Basis::Restored | Basis::TakenOver | Basis::Retired)) => {
            format!("it has replaced {id}, and nothing has replaced it")
        }
    }
}
