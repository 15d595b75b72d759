//! Runs loads against a simulated replica, in steps of a millisecond.

use super::*;

/// Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Case {
    per_command: u64,
    per_message: u64,
    commit: u64,
    timeout: u64,
    tells_deadline: bool,
    /// The replica stands still for 3 s from this time.
    pause_at: u64,
}

const CASE: Case = Case {
    per_command: 10,
    per_message: 0,
    commit: 2,
    timeout: 2000,
    tells_deadline: true,
    pause_at: 1 << 40,
};

#[derive(Debug, Default)]
struct Outcomes {
    succeeded: u64,
    refused: u64,
    unknown: u64,
    most_behind: u64,
}

#[derive(Default)]
struct World {
    /// A proposal is its caller's deadline.
    backlog: Backlog<u64>,
    progress: Progress,
    committing: VecDeque<u64>,
    /// `None` once the caller has left.
    callers: VecDeque<Option<u64>>,
    messages: VecDeque<u64>,
    worked: u64,
    outcomes: Outcomes,
}

impl World {
    fn apply(&mut self, case: Case, millis: u64) {
        while self.committing.front().is_some_and(|at| *at <= millis) {
            self.committing.pop_front();
            self.progress.last += 1;
            self.backlog.committed(Duration::from_millis(case.commit));
        }
        let mut answers = 0;
        if let Some(&count) = self.messages.front() {
            self.worked += u64::from(!(case.pause_at..case.pause_at + 3000).contains(&millis));
            if self.worked >= case.per_message + count * case.per_command {
                self.messages.pop_front();
                (self.worked, answers) = (0, count as usize);
                self.progress.answered += count;
            }
        }
        let waiting = self.callers.drain(..answers).flatten().count();
        self.outcomes.succeeded += waiting as u64;
        self.backlog.ended(waiting, false);
        let (most, Progress { last, sent, answered }) =
            (self.backlog.message_commands(Duration::from_millis(millis)).min(1024) as u64, self.progress);
        if last > sent && (most == 1024 || self.messages.len() < 2) {
            self.messages.push_back(most.min(last - sent));
            self.progress.sent += most.min(last - sent);
        }
        self.outcomes.most_behind = self.outcomes.most_behind.max(last - answered);
        self.backlog.progressed(Duration::from_millis(millis), self.progress, answers);
    }

    fn propose(&mut self, case: Case, millis: u64, count: u64) {
        let (now, reserve) = (Duration::from_millis(millis), case.timeout / 10);
        let left = self.callers.iter_mut().filter_map(|it| it.take_if(|until| *until <= millis)).count();
        self.outcomes.unknown += left as u64;
        self.backlog.ended(left, true);
        while let Some((&id, _)) =
            self.backlog.waiting.first_key_value().filter(|(_, it)| it.1 <= millis + reserve)
        {
            self.backlog.withdraw(id);
            self.outcomes.refused += 1;
        }
        let mut entered = Vec::new();
        self.backlog.release(now, |until, _| entered.push(until));
        let until = millis + case.timeout;
        let demand = Demand {
            commands: 1,
            deadline: case.tells_deadline.then(|| Duration::from_millis(until - reserve)),
        };
        for _ in 0..count {
            match self.backlog.enter(now, demand) {
                Entry::Now(_) => entered.push(until),
                Entry::Later => drop(self.backlog.wait(demand, until)),
                Entry::Never => self.outcomes.refused += 1,
            }
        }
        self.committing.extend(entered.iter().map(|_| millis + case.commit));
        self.callers.extend(entered.into_iter().map(Some));
    }
}

/// Offers `arrivals` in each millisecond of 10 s, and waits for the outcomes.
fn run(case: Case, mut arrivals: impl FnMut(u64) -> u64) -> Outcomes {
    let mut world = World::default();
    for millis in 0..=10_000 + case.timeout {
        world.apply(case, millis);
        world.propose(case, millis, if millis < 10_000 { arrivals(millis) } else { 0 });
    }
    assert_eq!((world.backlog.running, world.backlog.waiting.len()), (0, 0));
    world.outcomes
}

#[test]
fn random_overloads_keep_the_replica_busy_with_commands_that_finish_in_time() {
    let mut seed = 82_u64;
    let mut below = |bound: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % bound
    };
    for _ in 0..30 {
        let case =
            Case { per_command: 10 + below(15), commit: 1 + below(100), timeout: 2000 + below(8000), ..CASE };
        let factor = 2 + below(9);
        let outcomes = run(case, |_| u64::from(below(case.per_command) < factor));
        assert!(outcomes.succeeded * case.per_command > 9000, "{case:?} {outcomes:?}");
        assert!(
            outcomes.unknown == 0 && outcomes.most_behind * case.per_command < 1500,
            "{case:?} {outcomes:?}"
        );
    }
}

#[test]
fn a_burst_that_fits_its_timeout_succeeds_even_across_a_pause() {
    for (pause_at, count) in [(CASE.pause_at, 850), (1500, 550)] {
        let outcomes =
            run(Case { timeout: 10_000, pause_at, ..CASE }, |millis| u64::from(millis == 0) * count);
        assert_eq!(outcomes.succeeded, count, "{outcomes:?}");
    }
}

#[test]
fn a_pause_beyond_the_timeout_leaves_only_one_window_unknown() {
    let outcomes = run(Case { pause_at: 3000, ..CASE }, |_| 1);
    assert!(outcomes.unknown <= 25 && outcomes.succeeded > 700, "{outcomes:?}");
}

#[test]
fn a_slow_sync_for_each_message_or_a_slow_commit_is_no_overload() {
    for case in
        [Case { per_command: 0, per_message: 100, ..CASE }, Case { per_command: 2, commit: 700, ..CASE }]
    {
        let outcomes = run(Case { timeout: 10_000, ..case }, |millis| u64::from(millis % 4 == 0));
        assert_eq!(outcomes.succeeded, 2500, "{case:?} {outcomes:?}");
    }
}

#[test]
fn callers_that_leave_early_without_a_deadline_build_no_backlog() {
    let outcomes = run(Case { timeout: 50, tells_deadline: false, ..CASE }, |_| 1);
    assert!(outcomes.most_behind <= 45, "{outcomes:?}");
}

#[test]
fn the_commands_of_other_pods_delay_only_the_proposals_that_they_would_make_late() {
    let (mut backlog, now) = (Backlog::<()>::default(), Duration::ZERO);
    backlog.progressed(now, Progress { last: 600, sent: 10, answered: 0 }, 0);
    let within = |seconds| Demand { commands: 32, deadline: Some(Duration::from_secs(seconds)) };
    assert_eq!(
        [2, 10, 10].map(|it| backlog.enter(now, within(it))),
        [Entry::Later, Entry::Now(32), Entry::Now(8)]
    );
}
