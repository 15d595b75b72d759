//! Applications that save their states, when the shipped code asks them to, and load those of others.

use std::time::Duration;

use bytes::Bytes;
use outrigger_core::app_log::{AppLog, AppSnapshot, Position, SaveProgress};
use outrigger_core::mvcc::{KvOp, SaveApp, SaveBegin, SavePiece, SaveStep};

use super::keys::{self, Keys};
use super::{App, COST_BYTES};
use crate::world::World;

/// Small, so that a state has several.
const PIECE_BYTES: usize = 7;

/// A state that an application saves.
#[derive(Debug)]
pub(super) struct Save {
    save: u64,
    number: u64,
    state: Vec<u8>,
    seen: SaveProgress,
    /// The piece that it has sent last.
    sent: Option<u64>,
}

impl Save {
    fn piece(&self, place: u64) -> Option<SaveStep> {
        let piece = self.state.chunks(PIECE_BYTES).nth(usize::try_from(place).ok()?)?;
        Some(SaveStep::Piece(SavePiece { place, data: Bytes::copy_from_slice(piece) }))
    }

    /// The next step, as the log stands here; `None` once it is done, or another save has taken over.
    ///
    /// With `skips`, it is the step after that, as if a piece had been lost.
    fn next(&mut self, log: &AppLog, skips: bool) -> Option<SaveStep> {
        let progress = log.progress();
        if log.snapshot().is_some_and(|saved| saved.save == self.save || saved.at.number >= self.number) {
            return None;
        }
        if progress.save == self.save {
            self.sent = Some(progress.pieces);
            let place = progress.pieces + u64::from(skips);
            return Some(self.piece(place).unwrap_or(SaveStep::End(place)));
        }
        if let Some(sent) = self.sent.take() {
            // Another one has taken over, which whoever saves learns only from the answer to its next piece.
            return self.piece(sent);
        }
        let Self { number, seen: SaveProgress { save: seen_save, pieces: seen_pieces }, .. } = *self;
        (progress == self.seen).then_some(SaveStep::Begin(SaveBegin { number, seen_save, seen_pieces }))
    }
}

/// What an application has in its state: how many commands, and a number that depends on each of them and on their order.
fn state_of(commands: &[u64]) -> Vec<u8> {
    let mixed = commands
        .iter()
        .fold(0_u64, |mixed, command| mixed.rotate_left(7) ^ command.wrapping_mul(0x9E37_79B9));
    [(commands.len() as u64).to_le_bytes(), mixed.to_le_bytes()].concat()
}

impl World {
    /// Begins to save if it is this application's turn, and does the next step of what it has begun.
    pub(super) fn save_app(&mut self, (pod, app): (u8, &mut App), (turn, log): (u32, &AppLog)) {
        let number = app.position.number;
        let is_due = self.apps.comparisons.may_save(pod)
            && app.saver.is_due(Duration::from_micros(self.now), log, (turn, number));
        if self.now < self.apps.cannot_save_until {
            app.save = None;
            return;
        }
        if number > 0 && self.apps.random.chance(2) {
            self.begin_stale_save(pod, number);
        }
        // Two members may both think that it is their turn.
        if is_due || (number > 0 && self.apps.random.chance(2)) {
            let applied = usize::try_from(number).ok().and_then(|count| self.apps.sequence.get(..count));
            let state = applied.map(state_of).unwrap_or_default();
            let save = self.apps.random.id();
            self.apps.uploads.insert(save, state.clone());
            app.save = Some(Save { save, number, state, seen: log.progress(), sent: None });
        }
        let Some(save) = &mut app.save else { return };
        match save.next(log, self.apps.random.chance(30)) {
            Some(step) => {
                if matches!(step, SaveStep::End(_)) && !log.keys().is_unused() {
                    self.propose_op(pod, Keys::results(save.number));
                }
                let op = KvOp::SaveApp(SaveApp { save: save.save, step: Some(step) });
                self.propose_op(pod, op);
            }
            None => {
                if log.snapshot().is_some_and(|saved| saved.save == save.save) {
                    self.coverage.note("application saved its state");
                }
                app.save = None;
            }
        }
    }

    /// Proposes to take over from a save that is not the one under way.
    fn begin_stale_save(&mut self, pod: u8, number: u64) {
        let (save, seen_save) = (self.apps.random.id(), self.apps.random.id());
        self.apps.stale_saves.insert(save);
        let step = SaveStep::Begin(SaveBegin { number, seen_save, seen_pieces: 0 });
        self.propose_op(pod, KvOp::SaveApp(SaveApp { save, step: Some(step) }));
    }

    /// Checks which commands a member keeps, and which save it has begun.
    pub(super) fn check_app_log(&mut self, log: &AppLog) {
        let (used, limit) = (log.size_bytes(), log.limit_bytes());
        self.check_limit(log);
        // An application that has just loaded the former state needs the commands after it. They go only to free half of the space.
        let dropped = log.before().number;
        if log.snapshot().is_some_and(|saved| dropped >= saved.at.number)
            && used + COST_BYTES + keys::MAX_ADDED_BYTES <= limit / 2
        {
            let what =
                format!("all up to {dropped} are dropped, and the others take {used} of {limit} bytes");
            self.broken("commands since the former saved state are kept", what);
        }
        for (stored, is_whole) in [(log.saving(), false), (log.snapshot(), true)] {
            let Some(stored) = stored else { continue };
            let (bytes, uploaded) = (stored.pieces().concat(), self.apps.uploads.get(&stored.save));
            if uploaded
                .is_some_and(|state| if is_whole { *state != bytes } else { !state.starts_with(&bytes) })
            {
                self.broken(
                    "a save stores what was uploaded",
                    format!("{:016x} has other bytes", stored.save),
                );
            }
        }
        let save = log.progress().save;
        if self.apps.stale_saves.contains(&save) {
            self.broken("only a save that stands still is taken over", format!("{save:016x} has taken over"));
        }
    }

    /// An application loads a state, which must be the one after that command.
    pub(super) fn load_app(&mut self, app: &mut App, saved: &AppSnapshot) {
        let Position { number, .. } = saved.at;
        let applied = usize::try_from(number).ok().and_then(|count| self.apps.sequence.get(..count));
        if applied.map(state_of) != Some(saved.pieces().concat()) {
            self.broken(
                "a saved state is that after its command",
                format!("the one after command {number} is another"),
            );
        }
        self.coverage.note(if app.position.number == 0 {
            "application began with a state"
        } else {
            "application was behind the log"
        });
        app.position = saved.at;
        app.unanswered.push_back((number, 0));
    }
}
