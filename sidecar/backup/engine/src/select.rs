//! Carries out a restore plan: tries its sources in order, and fails unless one reaches the target or the user accepts less.

mod command;
mod users;

use outrigger_backup::StoreError;
use outrigger_backup::archive::{Chain, Located, Point, Sightings, Target};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::history::{Backup, History};
use outrigger_backup::name::{cluster_folder, split_cluster_folder};
use outrigger_backup::plan::{End, Input, Plan, Refusal, Source, Step, check_not_replaced, plan};
use outrigger_backup::record::Position;
use outrigger_text::error_chain;

use self::users::Provenance;
use super::error::RestoreError;
use super::files::{Files, is_unusable, unusable};
use super::options::RestorePoint;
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
pub(super) struct Reached {
    pub(super) state: State,
    shortfall: Option<Shortfall>,
}

impl Reached {
    pub(super) fn certain_shortfall(&self) -> Option<&str> {
        match &self.shortfall {
            Some(Shortfall::Certain(why)) => Some(why),
            Some(Shortfall::Possible(_)) | None => None,
        }
    }
}

enum Shortfall {
    /// The state is not the target, or the store shows that it may not be. The restore fails unless the user accepts less.
    Certain(String),
    /// The state is the best that the files have, but commits may be missing from those. The restore warns.
    Possible(String),
}

/// The source that has got furthest so far.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    source: Source<'a>,
    reached_index: u64,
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
        let (folder, mut file) = match state {
            State::Backup(backup) => (cluster_folder(&backup.restored.key).to_owned(), *backup),
            State::Replayed(replayed, folder) => {
                let partial = if is_partial { " (the last reachable point)" } else { "" };
                let key =
                    format!("the archive in {folder} up to revision {}{partial}", replayed.point.revision);
                (folder, self.export(*replayed, key)?)
            }
        };
        file.restored.choice = Some(choice);
        let provenance = match split_cluster_folder(&catalog.folder) {
            _ if !self.point.is_end() => Provenance::Point(&folder),
            // Another cluster ID may have replaced it, which this listing does not show.
            Some(_) if folder == catalog.folder => Provenance::End(&folder),
            Some(_) | None => Provenance::Latest,
        };
        self.finish(files, file, provenance).await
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
    if let Some((home, id)) = catalog.folder.rsplit_once('/').filter(|_| wanted.point.requires_current) {
        check_not_replaced(&files.catalog(home).await?, id).map_err(|why| refused(&catalog.folder, &why))?;
    }
    let (Reached { state, shortfall }, mut choice) = reach(files, catalog, wanted).await?;
    files.reporter.note(&choice);
    let (problem, is_partial) = match shortfall {
        None => return Ok(Selected { state, choice, is_partial: false }),
        Some(Shortfall::Possible(problem)) => (problem, false),
        Some(Shortfall::Certain(why)) => {
            (format!("{why}. The last reachable point is {}", state.point()), true)
        }
    };
    if is_partial && !wanted.point.allow_partial {
        return Err(RestoreError::Incomplete(format!(
            "{problem}: to stop there, set --allow-partial (restoreFrom.from.allowPartial)"
        )));
    }
    files.reporter.warn(&problem);
    choice += &format!(", but {problem}");
    Ok(Selected { state, choice, is_partial })
}

/// Gets as near to the wanted point as the files allow. Also returns the plan's reason.
pub(super) async fn reach(
    files: &Files,
    catalog: &mut Catalog,
    wanted: Wanted<'_>,
) -> Result<(Reached, String), RestoreError> {
    let mut relistings = 0;
    loop {
        let attempt = Selector { files, wanted, inspected: None }.follow_plan(catalog).await;
        let is_whole = attempt.as_ref().is_ok_and(|(it, _)| it.certain_shortfall().is_none());
        if is_whole || !files.relist(catalog, &mut relistings).await {
            return attempt;
        }
    }
}

pub(super) fn refused(folder: &str, refusal: &Refusal) -> RestoreError {
    match refusal {
        Refusal::Empty => StoreError::Missing(format!("{folder}/…")).into(),
        Refusal::RolledBack(_) => RestoreError::Incomplete(refusal.to_string()),
        Refusal::Ambiguous { .. } | Refusal::UnreadableRecord { .. } => {
            RestoreError::Usage(format!("{folder:?} is ambiguous, because {refusal}"))
        }
        Refusal::NoBase
        | Refusal::Unarchived(_)
        | Refusal::TooEarly(..)
        | Refusal::Clock(_)
        | Refusal::Replaced(_)
        | Refusal::UnknownCluster(_)
        | Refusal::Unordered { .. } => unusable(folder, refusal),
    }
}

impl Selector<'_> {
    /// Also returns the plan's reason.
    async fn follow_plan(mut self, catalog: &mut Catalog) -> Result<(Reached, String), RestoreError> {
        let RestorePoint { target, cluster_ids, .. } = self.wanted.point;
        loop {
            let refusal = |why: Refusal| refused(&catalog.folder, &why);
            let Plan { history, reason, step } = plan(catalog, target, cluster_ids).map_err(refusal)?;
            let reached = match step {
                Step::Inspect(backup) => {
                    let (key, position) = (backup.file.key.clone(), self.inspect(history, backup).await?);
                    catalog.set_position(&key, position);
                    continue;
                }
                Step::End(end) => {
                    let is_other = |id: &&String| catalog.named(id).is_none_or(|it| it.id() != history.id());
                    if let Some(id) = cluster_ids.first().filter(is_other) {
                        return Err(RestoreError::Usage(format!(
                            "--cluster-ids={id} needs --to-time or --to-revision: for the end of one cluster ID, set --latest to its folder"
                        )));
                    }
                    self.end(history, end).await?
                }
                Step::Replay(replay) => {
                    let mut reached = self.replay(replay.chain, replay.target).await?;
                    if let Some(Shortfall::Certain(why)) = &mut reached.shortfall {
                        *why = replay.explain_miss(history, reached.state.point(), why).map_err(refusal)?;
                    }
                    reached
                }
            };
            for unknown in cluster_ids.iter().filter(|id| catalog.named(id).is_none()) {
                self.files
                    .reporter
                    .warn(&format!("{} has no files of the cluster ID {unknown}", catalog.folder));
            }
            return Ok((reached, reason));
        }
    }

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
        let mut best: Option<Candidate<'_>> = None;
        let mut problem = None;
        let mut held = None;
        for source in end.sources {
            if best.is_some_and(|best| {
                best.source.history.folder != source.history.folder || best.reached_index >= source.index
            }) {
                break;
            }
            // Two states may not fit in memory.
            drop(held.take());
            match self.load(source).await {
                Ok(Reached { state, shortfall }) => {
                    if let Some(Shortfall::Certain(why)) = shortfall {
                        problem.get_or_insert(RestoreError::Incomplete(why));
                    }
                    let reached_index = state.point().index;
                    if best.is_none_or(|best| reached_index > best.reached_index) {
                        best = Some(Candidate { source, reached_index });
                        held = Some(state);
                    }
                }
                Err(error) if is_unusable(&error) => problem = problem.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        let Some(Candidate { source, reached_index }) = best else {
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
        } else if Some(reached_index) < end.index {
            problem.or(Some(end.obstacle))
        } else {
            problem.inspect(|problem| self.files.reporter.warn(problem));
            end.lost_log
        };
        let shortfall =
            shortfall.map(Shortfall::Certain).or_else(|| history.log_lag().map(Shortfall::Possible));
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
        let mut read = Sightings::new();
        let mut doubt = None;
        while let Target::Time(millis) = target {
            match chain.locate(millis, &read) {
                Located::Unread(segment) => {
                    drop(read.insert(segment, sightings(self.files, chain, &segment).await?))
                }
                Located::At { index, doubt: found } => (target, doubt) = (Target::Index(index), found),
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
        let shortfall = replayed.shortfall.take().or(doubt.map(|it| it.to_string())).map(Shortfall::Certain);
        Ok(Reached { state: State::Replayed(replayed, chain.cluster.clone()), shortfall })
    }
}
