//! Which commands an application's state machine gets next, and whose results its answers are.
//!
//! There is one feed for each stream of an application. It reads the commands from the log of the published state, so that nothing waits for an
//! application that is slow or gone. If the log has no longer what the application lacks, it gets the saved state first.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use outrigger_core::app_log::{AppLog, AppSnapshot, Applied, Caller, Position};
use outrigger_core::types::ClusterId;
use outrigger_mutants::mutant;

use super::version::{Supported, Unsupported};

/// Commands that an application may have without having answered them, and their bytes.
const MAX_UNANSWERED: usize = 1024;
const MAX_UNANSWERED_BYTES: usize = 4 << 20;
/// Commands that go into one message, in bytes; a larger one goes alone.
const MESSAGE_BYTES: usize = 256 << 10;

/// Why an application is given no commands.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateRefusal {
    /// Its state is of another cluster.
    #[error(
        "the application has the state of cluster {given:016x}, and this is {own:016x} (a restored cluster has a new id): start it with an empty state, \
         at position 0",
        given = .given.0, own = .own.0
    )]
    OtherCluster {
        /// The cluster that the application names.
        given: ClusterId,
        /// This cluster.
        own: ClusterId,
    },
    /// Its state has commands that no member has.
    #[error(
        "the application's state is at command {}, and the cluster's last one is {}: the state is not of this cluster's history; start it with an empty \
         state, at position 0",
        .given.number, .last.number
    )]
    Ahead {
        /// Where the application says that it is.
        given: Position,
        /// The last command here.
        last: Position,
    },
    /// Its state has another command at that place.
    #[error(
        "the application's state has another command {} than this cluster (of term {}): start it with an empty state, at position 0",
        .given.number, .given.term.0
    )]
    OtherHistory {
        /// Where the application says that it is.
        given: Position,
    },
}

/// An answer that is not the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("command {given} was answered where {} was due: answer each command once, in the order in which they come",
    .due.map_or_else(|| "none".to_owned(), |due| due.to_string()))]
pub struct AnswerOutOfOrder {
    /// The number in the answer.
    pub given: u64,
    /// The number that was due; `None` if everything is answered.
    pub due: Option<u64>,
}

#[derive(Debug)]
struct Unanswered {
    at: Position,
    caller: Caller,
    bytes: usize,
    skipped: bool,
}

/// What an application is given next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Given {
    /// A state that takes the place of its own. It answers once it has it, as it does for the last command in it.
    State(Arc<AppSnapshot>),
    /// Commands that follow what it has.
    Commands(Vec<Applied>),
}

/// What a linearizable read of an application's memory waits for, once the member has applied its ReadIndex.
#[derive(Clone, Copy, Debug)]
pub struct ReadBarrier {
    /// The last command that may have been acknowledged before the read began.
    pub number: u64,
}

impl ReadBarrier {
    /// The barrier after all commands of `log`, which has reached the ReadIndex.
    #[must_use]
    pub const fn after(log: &AppLog) -> Self {
        Self { number: log.last().number }
    }

    /// Whether an application that has answered the commands up to `answered` may be read.
    #[must_use]
    pub fn is_passed(self, answered: u64) -> bool {
        answered >= self.number || mutant!(AppReadEarly)
    }
}

/// What one stream of an application was given and has answered.
#[derive(Debug)]
pub struct AppFeed {
    /// The last command that it was given, also as a part of a state; `None` while it has nothing.
    sent: Option<u64>,
    answered: u64,
    unanswered: VecDeque<Unanswered>,
    unanswered_bytes: usize,
    /// Up to this command it gets one at a time.
    suspects: Range<u64>,
    supported: Supported,
    message_commands: usize,
    /// The last command before the newest message.
    before_message: u64,
}

impl AppFeed {
    /// Begins after the last command that is in the application's state.
    ///
    /// `log` has every command that was acknowledged before the application was asked.
    ///
    /// # Errors
    /// [`StateRefusal`], if the log does not continue that state.
    pub fn begin(
        log: &AppLog,
        own: ClusterId,
        (given, position): (ClusterId, Position),
    ) -> Result<Self, StateRefusal> {
        let is_empty = position.number == 0;
        if !is_empty {
            if given != own {
                return Err(StateRefusal::OtherCluster { given, own });
            }
            if position.number > log.last().number {
                return Err(StateRefusal::Ahead { given: position, last: log.last() });
            }
            // Before what is kept, any state is replaced.
            if position.number >= log.before().number && !log.has(position) {
                return Err(StateRefusal::OtherHistory { given: position });
            }
        }
        let sent = (!is_empty).then_some(position.number + u64::from(mutant!(AppResumedLate)));
        Ok(Self {
            sent,
            answered: position.number,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            suspects: 0..0,
            supported: Supported::default(),
            message_commands: MAX_UNANSWERED,
            before_message: 0,
        })
    }

    /// The feed of a replica that declares these versions.
    #[must_use]
    pub fn supporting(self, supported: Supported) -> Self {
        Self { supported, ..self }
    }

    /// The version of the state that the replica continues from.
    ///
    /// # Errors
    /// [`Unsupported`], if it does not support that version or the cluster's. It then gets nothing.
    pub fn version(&self, log: &AppLog) -> Result<u32, Unsupported> {
        let version = log.versions().at(self.next_state(log).map_or(self.sent(), |saved| saved.at.number));
        self.supported.check(version, log.versions().current()).map(|()| version)
    }

    /// The saved state, if the replica has none, or cannot get or no longer supports the commands after its own.
    fn next_state<'a>(&self, log: &'a AppLog) -> Option<&'a Arc<AppSnapshot>> {
        let saved = log.snapshot()?;
        let is_outdated = |sent| sent < saved.at.number && log.versions().at(sent) < self.supported.min;
        self.sent.is_none_or(|sent| sent < log.before().number || is_outdated(sent)).then_some(saved)
    }

    /// Gives these commands singly, each after the answer to the one before it: the application ended over one of them, and nobody knows which.
    pub fn one_by_one(&mut self, suspects: Range<u64>) {
        self.suspects = suspects;
    }

    /// Limits a message to this many commands. Below the maximum, commands also gather in the log while two messages are unanswered:
    /// a replica that syncs for each message would fall behind on many small ones.
    pub fn limit_messages(&mut self, commands: usize) {
        self.message_commands = commands.clamp(1, MAX_UNANSWERED);
    }

    /// What goes into the next message: `None` if all was sent, the next command is held, or the application has to answer first.
    pub fn next(&mut self, log: &AppLog) -> Option<Given> {
        self.version(log).ok()?;
        if let Some(saved) = self.next_state(log) {
            self.sent = Some(saved.at.number);
            self.unanswered.push_back(Unanswered {
                at: saved.at,
                caller: Caller::default(),
                bytes: 0,
                skipped: false,
            });
            return Some(Given::State(Arc::clone(saved)));
        }
        let commands = self.commands(log);
        self.before_message = commands.first()?.at.number - 1;
        Some(Given::Commands(commands))
    }

    fn commands(&mut self, log: &AppLog) -> Vec<Applied> {
        let (mut commands, mut bytes) = (Vec::new(), 0);
        let from = self.sent.unwrap_or(0) + u64::from(self.unanswered.len() > 8 && mutant!(GapFed));
        if (self.message_commands < MAX_UNANSWERED && self.answered < self.before_message)
            || self.unanswered.back().is_some_and(|last| self.suspects.contains(&last.at.number))
        {
            return commands;
        }
        let held = log.hold().map_or(u64::MAX, |hold| hold.number);
        for applied in
            log.after(from).take(self.message_commands).take_while(|applied| applied.at.number < held)
        {
            let applied = Applied { command: applied.delivered(), ..*applied };
            let size = applied.command.len();
            let is_suspect = self.suspects.contains(&applied.at.number);
            let is_full = !self.unanswered.is_empty()
                && (self.unanswered.len() >= MAX_UNANSWERED
                    || self.unanswered_bytes + size > MAX_UNANSWERED_BYTES);
            if is_full || (!commands.is_empty() && (is_suspect || bytes + size > MESSAGE_BYTES)) {
                break;
            }
            bytes += size;
            self.sent = Some(applied.at.number);
            self.unanswered_bytes += size;
            self.unanswered.push_back(Unanswered {
                at: applied.at,
                caller: applied.caller,
                bytes: size,
                skipped: applied.skipped,
            });
            commands.push(applied);
            if is_suspect {
                break;
            }
        }
        commands
    }

    /// Whether this command is the next one to be answered and was skipped, so that its result means nothing.
    #[must_use]
    pub fn is_skipped(&self, number: u64) -> bool {
        self.unanswered.front().is_some_and(|next| next.at.number == number && next.skipped)
    }

    /// Takes an answer, and says where its command stands and who waits for the result.
    ///
    /// # Errors
    /// [`AnswerOutOfOrder`]: from there on nobody knows what the application has applied.
    pub fn answered(&mut self, number: u64) -> Result<(Position, Caller), AnswerOutOfOrder> {
        let due = self.unanswered.front().map(|next| next.at.number);
        let next = self.unanswered.pop_front().filter(|next| next.at.number == number);
        let Unanswered { at, caller, bytes, skipped: _ } =
            next.ok_or(AnswerOutOfOrder { given: number, due })?;
        self.unanswered_bytes -= bytes;
        self.answered = number;
        let wrong = self.unanswered.front().filter(|_| mutant!(AppWrongCaller));
        Ok((at, wrong.map_or(caller, |next| next.caller)))
    }

    /// The last command that it was given; 0 if none.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent.unwrap_or(0)
    }

    /// The last command that is answered, and all before it.
    #[must_use]
    pub const fn position(&self) -> u64 {
        self.answered
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{
        AppCommand, Command, KeySpace, KvOp, SaveApp, SaveBegin, SaveStep, SetAppLimit, SkipApp,
    };
    use outrigger_core::state_machine::StateMachine as _;
    use outrigger_core::types::{Index, MemberId, Term};

    use super::*;

    const OWN: ClusterId = ClusterId(7);

    fn position(number: u64, term: u64) -> Position {
        Position { number, term: Term(term) }
    }

    fn apply(space: &mut KeySpace, term: u64, op: KvOp) {
        space.apply((Index(1), Term(term)), &Command::new(op).encode_to_bytes());
    }

    /// A log with commands of these lengths, the first half in term 1, the others in term 2.
    fn log(lengths: &[usize]) -> AppLog {
        let mut space = KeySpace::default();
        let mut apply = |term, op| apply(&mut space, term, op);
        apply(1, KvOp::SetAppLimit(SetAppLimit { bytes: 1 << 30 }));
        for (call, length) in (1..).zip(lengths) {
            let term = if (call as usize) <= lengths.len() / 2 { 1 } else { 2 };
            apply(
                term,
                KvOp::AppCommand(AppCommand {
                    command: vec![7; *length].into(),
                    member: 5,
                    call,
                    ..AppCommand::default()
                }),
            );
        }
        space.view().app_log().clone()
    }

    fn numbers(given: Option<Given>) -> Vec<u64> {
        match given {
            None => Vec::new(),
            Some(Given::Commands(commands)) => commands.iter().map(|applied| applied.at.number).collect(),
            Some(Given::State(state)) => panic!("{state:?}"),
        }
    }

    #[test]
    fn a_state_is_continued_only_if_it_is_of_this_history() {
        let log = log(&[1; 4]);
        let begin =
            |cluster, number, term| AppFeed::begin(&log, OWN, (ClusterId(cluster), position(number, term)));
        assert_eq!(numbers(begin(0, 0, 0).unwrap().next(&log)), [1, 2, 3, 4]);
        assert_eq!(numbers(begin(7, 2, 1).unwrap().next(&log)), [3, 4]);
        assert!(begin(7, 4, 2).unwrap().next(&log).is_none());
        assert!(matches!(begin(8, 2, 1), Err(StateRefusal::OtherCluster { .. })));
        assert!(matches!(begin(7, 5, 2), Err(StateRefusal::Ahead { .. })));
        assert!(matches!(begin(7, 3, 1), Err(StateRefusal::OtherHistory { .. })));
    }

    #[test]
    fn what_is_not_answered_is_bounded_and_a_large_command_goes_alone() {
        let log = log(&[MESSAGE_BYTES + 1, 10, 10, MAX_UNANSWERED_BYTES, 1]);
        let mut feed = AppFeed::begin(&log, OWN, (ClusterId(0), position(0, 0))).unwrap();
        assert_eq!(numbers(feed.next(&log)), [1]);
        assert_eq!(numbers(feed.next(&log)), [2, 3]);
        assert!(feed.next(&log).is_none(), "the fourth has no room beside those");
        for number in 1..=3 {
            feed.answered(number).unwrap();
        }
        assert_eq!(numbers(feed.next(&log)), [4]);
        assert!(feed.next(&log).is_none());
        let many = self::log(&[1; MAX_UNANSWERED + 1]);
        let mut feed = AppFeed::begin(&many, OWN, (ClusterId(0), position(0, 0))).unwrap();
        assert_eq!(numbers(feed.next(&many)).len(), MAX_UNANSWERED);
        assert!(feed.next(&many).is_none());
        feed.answered(1).unwrap();
        assert_eq!(numbers(feed.next(&many)), [MAX_UNANSWERED as u64 + 1]);
    }

    #[test]
    fn the_commands_over_which_an_application_may_have_ended_come_singly() {
        let log = log(&[1; 6]);
        let mut feed = AppFeed::begin(&log, OWN, (ClusterId(0), position(0, 0))).unwrap();
        feed.one_by_one(3..5);
        assert_eq!(numbers(feed.next(&log)), [1, 2], "those that it had answered come together");
        for number in 3..5 {
            assert_eq!(numbers(feed.next(&log)), [number]);
            assert!(feed.next(&log).is_none());
            for number in feed.position() + 1..=number {
                feed.answered(number).unwrap();
            }
        }
        assert_eq!(numbers(feed.next(&log)), [5, 6]);
    }

    #[test]
    fn a_held_command_is_not_given_and_a_skipped_one_comes_without_its_bytes() {
        let mut space = KeySpace::default();
        apply(&mut space, 1, KvOp::SetAppLimit(SetAppLimit { bytes: 1 << 20 }));
        for command in ["a", "bad", "c"] {
            apply(
                &mut space,
                1,
                KvOp::AppCommand(AppCommand { command: command.into(), ..AppCommand::default() }),
            );
        }
        let mut after = |command: Command| {
            space.apply_command(&command).result.unwrap();
            space.view().app_log().clone()
        };
        let held = after(SkipApp::hold(7, 2));
        let mut feed = AppFeed::begin(&held, OWN, (ClusterId(0), position(0, 0))).unwrap();
        assert_eq!(numbers(feed.next(&held)), [1]);
        assert!(feed.next(&held).is_none());
        let Some(Given::Commands(given)) = feed.next(&after(SkipApp::skip(7, 0))) else { panic!("{feed:?}") };
        let given: Vec<_> = given.iter().map(|applied| (&applied.command[..], applied.skipped)).collect();
        assert_eq!(given, [(&b""[..], true), (&b"c"[..], false)]);
        for number in 1..=3 {
            assert_eq!(feed.is_skipped(number), number == 2);
            feed.answered(number).unwrap();
        }
    }

    #[test]
    fn answers_come_in_order_and_find_their_callers() {
        let log = log(&[1; 2]);
        let mut feed = AppFeed::begin(&log, OWN, (ClusterId(0), position(0, 0))).unwrap();
        assert_eq!(feed.answered(1), Err(AnswerOutOfOrder { given: 1, due: None }));
        feed.next(&log);
        let caller = Caller { member: MemberId(5), call: 1 };
        assert_eq!(feed.answered(1), Ok((position(1, 1), caller)));
        assert_eq!(feed.position(), 1);
        assert_eq!(feed.answered(3), Err(AnswerOutOfOrder { given: 3, due: Some(2) }));
    }

    #[test]
    fn what_the_log_has_no_more_comes_with_a_state() {
        let mut space = KeySpace::default();
        apply(&mut space, 1, KvOp::SetAppLimit(SetAppLimit { bytes: 1 << 20 }));
        let command = |space: &mut KeySpace| {
            apply(
                space,
                1,
                KvOp::AppCommand(AppCommand { command: vec![7].into(), ..AppCommand::default() }),
            );
            space.view().app_log().clone()
        };
        for _ in 0..3 {
            command(&mut space);
        }
        let first = space.view().app_log().clone();
        let begin = |log: &AppLog, number| {
            AppFeed::begin(log, OWN, (ClusterId(if number == 0 { 0 } else { OWN.0 }), position(number, 1)))
                .unwrap()
        };
        let (mut quick, slow) = (begin(&first, 0), begin(&first, 0));
        assert_eq!((numbers(quick.next(&first)), quick.sent()), (vec![1, 2, 3], 3));
        for number in [2, 3] {
            for step in [SaveStep::Begin(SaveBegin { number, ..SaveBegin::default() }), SaveStep::End(0)] {
                apply(&mut space, 1, KvOp::SaveApp(SaveApp { save: number, step: Some(step) }));
            }
        }
        let log = command(&mut space);
        assert_eq!((log.before().number, numbers(quick.next(&log))), (2, vec![4]));
        assert_eq!(numbers(begin(&log, 2).next(&log)), [3, 4], "the log still has what follows");
        for mut feed in [slow, begin(&log, 1), begin(&log, 0)] {
            let Some(Given::State(state)) = feed.next(&log) else { panic!("{feed:?}") };
            assert_eq!((state.at.number, numbers(feed.next(&log))), (3, vec![4]));
            let before = feed.position();
            assert_eq!(feed.answered(3).map(|(at, _)| at), Ok(position(3, 1)), "from {before} on");
            assert_eq!(feed.position(), 3);
        }
    }
}
