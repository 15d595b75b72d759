//! Backpressure (ADR 22). A command in the log must be applied, so proposals wait outside it, where they can still be refused.
//!
//! A proposal enters the log once this member's unanswered proposals leave room in a window of the replica's time, and the replica's whole backlog
//! lets it finish before its deadline. Only the local replica counts, so a slow one delays no other pod.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::speed::Speed;

/// The window, in messages to the replica.
const WINDOW_TURNS: f64 = 4.0;
/// Allows for errors in the estimate of the backlog.
const SAFETY: f64 = 1.5;
/// A replica that owes an answer for this long has stalled.
const STALLED_SECONDS: f64 = 1.0;
/// After proposals have had to wait for this long, the estimate describes their load, and hopeless ones are refused at once.
pub const OVERLOAD_AFTER: Duration = Duration::from_secs(1);

/// What a proposal needs. Times are those of one monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The number of its commands, of which any prefix may enter.
    pub commands: usize,
    /// `Duration::MAX` if it has none, and `None` if the caller did not tell.
    pub deadline: Option<Duration>,
}

/// The decision on a new proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// This many commands enter. [`Backlog::ended`] must follow.
    Now(usize),
    /// Pass it to [`Backlog::wait`].
    Later,
    /// It could not finish in time.
    Never,
}

/// The last command at each stage of its way to the replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// In the log.
    pub last: u64,
    /// Given to the replica.
    pub sent: u64,
    /// Applied.
    pub answered: u64,
}

/// The replica's backlog, and the proposals that wait for it. `W` wakes one.
#[derive(Debug)]
pub struct Backlog<W> {
    speed: Speed,
    /// `None` without a replica.
    progress: Option<Progress>,
    silent_since: Option<Duration>,
    /// How long the latest commit took.
    commit: Duration,
    /// The commands that have entered and whose callers wait.
    running: usize,
    /// For each command whose caller has left, the end of the log at that time. It stays in the window until the replica gets there.
    abandoned: VecDeque<u64>,
    waiting: BTreeMap<u64, (Demand, W)>,
    last_id: u64,
    /// The first and the latest time in the current run of proposals that could not enter at once.
    crowded: Option<(Duration, Duration)>,
}

impl<W> Default for Backlog<W> {
    fn default() -> Self {
        Self {
            speed: Speed::default(),
            progress: None,
            silent_since: None,
            commit: Duration::ZERO,
            running: 0,
            abandoned: VecDeque::new(),
            waiting: BTreeMap::new(),
            last_id: 0,
            crowded: None,
        }
    }
}

impl<W> Backlog<W> {
    /// Decides on a new proposal.
    pub fn enter(&mut self, now: Duration, demand: Demand) -> Entry {
        // An idle replica takes any command, which also corrects an outdated estimate.
        let count = self.allowed(now, demand).max(usize::from(self.commands() == 0));
        if count > 0 {
            self.running += count;
            return Entry::Now(count);
        }
        let run = self.crowded.filter(|(_, latest)| now < *latest + OVERLOAD_AFTER);
        let since = run.map_or(now, |(since, _)| since);
        self.crowded = Some((since, now));
        let needed = (self.commands() + self.waiting.len()) as f64 * self.speed.optimistic_cost();
        let may_finish =
            demand.deadline.is_some_and(|deadline| needed < deadline.saturating_sub(now).as_secs_f64());
        if may_finish || now < since + OVERLOAD_AFTER { Entry::Later } else { Entry::Never }
    }

    /// Queues a proposal, and returns the ID for [`Self::withdraw`].
    pub fn wait(&mut self, demand: Demand, waker: W) -> u64 {
        self.last_id += 1;
        self.waiting.insert(self.last_id, (demand, waker));
        self.last_id
    }

    /// Removes a proposal, unless it has been released.
    pub fn withdraw(&mut self, id: u64) {
        self.waiting.remove(&id);
    }

    /// Whether a proposal is queued.
    #[must_use]
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Lets in the oldest proposals that can finish in time, and passes each to `wake` with its number of commands. Call it after each change.
    pub fn release(&mut self, now: Duration, mut wake: impl FnMut(W, usize)) {
        let mut from = 0;
        while !self.waiting.is_empty() && self.room(now) > 0 {
            let allowed =
                self.waiting.range(from..).map(|(id, (demand, _))| (*id, self.allowed(now, *demand)));
            let probe = self.waiting.keys().next_back().filter(|_| self.commands() == 0).map(|id| (*id, 1));
            let Some((id, count)) = allowed.chain(probe).find(|(_, count)| *count > 0) else { return };
            let Some((_, waker)) = self.waiting.remove(&id) else { return };
            self.running += count;
            wake(waker, count);
            from = id;
        }
    }

    /// The caller of `count` commands no longer waits. `is_abandoned` says that the replica may still have to apply them.
    pub fn ended(&mut self, count: usize, is_abandoned: bool) {
        self.running -= count;
        if let Some(progress) = self.progress.filter(|it| is_abandoned && it.answered < it.last) {
            self.abandoned.extend(std::iter::repeat_n(progress.last, count));
        }
    }

    /// Records how long a proposal took to commit.
    pub const fn committed(&mut self, took: Duration) {
        self.commit = took;
    }

    /// Records where the replica is, after `answers` further answers.
    ///
    /// Answers to retries must not be counted. They take no time, so the next burst would be admitted whole.
    pub fn progressed(&mut self, now: Duration, progress: Progress, answers: usize) {
        let has_answered =
            answers > 0 || self.progress.is_some_and(|before| before.answered < progress.answered);
        if let Some(since) = self.silent_since.take_if(|_| has_answered)
            && answers > 0
        {
            self.speed.measured(answers, now.saturating_sub(since).as_secs_f64());
        }
        self.silent_since = (progress.sent > progress.answered).then(|| self.silent_since.unwrap_or(now));
        self.abandoned.drain(..self.abandoned.partition_point(|last| *last <= progress.answered));
        self.progress = Some(progress);
    }

    /// Without a replica everything enters, to be refused for that reason.
    pub fn disconnected(&mut self) {
        (self.speed, self.progress, self.silent_since) = (Speed::default(), None, None);
        self.abandoned.clear();
    }

    /// The most commands for one message. Older libraries answer at its end, so a long one would hide the replica's progress.
    #[must_use]
    pub fn message_commands(&self, now: Duration) -> usize {
        // A silent replica may be waiting for more commands.
        if self.silence(now) >= STALLED_SECONDS {
            return usize::MAX;
        }
        (self.speed.turn() / self.speed.cost()).ceil() as usize
    }

    /// Why proposals wait, with the remedy.
    #[must_use]
    pub fn explain(&self, now: Duration) -> String {
        let behind = self.behind();
        if behind == 0 && self.running > 0 {
            return format!(
                "{} earlier proposals are not committed yet: the timeout is too short, or the cluster has no quorum",
                self.running
            );
        }
        if self.silence(now) >= STALLED_SECONDS {
            return format!(
                "this pod's replica has a backlog of {behind}, and has answered none for {:.0} s",
                self.silence(now)
            );
        }
        format!(
            "this pod's replica is overloaded: a command takes {:.1} ms, with {behind} in the log and {} waiting; propose less, or raise the timeout",
            self.speed.cost() * 1000.0,
            self.waiting.len()
        )
    }

    fn behind(&self) -> usize {
        self.progress.map_or(0, |it| it.last.saturating_sub(it.answered) as usize)
    }

    /// The commands ahead of a new one. Some running ones are not in the log yet.
    fn commands(&self) -> usize {
        self.behind().max(self.running)
    }

    fn silence(&self, now: Duration) -> f64 {
        self.silent_since.map_or(0.0, |since| now.saturating_sub(since).as_secs_f64())
    }

    /// The commands that the window has room for.
    fn room(&self, now: Duration) -> usize {
        if self.progress.is_none() {
            return usize::MAX;
        }
        // The commands on their way through Raft must keep the replica busy too.
        let window = WINDOW_TURNS * self.speed.turn() + self.commit.as_secs_f64();
        let size = if self.silence(now) > window { 1 } else { (window / self.speed.cost()).ceil() as usize };
        size.saturating_sub(self.running + self.abandoned.len())
    }

    fn allowed(&self, now: Duration, demand: Demand) -> usize {
        let count = demand.commands.min(self.room(now));
        let Some(deadline) = demand.deadline.filter(|_| self.progress.is_some()) else { return count };
        let seconds = deadline.saturating_sub(now + self.commit).as_secs_f64() / SAFETY;
        if seconds < self.silence(now) {
            return 0;
        }
        count.min(((seconds / self.speed.cost()) as usize).saturating_sub(self.commands()))
    }
}

#[cfg(test)]
mod tests;
