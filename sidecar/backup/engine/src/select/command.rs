//! Restores the state just before one of the application's commands. File names have no command numbers, so a first replay finds its entry.

use outrigger_backup::archive::{Base, Chain, Point, Target};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::plan::{Refusal, of_command};
use outrigger_shell::archive::Change;

use super::{Selected, State, refused};
use crate::error::RestoreError;
use crate::files::{Files, is_unusable};
use crate::replay::Replayed;

/// Where a command is.
struct Place {
    index: u64,
    /// The commands before it in the same entry.
    earlier: u64,
}

pub(super) async fn before(
    files: &Files,
    catalog: &Catalog,
    cluster_ids: &[String],
    number: u64,
) -> Result<Selected, RestoreError> {
    let history = of_command(catalog, cluster_ids).map_err(|why| refused(&catalog.folder, &why))?;
    let mut problem = refused(&catalog.folder, &Refusal::Unarchived(history.folder.clone()));
    for chain in history.chains.iter().rev() {
        let mut end = chain.end().index;
        for base in chain.bases.iter().rev() {
            match Replayed::start(files, base).await {
                Ok(started) if started.replay.next_command() <= number => {
                    let place = find(files, chain, started, end, number).await?;
                    let replayed = replay(files, chain, base, place, number).await?;
                    let choice =
                        format!("chose {}, up to just before its command {number}", history.describe());
                    files.reporter.note(&choice);
                    return Ok(Selected {
                        state: State::Replayed(Box::new(replayed), chain.cluster.clone()),
                        choice,
                        is_partial: false,
                    });
                }
                Ok(started) => {
                    end = base.point.index;
                    problem = RestoreError::Incomplete(format!(
                        "command {number} is before the recovery window of {}, which starts with command {}: choose a later one, or an older backup",
                        history.folder,
                        started.replay.next_command()
                    ));
                }
                Err(error) if is_unusable(&error) => problem = error,
                Err(error) => return Err(error),
            }
        }
    }
    Err(problem)
}

async fn find(
    files: &Files,
    chain: &Chain,
    started: Replayed,
    end: u64,
    number: u64,
) -> Result<Place, RestoreError> {
    let mut place = None;
    let mut look = |point: Point, change: &Change| {
        if change.numbers.contains(&number) {
            place = Some(Place { index: point.index, earlier: number - change.numbers.start });
        }
        Ok(())
    };
    let ended = started.advance(files, chain, Target::Index(end), Some(&mut look)).await?;
    place.ok_or_else(|| not_reached(&ended, number))
}

async fn replay(
    files: &Files,
    chain: &Chain,
    base: &Base,
    place: Place,
    number: u64,
) -> Result<Replayed, RestoreError> {
    let mut started = Replayed::start(files, base).await?;
    started.replay.cut(place.index, place.earlier as usize);
    let last = if place.earlier == 0 { place.index - 1 } else { place.index };
    let ended = started.advance(files, chain, Target::Index(last), None).await?;
    if ended.shortfall.is_none() && ended.replay.next_command() == number {
        Ok(ended)
    } else {
        Err(not_reached(&ended, number))
    }
}

fn not_reached(ended: &Replayed, number: u64) -> RestoreError {
    RestoreError::Incomplete(format!(
        "the archive reaches command {}, and not command {number}: {}",
        ended.replay.next_command() - 1,
        ended
            .shortfall
            .as_deref()
            .unwrap_or("find the number with `outrigger backup log`; a commit takes up to 10 s to appear")
    ))
}
