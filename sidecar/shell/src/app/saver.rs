//! Which member's application saves its state, and when, so that the commands before it can be dropped.
//!
//! Every member with an application decides for itself, from the log that all have. The leader's application comes first. If nothing moves, because it
//! is gone, slow or cannot save, the next member's has its turn.

use std::time::Duration;

use outrigger_core::app_log::{AppLog, SaveProgress};
use outrigger_core::status::{NodeStatus, Role};
use outrigger_core::types::MemberId;

/// How long a save may stand still before the next member has its turn.
const TURN: Duration = Duration::from_secs(10);
/// The same while the log is about to fill and no save has begun: a slow replica must not stop the other pods' callers.
const URGENT_TURN: Duration = Duration::from_millis(250);
/// How soon the leader's application is asked again once a command from the reserve may have shrunk its state.
const RETRY_AFTER_SHRINK: Duration = Duration::from_secs(2);

/// What one member knows of the saves, over the life of one stream of its application.
#[derive(Debug, Default)]
pub struct AppSaver {
    /// The last command of the newest saved state, and how many pieces a save has come to since. One that begins again and comes no further is no
    /// progress: its application cannot save.
    seen: (u64, u64),
    /// Since when there was no progress while a save was due.
    still_since: Option<Duration>,
    /// Whether this member's application was asked since.
    is_asked: bool,
    /// The last command in the state that it was asked for.
    asked_at: u64,
    /// A save is due from this command on, however small the commands are, until one succeeds.
    early_at: Option<u64>,
}

/// This member's turn in saving: 0 for the leader, then the other voters, then the learners. No two members share a turn, and an arbiter has none.
#[must_use]
pub fn turn(status: &NodeStatus) -> u32 {
    if status.role == Role::Leader {
        return 0;
    }
    let conf_state = &status.conf_state;
    let rank = |id| (!conf_state.voters.contains(&id), id);
    let is_arbiter =
        |id: MemberId| status.members.iter().any(|member| member.route.id == id && member.arbiter);
    let others = conf_state
        .voters
        .iter()
        .chain(&conf_state.learners)
        .filter(|id| Some(**id) != status.leader && !is_arbiter(**id));
    let before = others.filter(|id| rank(**id) < rank(status.member)).count();
    u32::try_from(before + 1).unwrap_or(u32::MAX)
}

/// The smallest cost of new commands for which a state is saved: as much as the state itself, so that saving costs no more than the commands
/// did, but between a sixteenth and a quarter of the space.
fn due_bytes(log: &AppLog) -> u64 {
    let limit = log.limit_bytes();
    log.snapshot().map_or(0, |saved| saved.size_bytes()).clamp(limit / 16, limit / 4)
}

impl AppSaver {
    /// A saver whose first save is due once `commands` follow the saved state, so that a developer sees a broken `save` soon. 0 turns that off.
    #[must_use]
    pub fn early(commands: u32, log: &AppLog) -> Self {
        let saved = log.snapshot().map_or(0, |saved| saved.at.number);
        Self {
            seen: (saved, 0),
            early_at: (commands > 0).then(|| saved + u64::from(commands)),
            ..Self::default()
        }
    }

    /// Whether this member's application is to save its state now.
    ///
    /// `now` is of any clock that never goes back, `turn` is 0 for the leader and counts up among the others, and `number` is the last command
    /// that the application was given.
    pub fn is_due(&mut self, now: Duration, log: &AppLog, (turn, number): (u32, u64)) -> bool {
        let saved = log.snapshot().map_or(0, |saved| saved.at.number);
        let seen = (saved, log.progress().pieces);
        if seen.0 != self.seen.0 || seen.1 > self.seen.1 {
            let early_at = self.early_at.filter(|_| seen.0 == self.seen.0);
            *self = Self { seen, early_at, ..Self::default() };
        }
        // After a rise, a save lets the next build drop the old version.
        let has_risen = log.versions().at(number) > log.versions().at(saved);
        let is_enough = has_risen
            || log.bytes_after(saved).saturating_sub(log.bytes_after(number)) >= due_bytes(log)
            || self.early_at.is_some_and(|at| number >= at);
        if number <= saved || log.limit_bytes() == 0 || !is_enough {
            self.still_since = None;
            return false;
        }
        let still = now.saturating_sub(*self.still_since.get_or_insert(now));
        let is_begun = self.is_asked || log.progress() != SaveProgress::default();
        let may_have_shrunk = self.is_asked && number > self.asked_at && log.size_bytes() > log.limit_bytes();
        let is_urgent = !is_begun && log.size_bytes() > log.limit_bytes() / 8 * 7;
        let step = if is_urgent { URGENT_TURN } else { TURN };
        let is_due = still >= step * (turn + u32::from(is_begun))
            || (turn == 0 && may_have_shrunk && still >= RETRY_AFTER_SHRINK);
        if is_due {
            (self.still_since, self.is_asked, self.asked_at) = (Some(now), true, number);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{
        AppCommand, Command, KeySpace, KvOp, SaveApp, SaveBegin, SavePiece, SaveStep, SetAppLimit,
    };
    use outrigger_core::state_machine::StateMachine as _;
    use outrigger_core::types::{Index, MemberId, Term};

    use super::*;

    const LIMIT: u64 = 16 * 1024;

    fn apply(space: &mut KeySpace, op: KvOp) {
        space.apply((Index(1), Term(1)), &Command::new(op).encode_to_bytes());
    }

    fn with_commands(count: usize) -> KeySpace {
        let mut space = KeySpace::default();
        apply(&mut space, KvOp::SetAppLimit(SetAppLimit { bytes: LIMIT }));
        for _ in 0..count {
            // With the 128 bytes that a command costs: a sixteenth of the limit each.
            apply(
                &mut space,
                KvOp::AppCommand(AppCommand { command: vec![7; 896].into(), ..AppCommand::default() }),
            );
        }
        space
    }

    fn save(space: &mut KeySpace, step: SaveStep) {
        apply(space, KvOp::SaveApp(SaveApp { save: 7, step: Some(step) }));
    }

    fn due(saver: &mut AppSaver, seconds: u64, space: &KeySpace, turn: u32, number: u64) -> bool {
        saver.is_due(Duration::from_secs(seconds), space.view().app_log(), (turn, number))
    }

    #[test]
    fn the_leaders_application_saves_at_once_and_the_others_when_nothing_moves() {
        let space = with_commands(1);
        let [mut leader, mut second, mut third] = [(); 3].map(|()| AppSaver::default());
        assert!(!due(&mut leader, 100, &space, 0, 0), "it has none of the commands yet");
        assert!(due(&mut leader, 100, &space, 0, 1));
        assert!(!due(&mut leader, 109, &space, 0, 1), "it was asked");
        assert!(due(&mut leader, 110, &space, 0, 1));
        for (seconds, is_seconds, is_thirds) in [(100, false, false), (110, true, false), (120, false, true)]
        {
            assert_eq!(due(&mut second, seconds, &space, 1, 1), is_seconds, "{seconds}");
            assert_eq!(due(&mut third, seconds, &space, 2, 1), is_thirds, "{seconds}");
        }
    }

    #[test]
    fn a_follower_does_not_wait_for_its_turn_while_the_log_fills() {
        let (space, mut follower) = (with_commands(15), AppSaver::default());
        assert_eq!(
            [100, 101, 102].map(|seconds| due(&mut follower, seconds, &space, 1, 15)),
            [false, true, false]
        );
    }

    #[test]
    fn a_failed_save_is_repeated_soon_after_a_command_from_the_reserve() {
        let mut space = with_commands(16);
        let mut leader = AppSaver::default();
        assert!(due(&mut leader, 100, &space, 0, 15));
        assert!(!due(&mut leader, 102, &space, 0, 16), "this command was within the limit");
        let reserve = outrigger_core::app_log::ReserveUse::All.into();
        apply(&mut space, KvOp::AppCommand(AppCommand { reserve, ..AppCommand::default() }));
        assert!(due(&mut leader, 103, &space, 0, 17));
        assert!(!due(&mut leader, 112, &space, 0, 17), "the state has not changed since");
    }

    #[test]
    fn an_early_save_is_due_once_after_a_few_small_commands() {
        let mut space = with_commands(0);
        let mut early = AppSaver::early(3, space.view().app_log());
        for _ in 0..9 {
            apply(&mut space, KvOp::AppCommand(AppCommand::default()));
        }
        assert!(!due(&mut AppSaver::early(0, space.view().app_log()), 1, &space, 0, 3));
        assert!(!due(&mut early, 1, &space, 0, 2));
        assert!(due(&mut early, 1, &space, 0, 3));
        assert!(due(&mut early, 11, &space, 0, 3), "the first attempt failed");
        save(&mut space, SaveStep::Begin(SaveBegin { number: 3, ..SaveBegin::default() }));
        save(&mut space, SaveStep::End(0));
        assert!(!due(&mut early, 30, &space, 0, 9));
        assert!(
            due(&mut AppSaver::early(3, space.view().app_log()), 30, &space, 0, 6),
            "the application restarted"
        );
    }

    #[test]
    fn learners_have_their_own_turns_after_the_voters() {
        let mut status = NodeStatus { leader: Some(MemberId(5)), ..NodeStatus::default() };
        status.conf_state.voters = [7, 5, 3].map(MemberId).into();
        status.conf_state.learners = [2, 9, 1].map(MemberId).into();
        let turns = [5, 3, 7, 1, 2, 9].map(|id| {
            let role = if id == 5 { Role::Leader } else { Role::Follower };
            turn(&NodeStatus { member: MemberId(id), role, ..status.clone() })
        });
        assert_eq!(turns, [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_save_that_moves_is_left_alone() {
        let mut space = with_commands(2);
        let mut other = AppSaver::default();
        assert!(!due(&mut other, 100, &space, 1, 2));
        save(&mut space, SaveStep::Begin(SaveBegin { number: 2, ..SaveBegin::default() }));
        assert!(!due(&mut other, 110, &space, 1, 2));
        save(&mut space, SaveStep::Piece(SavePiece { place: 0, data: vec![7; 3 * 1024].into() }));
        assert!(!due(&mut other, 129, &space, 1, 2));
        assert!(!due(&mut other, 148, &space, 1, 2));
        assert!(due(&mut other, 149, &space, 1, 2), "it has stood for two turns");
        save(&mut space, SaveStep::End(1));
        assert!(!due(&mut other, 200, &space, 0, 2), "it is done");
    }

    #[test]
    fn an_application_that_never_comes_to_an_end_does_not_keep_the_others_from_saving() {
        let mut space = with_commands(2);
        let mut other = AppSaver::default();
        let mut is_due = false;
        for attempt in 1..4 {
            let seen = space.view().app_log().progress();
            let begin = SaveBegin { number: 2, seen_save: seen.save, seen_pieces: seen.pieces };
            for step in
                [SaveStep::Begin(begin), SaveStep::Piece(SavePiece { place: 0, data: vec![7].into() })]
            {
                apply(&mut space, KvOp::SaveApp(SaveApp { save: attempt, step: Some(step) }));
            }
            is_due = due(&mut other, 100 + 10 * attempt, &space, 1, 2);
        }
        assert!(is_due);
    }

    #[test]
    fn the_next_one_is_due_after_as_many_bytes_as_the_state_has() {
        let mut space = with_commands(4);
        let mut leader = AppSaver::default();
        save(&mut space, SaveStep::Begin(SaveBegin { number: 1, ..SaveBegin::default() }));
        save(&mut space, SaveStep::Piece(SavePiece { place: 0, data: vec![7; 3 * 1024].into() }));
        save(&mut space, SaveStep::End(1));
        assert!(!due(&mut leader, 1, &space, 0, 3));
        assert!(due(&mut leader, 1, &space, 0, 4));
    }
}
