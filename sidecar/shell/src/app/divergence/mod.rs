//! Detects replicas of the application's state machine that differ.
//!
//! Each member keeps digests of its replica's latest results and states, and polls every other voter for theirs. Nothing goes through the Raft log.
//! Nobody polls a learner, so the cost is linear in the number of learners and their replicas have no vote.
//!
//! Only digests at the same command are compared, so restarts, loads and lag cannot cause a false alarm. A difference is kept until this member's
//! replica is rebuilt, or until the peer's is and there is evidence that it now has this member's version.

mod dispute;
mod exchange;
mod history;
mod replay;
mod report;

use std::collections::{BTreeMap, VecDeque};

use outrigger_mutants::mutant;

pub use self::dispute::ClusterView;
use self::dispute::{Dispute, Vote};
use self::exchange::blocks;
pub use self::exchange::{Reminder, Request, Response, Sample};
use self::history::History;
pub use self::history::{Point, Subject, digest};
use self::replay::Replay;
pub use self::report::{Report, Side};

/// How many disputed points are kept. Beyond it the latest is dropped.
const MAX_DISPUTES: usize = 16;

/// The progress of the comparison with one generation of a peer's replica.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    generation: u64,
    /// Whether the peer has responded that it has no replica with any command.
    is_empty: bool,
    is_outvoted: bool,
    /// Up to this command, all results that both members have are equal.
    results: u64,
    /// The last command after which both replicas had the same state digest.
    state: u64,
    /// The end of a block that differs, while its first differing command is searched for.
    search_up_to: Option<u64>,
}

/// One member's part in the comparison, for the life of its process.
#[derive(Debug, Default)]
pub struct Detector {
    cluster: ClusterView,
    history: History,
    /// The history before the replica was last rebuilt, until its replay has passed it.
    former: Option<History>,
    replay: Replay,
    generation: u64,
    last_generation: u64,
    /// The saved states that the replica was given and has not answered.
    loads: VecDeque<u64>,
    /// The last command in the latest state that this replica has saved.
    saved: u64,
    progress: BTreeMap<String, Progress>,
    disputes: BTreeMap<Point, Dispute>,
}

impl Detector {
    /// `seed` is random, so that generations of different processes differ.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { last_generation: seed, ..Self::default() }
    }

    /// Updates the voters and the saved state.
    pub fn set_cluster(&mut self, cluster: ClusterView) {
        if cluster != self.cluster {
            self.progress.retain(|peer, _| cluster.peers.contains(peer));
            self.cluster = cluster;
            self.settle();
        }
    }

    /// The voters that this member polls.
    #[must_use]
    pub const fn cluster(&self) -> &ClusterView {
        &self.cluster
    }

    /// A replica has connected with its state at `position`.
    pub fn connected(&mut self, position: u64) {
        // It may have finished a load whose answer was lost.
        let has_loaded = std::mem::take(&mut self.loads).front().is_some_and(|number| position >= *number);
        if position == 0 || has_loaded {
            self.rebuilt(History::after(position));
            self.disputes.clear();
        } else if position < self.history.end() {
            // A durable replica has lost its latest commands, and keeps what went wrong before them.
            let mut history = self.history.clone();
            history.move_to(position);
            self.rebuilt(history);
            self.disputes.retain(|point, _| point.number <= position);
        } else {
            self.history.move_to(position);
        }
    }

    fn rebuilt(&mut self, history: History) {
        let former = std::mem::replace(&mut self.history, history);
        if former.start() < former.end() {
            self.former = Some(former);
            self.replay.was_suspect = self.disputes.values().any(|dispute| !dispute.is_won(&self.cluster));
        }
        self.last_generation = self.last_generation.wrapping_add(1).max(1);
        self.generation = self.last_generation;
        self.saved = 0;
        self.progress.clear();
    }

    /// The replica is given the saved state after command `number`, which it answers without a result.
    pub fn loading(&mut self, number: u64) {
        if !mutant!(AppLoadCompared) {
            self.loads.push_back(number);
        }
    }

    /// Records an answer. Returns true for the first result of a replay that differs from what this member's replica answered before.
    pub fn answered(&mut self, number: u64, result: &[u8]) -> bool {
        if self.loads.front() == Some(&number) {
            self.loads.pop_front();
            self.rebuilt(History::after(number));
            self.disputes.clear();
            return false;
        }
        let digest = digest(number, result);
        self.history.push(number, digest);
        let Some(former) = &self.former else { return false };
        let differs = former.get(Point { number, subject: Subject::Result }).is_some_and(|was| was != digest);
        if differs {
            self.replay.mismatch = Some(number);
        }
        if differs || number >= former.end() {
            self.former = None;
        }
        differs
    }

    /// Records the replica's digest of its state after command `number`.
    pub fn state_digest(&mut self, number: u64, bytes: &[u8]) {
        // A late digest may be of the state before a load.
        if number >= self.history.start() {
            self.history.push_state(number, digest(number, bytes));
        }
    }

    /// The replica's state after command `number` has been saved.
    pub fn saved(&mut self, number: u64) {
        self.saved = number;
        self.settle();
    }

    fn own(&self, point: Point) -> Option<u64> {
        self.history.get(point).or_else(|| Some(self.disputes.get(&point)?.own))
    }

    fn first_open_dispute(&self, peer: &str) -> Option<Point> {
        self.disputes.iter().find(|(_, dispute)| dispute.open_vote(peer).is_some()).map(|(point, _)| *point)
    }

    /// The next request to a voter.
    pub fn request(&mut self, peer: &str) -> Request {
        let progress = *self.progress.entry(peer.to_owned()).or_default();
        // Nothing after a known difference matters.
        let known = self.first_open_dispute(peer).map(|point| point.number.saturating_sub(1));
        Request {
            after: progress.results.max(self.history.start()),
            last: known.into_iter().chain(progress.search_up_to).fold(self.history.end(), u64::min),
            states_after: progress.state,
            points: self.disputes.keys().copied().collect(),
        }
    }

    /// Responds to the member named `caller`.
    #[must_use]
    pub fn respond(&self, caller: &str, request: &Request) -> Response {
        let after = request.after.max(self.history.start());
        let last = request.last.min(self.history.end());
        let points = request.points.iter().copied().take(MAX_DISPUTES);
        let points = self.history.states_after(request.states_after).chain(points);
        let reminder = |(point, dispute): (&Point, &Dispute)| {
            let caller = Sample { point: *point, digest: dispute.open_vote(caller)?.digest };
            Some(Reminder { caller, digest: dispute.own })
        };
        Response {
            generation: self.generation,
            position: self.history.end(),
            is_outvoted: self.is_outvoted(),
            after,
            last,
            sums: blocks(after, last).filter_map(|(after, last)| self.history.sum(after, last)).collect(),
            samples: points.filter_map(|point| Some(Sample { point, digest: self.own(point)? })).collect(),
            reminders: self.disputes.iter().filter_map(reminder).collect(),
        }
    }

    /// Compares a voter's response with this replica. Returns true if the next request should follow at once.
    pub fn compare(&mut self, peer: &str, request: &Request, response: &Response) -> bool {
        // This replica was rebuilt after the request was made, or the peer is no longer a voter.
        let Some(mut progress) = self.progress.get(peer).copied() else { return true };
        self.take_reminders(peer, response);
        let is_new = progress.generation != response.generation;
        if is_new {
            progress = Progress { generation: response.generation, ..Progress::default() };
        } else {
            let mut difference = self.compare_results(&mut progress, request, response);
            if difference.is_none() && progress.search_up_to.is_none() {
                difference = self.compare_states(&mut progress, request, response);
            }
            if let Some(sample) = difference
                && let Some(own) = self.own(sample.point)
            {
                self.add_dispute(Sample { digest: own, ..sample }, peer, response.vote(sample.digest));
            }
        }
        (progress.is_empty, progress.is_outvoted) = (response.position == 0, response.is_outvoted);
        self.progress.insert(peer.to_owned(), progress);
        self.update_votes(peer, response);
        self.settle();
        is_new || progress.search_up_to.is_some()
    }

    /// Advances to the first block that differs. Returns the peer's digest once that block is a single command.
    fn compare_results(
        &self,
        progress: &mut Progress,
        request: &Request,
        response: &Response,
    ) -> Option<Sample> {
        progress.search_up_to = None;
        let differs = |((after, last), sum): &((u64, u64), &u64)| {
            self.history.sum(*after, *last).is_some_and(|own| own != **sum)
        };
        let Some(((after, last), sum)) =
            blocks(response.after, response.last).zip(&response.sums).find(differs)
        else {
            progress.results = progress.results.max(request.last.min(response.position));
            return None;
        };
        progress.results = after;
        if last - after > 1 {
            progress.search_up_to = Some(last);
            return None;
        }
        Some(Sample { point: Point { number: last, subject: Subject::Result }, digest: *sum })
    }

    /// Returns the peer's first state digest that differs, among the commands whose results have been compared.
    fn compare_states(
        &self,
        progress: &mut Progress,
        request: &Request,
        response: &Response,
    ) -> Option<Sample> {
        for sample in &response.samples {
            if sample.point.subject == Subject::State && sample.point.number <= request.last {
                match self.own(sample.point) {
                    Some(own) if own == sample.digest => {
                        progress.state = progress.state.max(sample.point.number)
                    }
                    Some(_) => return Some(*sample),
                    None => {}
                }
            }
        }
        None
    }

    /// Restores the disputes of a replica whose state is older than this process.
    fn take_reminders(&mut self, peer: &str, response: &Response) {
        for Reminder { caller, digest } in response.reminders.iter().take(MAX_DISPUTES) {
            let is_in_state = self.generation == 0 && caller.point.number <= self.history.end();
            if is_in_state && self.own(caller.point).is_none_or(|own| own == caller.digest) {
                self.add_dispute(*caller, peer, response.vote(*digest));
            }
        }
    }

    fn add_dispute(&mut self, own: Sample, peer: &str, vote: Vote) {
        let new = || Dispute { own: own.digest, votes: BTreeMap::new() };
        self.disputes.entry(own.point).or_insert_with(new).votes.insert(peer.to_owned(), vote);
        if self.disputes.len() > MAX_DISPUTES {
            self.disputes.pop_last();
        }
    }

    fn update_votes(&mut self, peer: &str, response: &Response) {
        for (point, dispute) in &mut self.disputes {
            if let Some(sample) = response.samples.iter().find(|sample| sample.point == *point) {
                dispute.votes.insert(peer.to_owned(), response.vote(sample.digest));
            } else if let Some(vote) = dispute.votes.get_mut(peer) {
                let is_rebuilt = response.generation != 0 && response.generation != vote.generation;
                vote.is_obsolete |= is_rebuilt && response.position >= point.number;
            }
        }
    }

    /// Drops the differing votes of replicas that were rebuilt or removed, if their successors have this replica's version.
    ///
    /// Otherwise the vote stays: the peer has loaded another replica's state, and this replica is the one that is left over.
    fn settle(&mut self) {
        let Self { cluster, disputes, progress, saved, .. } = self;
        disputes.retain(|point, dispute| {
            let is_saved = *saved == cluster.saved_command && *saved >= point.number;
            let prevails = is_saved || dispute.is_won(cluster);
            let own = dispute.own;
            dispute.votes.retain(|peer, vote| {
                let is_gone = vote.is_obsolete || !cluster.peers.contains(peer);
                let has_same_state = progress.get(peer).is_some_and(|peer| peer.state >= point.number);
                vote.digest == own || !(is_gone && (prevails || has_same_state))
            });
            dispute.differing().next().is_some()
        });
    }

    /// Whether this replica disagrees with a majority of the voters.
    #[must_use]
    pub fn is_outvoted(&self) -> bool {
        self.disputes.values().any(|dispute| dispute.is_lost(&self.cluster))
    }

    /// Whether this voter has reported that its replica disagrees with a majority.
    #[must_use]
    pub fn is_peer_outvoted(&self, peer: &str) -> bool {
        self.progress.get(peer).is_some_and(|progress| progress.is_outvoted)
    }

    /// Whether this replica may save its state.
    ///
    /// Without a majority it may, and so may the voters if each has been outvoted at some point. Otherwise the retained commands would fill their
    /// limit, and a wrong result would become an outage.
    #[must_use]
    pub fn may_save(&self) -> bool {
        let ClusterView { is_voter, peers, .. } = &self.cluster;
        !self.is_outvoted() || (*is_voter && peers.iter().all(|peer| self.is_peer_outvoted(peer)))
    }

    /// Whether further comparisons of the results up to command `number` cannot outvote this replica.
    #[must_use]
    pub fn is_checked(&self, number: u64) -> bool {
        let open = || self.progress.iter().filter(|(peer, _)| self.first_open_dispute(peer).is_none());
        let agreeing = open().filter(|(_, progress)| progress.results >= number).count();
        let is_done = |peer: &String| {
            self.first_open_dispute(peer).is_some()
                || self.progress.get(peer).is_some_and(|peer| peer.results >= number || peer.is_empty)
        };
        let is_one_of_two = self.cluster.is_voter && self.cluster.peers.len() == 1;
        is_one_of_two || self.cluster.is_majority_with(agreeing) || self.cluster.peers.iter().all(is_done)
    }

    /// The last command up to which this replica was found equal to that of some voter.
    #[must_use]
    pub fn compared(&self, subject: Subject) -> u64 {
        let of = |progress: &Progress| match subject {
            Subject::Result => progress.results,
            Subject::State => progress.state,
        };
        self.progress.values().map(of).max().unwrap_or(0)
    }

    /// `None` while no difference is known.
    #[must_use]
    pub fn report(&self) -> Option<Report> {
        let first = *self.disputes.keys().next()?;
        let mut peers = BTreeMap::new();
        for (point, dispute) in &self.disputes {
            for (peer, _) in dispute.differing() {
                peers.entry(peer.clone()).or_insert(point.number);
            }
        }
        let side = if self.is_outvoted() {
            Side::Minority
        } else if self.disputes.values().all(|dispute| dispute.is_won(&self.cluster)) {
            Side::Majority
        } else {
            Side::Undecided
        };
        Some(Report { first, peers, side })
    }
}

impl Response {
    const fn vote(&self, digest: u64) -> Vote {
        Vote { digest, generation: self.generation, is_obsolete: false }
    }
}

#[cfg(test)]
mod tests;
