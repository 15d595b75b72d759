//! The history and the chain that have a time or a revision.

use std::ops::RangeInclusive;

use super::{Refusal, ambiguous};
use crate::archive::{Chain, Point, Target};
use crate::catalog::Catalog;
use crate::history::{History, span};

/// The history, and why it was chosen.
pub(super) fn history<'a>(
    catalog: &'a Catalog,
    target: Target,
    clusters: &[String],
) -> Result<(&'a History, String), Refusal> {
    let (scope, wanted) = (scope(catalog, target, clusters), value(target));
    let several =
        |histories: Vec<&History>| ambiguous(&format!("several cluster IDs may have {target}"), histories);
    let started: Vec<(&History, RangeInclusive<i64>)> = scope
        .iter()
        .filter_map(|history| Some((*history, extent(history, target)?)))
        .filter(|(_, extent)| *extent.start() <= wanted)
        .collect();
    let covering = started.iter().filter(|(_, extent)| extent.contains(&wanted)).map(|(history, _)| *history);
    let (chosen, why) = match covering.collect::<Vec<_>>().as_slice() {
        [only] => (*only, format!("no other cluster ID has {target}")),
        [] => match started.iter().max_by_key(|(_, extent)| extent.end()) {
            Some((nearest, _)) => (*nearest, format!("it comes nearest to {target}")),
            None => return Err(too_early(scope.into_iter(), target)),
        },
        more => return Err(several(more.to_vec())),
    };
    if matches!(target, Target::Time(_)) && clusters.iter().all(|id| !chosen.folder.ends_with(id)) {
        // An idle cluster writes nothing, so a history may have any time until its successor starts.
        let had_started = |it: &History| it.started_millis() <= Some(wanted) || chosen.descends_from(it.id());
        let was_replaced = |old: &History| {
            catalog.histories.iter().any(|new| had_started(new) && new.replaces(old).is_some())
        };
        let mut rivals = scope;
        rivals.retain(|it| it.folder != chosen.folder && had_started(it) && !was_replaced(it));
        let has_ended = extent(chosen, target).is_none_or(|extent| *extent.end() < wanted);
        if let [successor] = rivals.as_slice()
            && has_ended
            && was_replaced(chosen)
        {
            return Ok((successor, format!("it was running at {target}")));
        }
        if !rivals.is_empty() {
            rivals.push(chosen);
            return Err(several(rivals));
        }
    }
    Ok((chosen, why))
}

/// The histories in which the target is looked for.
fn scope<'a>(catalog: &'a Catalog, target: Target, clusters: &[String]) -> Vec<&'a History> {
    let is_named = |it: &&History| clusters.is_empty() || clusters.iter().any(|id| it.folder.ends_with(id));
    let named: Vec<&History> = catalog.histories.iter().filter(is_named).collect();
    if named.iter().filter_map(|it| extent(it, target)).any(|extent| *extent.start() <= value(target)) {
        return named;
    }
    let lines: Vec<&History> = named.iter().flat_map(|it| catalog.line(it)).collect();
    let is_earlier =
        |old: &&History| lines.iter().any(|it| it.folder == old.folder || it.descends_from(old.id()));
    catalog.histories.iter().filter(is_earlier).collect()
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
    nearest.or(first).ok_or_else(|| too_early([history].into_iter(), target))
}

fn too_early<'a>(histories: impl Iterator<Item = &'a History>, target: Target) -> Refusal {
    let first =
        histories.flat_map(History::bases).map(|base| base.point).min_by_key(|at| coordinate(*at, target));
    first.map_or(Refusal::NoBase, |first| Refusal::TooEarly(target, first))
}

/// The range that the history's files cover, in the target's unit.
fn extent(history: &History, target: Target) -> Option<RangeInclusive<i64>> {
    let archived = history.chains.iter().flat_map(Chain::points).map(|point| coordinate(point, target));
    span(archived).or_else(|| match target {
        Target::Time(_) => history.extent.millis.clone(),
        Target::Revision(_) => history.extent.revisions.clone().map(|stored| {
            let started_empty = history.ancestry().is_some_and(|ancestry| ancestry.from.is_empty());
            if started_empty { 1..=*stored.end() } else { stored }
        }),
        Target::Index(_) => None,
    })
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
