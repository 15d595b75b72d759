//! Finds the history and the chain that have a time or a revision.
//!
//! Revisions can repeat after a restore, and two clusters can run at the same time. So a point belongs to the current cluster ID, or to the
//! one that the user has named, whenever that one may have had it. Only a point from before its start is looked for in its predecessors.

use std::ptr;

use super::{Refusal, ambiguous};
use crate::archive::{Chain, Point, Target};
use crate::catalog::Catalog;
use crate::history::{History, span};

/// The history that a point belongs to.
pub(super) struct Owner<'a> {
    pub(super) history: &'a History,
    /// Why it was chosen.
    pub(super) reason: String,
    /// Its last entry that no restore has rolled back.
    pub(super) last_kept: u64,
}

/// `named` are the histories of `--cluster-ids`. Without any, the search starts at the current ones.
pub(super) fn owner<'a>(
    catalog: &'a Catalog,
    target: Target,
    named: &[&'a History],
) -> Result<Owner<'a>, Refusal> {
    let starts = if named.is_empty() { catalog.current() } else { unreplaced(named) };
    let is_chosen = |history: &History| named.iter().chain(&starts).any(|it| ptr::eq(*it, history));
    let mut owners = if named.is_empty() && starts.len() > 1 && matches!(target, Target::Time(_)) {
        // Nobody has said which cluster ID is current, so any that was running may have been production.
        unreplaced(&Vec::from_iter(catalog.histories.iter().filter(|history| may_have(history, target))))
    } else {
        starts.iter().flat_map(|start| unreplaced(&claimants(catalog, start, target, named))).collect()
    };
    owners.sort_by_key(|history| &history.folder);
    owners.dedup_by_key(|history| &history.folder);
    if let (Target::Time(millis), [owner]) = (target, owners.as_slice())
        && !named.iter().any(|it| ptr::eq(*it, *owner))
    {
        // If a replaced cluster ID has a later commit, both were running, or a clock was wrong.
        let has_later_commit = |old: &&History| {
            let seen = span(old.chains.iter().flat_map(Chain::points).map(|point| point.millis));
            seen.is_some_and(|seen| seen.contains(&millis))
        };
        owners.extend(predecessors(catalog, owner, named).into_iter().filter(has_later_commit));
    }
    if let Target::Revision(revision) = target
        && !owners.iter().any(|owner| is_chosen(owner))
    {
        // Of several earlier cluster IDs, those count that have stored the revision.
        let has_stored =
            |old: &&History| old.extent.revisions.as_ref().is_some_and(|it| it.contains(&revision));
        if owners.iter().any(has_stored) {
            owners.retain(has_stored);
        }
    }
    let history = match owners.as_slice() {
        [only] => *only,
        [] => return Err(too_early(&starts, target)),
        _ => return Err(ambiguous(catalog, &format!("several cluster IDs may have {target}"), owners)),
    };
    if is_chosen(history) {
        let reason = match (catalog.histories.as_slice(), named) {
            ([_], _) => "it is the only cluster ID in the folder".to_owned(),
            (_, []) => format!("it is current, and was running at {target}"),
            _ => format!("it was named, and was running at {target}"),
        };
        return Ok(Owner { history, reason, last_kept: u64::MAX });
    }
    let inherited = starts.iter().flat_map(|start| catalog.parents(start));
    let inherited = inherited.filter(|(parent, _)| ptr::eq(*parent, history)).map(|(_, last)| last);
    let reason = format!("{target} is from before the start of the later cluster IDs");
    Ok(Owner { history, reason, last_kept: inherited.min().unwrap_or(0) })
}

/// The histories that may have had the target, as seen from `start`.
fn claimants<'a>(
    catalog: &'a Catalog,
    start: &'a History,
    target: Target,
    named: &[&'a History],
) -> Vec<&'a History> {
    let mut heir = start;
    if let Target::Revision(revision) = target {
        // The record says which revisions a history has inherited. Their owner is its parent, whatever else has run in between.
        for _ in &catalog.histories {
            let Some(origin) = heir.ancestry().filter(|origin| revision <= origin.revision) else { break };
            match origin.from.first().and_then(|parent| catalog.history(parent)) {
                Some(parent) => heir = parent,
                None if !origin.from.is_empty()
                    && revision >= first_revision(origin.index, origin.revision) =>
                {
                    return Vec::new();
                }
                None => break,
            }
        }
    }
    if may_have(heir, target) {
        return vec![heir];
    }
    predecessors(catalog, start, named).into_iter().filter(|old| may_have(old, target)).collect()
}

/// The earlier histories of the same data. A cluster that was recreated empty has none, unless the user names them.
fn predecessors<'a>(catalog: &'a Catalog, history: &'a History, named: &[&'a History]) -> Vec<&'a History> {
    let line = catalog.line(history);
    let is_predecessor = |old: &&History| {
        let is_replaced = line.iter().any(|it| ptr::eq(*it, *old) || it.descends_from(old.id()));
        let is_named = named.iter().any(|it| ptr::eq(*it, *old));
        !ptr::eq(history, *old) && is_replaced && (is_named || history.may_share_data_with(old))
    };
    catalog.histories.iter().filter(is_predecessor).collect()
}

/// The histories without those that another of them has replaced.
fn unreplaced<'a>(histories: &[&'a History]) -> Vec<&'a History> {
    let is_replaced = |old: &History| histories.iter().any(|new| new.replaces(old).is_some());
    histories.iter().copied().filter(|history| !is_replaced(history)).collect()
}

/// Whether the history had started by then. Its end proves nothing, because its archiver may have stopped before it did.
fn may_have(history: &History, target: Target) -> bool {
    match target {
        Target::Time(millis) => history.started_millis().is_none_or(|started| started <= millis),
        Target::Revision(revision) => {
            let earliest = history.points().min_by_key(|point| point.revision);
            let has_started =
                earliest.is_none_or(|point| revision >= first_revision(point.index, point.revision));
            match history.ancestry() {
                Some(origin) if origin.from.is_empty() => true,
                Some(origin) => has_started && revision >= origin.revision,
                None => has_started,
            }
        }
        Target::Index(_) => true,
    }
}

/// The lowest revision that a cluster can have started with, if it had this one at this log index: each revision takes a log entry.
const fn first_revision(index: u64, revision: i64) -> i64 {
    revision.saturating_sub_unsigned(index)
}

/// The chain that has the target, or else comes nearest to it.
pub(super) fn chain(history: &History, target: Target) -> Result<&Chain, Refusal> {
    if history.bases().next().is_none() {
        return Err(Refusal::Unarchived(history.folder.clone()));
    }
    let wanted = value(target);
    if matches!(target, Target::Time(_)) {
        let has_seen = |chain: &&Chain| {
            span(chain.segments.iter().map(|segment| segment.end.millis))
                .is_some_and(|seen| seen.contains(&wanted))
        };
        let seeing: Vec<&Chain> = history.chains.iter().filter(has_seen).collect();
        let last_start =
            seeing.iter().filter_map(|chain| chain.segments.first()).map(|first| first.after).max();
        if seeing.iter().any(|chain| Some(chain.archived()) < last_start) {
            return Err(Refusal::Clock(target));
        }
        let has_base = |chain: &&&Chain| chain.bases.iter().any(|base| base.point.millis <= wanted);
        if let Some(chain) = seeing.iter().rfind(has_base) {
            return Ok(chain);
        }
    }
    let windows =
        history.chains.iter().flat_map(|chain| chain.windows().into_iter().map(move |it| (chain, it)));
    let started = windows.filter(|(_, (from, _))| coordinate(*from, target) <= wanted);
    // Of equal ones the last wins: after a rollback of the volumes, a revision means the newer chain.
    let nearest =
        started.max_by_key(|(_, (_, to))| coordinate(*to, target).min(wanted)).map(|(chain, _)| chain);
    // A Job's clock may be ahead of the archiver's, so `locate` decides whether a time is too early.
    let first =
        history.chains.iter().find(|chain| !chain.bases.is_empty() && matches!(target, Target::Time(_)));
    nearest.or(first).ok_or_else(|| too_early(&[history], target))
}

fn too_early(histories: &[&History], target: Target) -> Refusal {
    let bases = histories.iter().flat_map(|history| history.bases());
    let first = bases.map(|base| base.point).min_by_key(|at| coordinate(*at, target));
    match (first, histories) {
        (Some(first), _) => Refusal::TooEarly(target, first),
        (None, [only]) => Refusal::Unarchived(only.folder.clone()),
        (None, _) => Refusal::NoBase,
    }
}

const fn value(target: Target) -> i64 {
    match target {
        Target::Time(value) | Target::Revision(value) => value,
        Target::Index(index) => index.cast_signed(),
    }
}

const fn coordinate(point: Point, target: Target) -> i64 {
    match target {
        Target::Time(_) => point.millis,
        Target::Revision(_) => point.revision,
        Target::Index(_) => point.index.cast_signed(),
    }
}
