//! What a stream sends to its application.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use outrigger_core::app_log::{AppLog, AppSnapshot, Applied, Position};
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_shell::app::feed::{AppFeed, Given};

/// The next messages.
pub(super) struct Outgoing {
    ready: VecDeque<Kind>,
    /// The state that is being sent, and how many pieces were.
    loading: Option<(Arc<AppSnapshot>, usize)>,
}

impl Outgoing {
    pub(super) fn new(welcome: v1::Welcome) -> Self {
        Self { ready: VecDeque::from([Kind::Welcome(welcome)]), loading: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ready.is_empty()
    }

    /// Whether pieces of a state remain to be sent. No other message may come between them.
    pub(super) const fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    pub(super) fn push(&mut self, message: Kind) {
        self.ready.push_back(message);
    }

    pub(super) fn pop(&mut self) -> Option<Kind> {
        self.ready.pop_front()
    }

    /// The commands in the last waiting message.
    pub(super) fn last_commands(&self) -> &[v1::Command] {
        if let Some(Kind::Commands(message)) = self.ready.back() { &message.commands } else { &[] }
    }

    /// Inserts a `TakeDigest` after the command that `choose` picks from the numbers in the last waiting message.
    pub(super) fn insert_digest(&mut self, choose: impl FnOnce(&RangeInclusive<u64>) -> Option<u64>) {
        let Some(Kind::Commands(v1::Commands { commands })) = self.ready.back_mut() else { return };
        let (Some(first), Some(last)) = (commands.first(), commands.last()) else { return };
        let Some(number) = choose(&(first.number..=last.number)) else { return };
        let later = commands.split_off(commands.partition_point(|command| command.number <= number));
        self.push(Kind::TakeDigest(v1::TakeDigest {}));
        if !later.is_empty() {
            self.push(Kind::Commands(v1::Commands { commands: later }));
        }
    }

    /// Looks for more once all is sent. Returns the last command in a state that the application is given from now on: for the commands in it nobody answers.
    pub(super) fn refill(&mut self, feed: &mut AppFeed, log: &AppLog) -> Option<u64> {
        if !self.is_empty() {
            return None;
        }
        if let Some((state, sent)) = &mut self.loading {
            let (piece, is_last) = piece(state, *sent, log);
            *sent += 1;
            if is_last {
                self.loading = None;
            }
            self.push(piece);
            return None;
        }
        match feed.next(log)? {
            Given::Commands(commands) => {
                let commands = commands.into_iter().map(|applied| command(applied, log)).collect();
                self.push(Kind::Commands(v1::Commands { commands }));
                None
            }
            Given::State(state) => {
                let number = state.at.number;
                self.loading = Some((state, 0));
                self.refill(feed, log);
                Some(number)
            }
        }
    }
}

/// A piece of a state, and whether it is the last one; a state without bytes is one empty piece.
fn piece(state: &AppSnapshot, place: usize, log: &AppLog) -> (Kind, bool) {
    let Position { number, term } = state.at;
    let data = state.pieces().get(place).cloned().unwrap_or_default();
    let last = place + 1 >= state.pieces().len();
    (
        Kind::LoadSnapshot(v1::LoadSnapshot {
            number,
            term: term.0,
            data,
            last,
            version: log.versions().at(number),
        }),
        last,
    )
}

fn command(applied: Applied, log: &AppLog) -> v1::Command {
    v1::Command {
        number: applied.at.number,
        term: applied.at.term.0,
        data: applied.command,
        time_millis: applied.stamp.time_millis,
        seed: applied.stamp.seed,
        skipped: applied.skipped,
        version: log.versions().at(applied.at.number),
    }
}
