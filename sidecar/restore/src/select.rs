//! Carries out a restore plan: tries its sources in order, and fails unless one reaches the target or the user accepts less.

mod command;

use outrigger_backup::StoreError;
use outrigger_backup::archive::{Chain, Located, Point, Sightings, Target};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::history::{Backup, History};
use outrigger_backup::plan::{End, Input, Plan, Refusal, Source, Step, plan};
use outrigger_backup::record::Position;
use outrigger_text::error_chain;

use super::error::RestoreError;
use super::files::{Files, is_unusable, unusable};
use super::replay::{Replayed, sightings};
use super::restore::{Downloaded, Restored, Wanted};

/// The data that a plan leads to.
pub(super) struct Selected {
    pub(super) state: State,
    /// The plan's reason.
    pub(super) choice: String,
    /// Whether it ends before the target.
    pub(super) is_partial: bool,
}

pub(super) enum State {
    Backup(Box<Downloaded>),
    /// With the folder of its cluster ID.
    Replayed(Box<Replayed>, String),
}

impl State {
    pub(super) fn point(&self) -> Point {
        match self {
            Self::Backup(backup) => backup.restored.point(),
            Self::Replayed(replayed, _) => replayed.point,
        }
    }
}

/// A state, and why it is not the target, if it is not.
struct Reached {
    state: State,
    shortfall: Option<String>,
}

struct Selector<'a> {
    files: &'a Files,
    wanted: Wanted<'a>,
    /// A backup that was downloaded for its position.
    inspected: Option<Downloaded>,
}

impl Wanted<'_> {
    /// The wanted point in a folder, or else its newest state.
    pub(super) async fn latest(self, files: &Files, mut catalog: Catalog) -> Result<Restored, RestoreError> {
        let Selected { state, choice, is_partial } = select(files, &mut catalog, self).await?;
        let file = match state {
            State::Backup(backup) => *backup,
            State::Replayed(replayed, folder) => {
                let partial = if is_partial { " (the last reachable point)" } else { "" };
                let key =
                    format!("the archive in {folder} up to revision {}{partial}", replayed.point.revision);
                self.export(*replayed, key)?
            }
        };
        Ok(Restored { choice: Some(choice), ..self.finish(file)? })
    }
}

/// Restores the wanted point of a folder, or else its newest state. A backup is downloaded next to `wanted.to`.
pub(super) async fn select(
    files: &Files,
    catalog: &mut Catalog,
    wanted: Wanted<'_>,
) -> Result<Selected, RestoreError> {
    if let Some(number) = wanted.point.before_command {
        return command::before(files, catalog, wanted.point.cluster_ids, number).await;
    }
    let mut selector = Selector { files, wanted, inspected: None };
    let (Reached { state, shortfall }, choice) = loop {
        let Plan { history, reason, step } = plan(catalog, wanted.point.target, wanted.point.cluster_ids)
            .map_err(|why| refused(&catalog.folder, &why))?;
        match step {
            Step::Inspect(backup) => {
                let (key, position) = (backup.file.key.clone(), selector.inspect(history, backup).await?);
                catalog.set_position(&key, position);
            }
            Step::End(end) => {
                let named = wanted.point.cluster_ids;
                if !named.is_empty() && named.iter().all(|id| id != history.id()) {
                    files.reporter.warn(
                        "--cluster-ids has no effect without --to-time or --to-revision: for the end of one cluster ID, set --latest to its folder",
                    );
                }
                break (selector.end(history, end).await?, reason);
            }
            Step::Replay(chain, target) => {
                let mut reached = selector.replay(chain, target).await?;
                if let Some(why) = reached.shortfall.take() {
                    let miss = Miss { history, target, reached: reached.state.point(), why };
                    reached.shortfall = Some(miss.explain(catalog, wanted.point.cluster_ids)?);
                }
                break (reached, reason);
            }
        }
    };
    files.reporter.note(&choice);
    let Some(why) = shortfall else { return Ok(Selected { state, choice, is_partial: false }) };
    let problem = format!("{why}. The last reachable point is {}", state.point());
    if !wanted.point.allow_partial {
        return Err(RestoreError::Incomplete(format!(
            "{problem}: to stop there, set --allow-partial (restoreFrom.from.allowPartial)"
        )));
    }
    files.reporter.warn(&problem);
    Ok(Selected { state, choice: format!("{choice}, but {problem}"), is_partial: true })
}

/// A replay that has ended before its target.
struct Miss<'a> {
    history: &'a History,
    target: Target,
    reached: Point,
    why: String,
}

impl Miss<'_> {
    /// Fails if the target may be in a successor that never had the reached state, so that `--allow-partial` cannot undo a rollback.
    fn explain(self, catalog: &Catalog, cluster_ids: &[String]) -> Result<String, RestoreError> {
        let Self { history, target, reached, mut why } = self;
        let has_target = |it: &&Backup| it.position.is_some_and(|at| target == Target::Revision(at.revision));
        if let Some(backup) = history.backups.iter().find(has_target) {
            why = format!("{why}; the backup {} has that revision (--key)", backup.file.key);
        }
        let Some(later) = catalog.current().pop().filter(|later| later.folder != history.folder) else {
            return Ok(why);
        };
        // Revisions jump at a restore, so a mistyped one selects the history that the restore discarded.
        let (earlier, described) = (&history.folder, later.describe());
        let why = format!(
            "{target} selects {earlier}, an earlier cluster ID than {described}. For the earlier one, {why}"
        );
        if catalog.has_rolled_back(history, reached) && cluster_ids.iter().all(|id| id != history.id()) {
            return Err(RestoreError::Incomplete(format!(
                "{why}. The last reachable point is {reached}, which a restore has rolled back: to stop there, set --latest \
                 (restoreFrom.from.latest) to {earlier}, and set --allow-partial (restoreFrom.from.allowPartial)"
            )));
        }
        Ok(why)
    }
}

pub(super) fn refused(folder: &str, refusal: &Refusal) -> RestoreError {
    match refusal {
        Refusal::Empty => StoreError::Missing(format!("{folder}/…")).into(),
        Refusal::Ambiguous { .. } => {
            RestoreError::Usage(format!("{folder:?} is ambiguous, because {refusal}"))
        }
        Refusal::NoBase
        | Refusal::Unarchived(_)
        | Refusal::TooEarly(..)
        | Refusal::Clock(_)
        | Refusal::Unordered { .. } => unusable(folder, refusal),
    }
}

impl Selector<'_> {
    async fn download(&mut self, backup: &Backup) -> Result<Downloaded, RestoreError> {
        if let Some(inspected) = self.inspected.take().filter(|it| it.restored.key == backup.file.key) {
            return Ok(inspected);
        }
        self.files.retrying(async || self.wanted.download(self.files, &backup.file.key).await).await
    }

    async fn inspect(&mut self, history: &History, backup: &Backup) -> Result<Position, RestoreError> {
        let Point { index, revision, .. } = match self.download(backup).await {
            Ok(downloaded) => self.inspected.insert(downloaded).restored.point(),
            // Only its time says whether the archive has all that the backup had.
            Err(error) if is_unusable(&error) => history
                .newest_chain()
                .map(Chain::end)
                .filter(|end| end.millis / 1000 >= backup.taken())
                .ok_or(error)?,
            Err(error) => return Err(error),
        };
        Ok(Position { index, revision })
    }

    async fn end(&mut self, history: &History, end: End<'_>) -> Result<Reached, RestoreError> {
        let (mut best, mut problem): (Option<(Source<'_>, u64)>, _) = (None, None);
        let mut held = None;
        for source in end.sources {
            if best.is_some_and(|(best, index)| {
                best.history.folder != source.history.folder || index >= source.index
            }) {
                break;
            }
            // Two states may not fit in memory.
            drop(held.take());
            match self.load(source).await {
                Ok(Reached { state, shortfall }) => {
                    problem = problem.or(shortfall.map(RestoreError::Incomplete));
                    if best.is_none_or(|(_, index)| state.point().index > index) {
                        (best, held) = (Some((source, state.point().index)), Some(state));
                    }
                }
                Err(error) if is_unusable(&error) => problem = problem.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        let Some((source, index)) = best else {
            return Err(problem.unwrap_or(RestoreError::Incomplete(end.obstacle)));
        };
        let state = match held {
            Some(state) => state,
            None => self.load(source).await?.state,
        };
        let problem = problem.map(|problem| error_chain(&problem));
        let shortfall = if source.history.folder != history.folder {
            let why = problem.unwrap_or(end.obstacle);
            Some(format!(
                "{why}, so only the data that it started with is left, in {}",
                source.history.folder
            ))
        } else if Some(index) < end.index {
            problem.or(Some(end.obstacle))
        } else {
            problem.inspect(|problem| self.files.reporter.warn(problem));
            None
        };
        Ok(Reached { state, shortfall })
    }

    async fn load(&mut self, source: Source<'_>) -> Result<Reached, RestoreError> {
        match source.input {
            Input::Archive(chain) => self.replay(chain, Target::Index(source.index)).await,
            Input::Backup(backup) => {
                let downloaded = self.download(backup).await?;
                Ok(Reached { state: State::Backup(Box::new(downloaded)), shortfall: None })
            }
        }
    }

    async fn replay(&self, chain: &Chain, mut target: Target) -> Result<Reached, RestoreError> {
        let (mut read, mut unseen) = (Sightings::new(), None);
        while let Target::Time(millis) = target {
            match chain.locate(millis, &read) {
                Located::Unread(segment) => {
                    drop(read.insert(segment, sightings(self.files, chain, &segment).await?))
                }
                Located::At { index, shortfall } => (target, unseen) = (Target::Index(index), shortfall),
                Located::Contradictory => return Err(refused(&chain.cluster, &Refusal::Clock(target))),
                Located::TooEarly => {
                    let first = chain.bases.first().map(|first| first.point).unwrap_or_default();
                    return Err(refused(&chain.cluster, &Refusal::TooEarly(target, first)));
                }
            }
        }
        let mut replayed = Box::new(Replayed::to(self.files, chain, target).await?);
        let (before, after) = (replayed.previous_revision, replayed.point.revision);
        if matches!(target, Target::Revision(revision) if revision < after) {
            return Err(RestoreError::Incomplete(format!(
                "{target} is inside one log entry, such as the expiry of several leases: choose revision {before} or {after}"
            )));
        }
        let shortfall = replayed.shortfall.take().or(unseen);
        Ok(Reached { state: State::Replayed(replayed, chain.cluster.clone()), shortfall })
    }
}
