use bytes::Bytes;

use crate::app_log::{COMMAND_BYTES, Position};
use crate::mvcc::{
    AppBatch, AppCommand, Command, KeySpace, KvOp, KvRefusal, OpAnswer, SaveApp, SaveBegin, SavePiece,
    SaveStep, SetAppLimit, SkipApp,
};
use crate::state_machine::StateMachine;
use crate::types::{Index, Term};

fn propose(space: &mut KeySpace, term: u64, command: Vec<u8>) -> Result<Position, KvRefusal> {
    let op = KvOp::AppCommand(AppCommand {
        command: command.into(),
        member: 5,
        call: term,
        ..AppCommand::default()
    });
    let answer = space.apply((Index(9), Term(term)), &Command::new(op).encode_to_bytes()).result?;
    let OpAnswer::Accepted(at) = answer else { panic!("{answer:?}") };
    Ok(at)
}

fn save(space: &mut KeySpace, save: u64, step: SaveStep) {
    space.run_op(KvOp::SaveApp(SaveApp { save, step: Some(step) }));
}

/// Saves the state after this command in two pieces.
fn save_all(space: &mut KeySpace, number: u64) {
    save(space, number, SaveStep::Begin(SaveBegin { number, ..SaveBegin::default() }));
    for (place, length) in [(0, 300_000), (1, 1)] {
        save(space, number, SaveStep::Piece(SavePiece { place, data: vec![number as u8; length].into() }));
    }
    save(space, number, SaveStep::End(2));
}

#[test]
fn the_applications_commands_are_a_part_of_the_state_and_of_its_snapshots() {
    let mut space = KeySpace::default();
    assert_eq!(propose(&mut space, 1, vec![1]), Err(KvRefusal::AppLogFull), "no limit is set yet");
    space.run_op(KvOp::SetAppLimit(SetAppLimit { bytes: 1 << 20 }));
    let revision = space.view().revision();
    for (number, (term, length)) in (1..).zip([(1, 3), (1, 300_000), (4, 0)]) {
        assert_eq!(propose(&mut space, term, vec![7; length]), Ok(Position { number, term: Term(term) }));
    }
    assert_eq!(space.view().revision(), revision, "no key is written");
    save_all(&mut space, 1);
    save_all(&mut space, 2);
    save(&mut space, 9, SaveStep::Begin(SaveBegin { number: 3, ..SaveBegin::default() }));
    save(&mut space, 9, SaveStep::Piece(SavePiece { place: 0, data: vec![7].into() }));
    let view = space.view();
    let chunks: Vec<Bytes> = KeySpace::snapshot_chunks(&view).collect();
    let restored = KeySpace::restore(&mut chunks.iter().cloned().map(Ok)).unwrap();
    assert_eq!(KeySpace::digest(&restored.view()), KeySpace::digest(&view));
    let all = |space: &KeySpace| space.view().app_log().after(0).cloned().collect::<Vec<_>>();
    assert_eq!(all(&restored), all(&space));
    assert_eq!(all(&restored).len(), 2);
    assert!(!restored.view().app_log().differs(view.app_log()));
    assert_eq!(restored.view().app_log().total_bytes(), view.app_log().total_bytes());
    assert_eq!(restored.view().app_log().snapshot(), view.app_log().snapshot());
    let mut other = restored;
    propose(&mut other, 4, Vec::new()).unwrap();
    assert_ne!(KeySpace::digest(&other.view()), KeySpace::digest(&view));
    for lost in 1..chunks.len() {
        let rest = chunks.iter().enumerate().filter(|(place, _)| *place != lost);
        assert!(
            KeySpace::restore(&mut rest.map(|(_, chunk)| Ok(chunk.clone()))).is_err(),
            "without chunk {lost}"
        );
    }
}

fn batch(commands: &[&'static str]) -> Command {
    let commands =
        commands.iter().map(|&command| AppCommand { command: command.into(), ..AppCommand::default() });
    Command::new(KvOp::AppBatch(AppBatch { commands: commands.collect() }))
}

#[test]
fn a_batch_is_accepted_whole_or_not_at_all() {
    let mut space = KeySpace::default();
    space.run_op(KvOp::SetAppLimit(SetAppLimit { bytes: 4 * (COMMAND_BYTES + 1) }));
    let mut apply = |command| space.apply_command(&command).result;
    assert!(matches!(apply(batch(&["a", "b"])), Ok(OpAnswer::Accepted(Position { number: 2, .. }))));
    assert_eq!(apply(batch(&["x", "y", "z"])).err(), Some(KvRefusal::AppLogFull));
    apply(SkipApp::hold(1, 2)).unwrap();
    apply(SkipApp::skip(1, 0)).unwrap();
    assert_eq!(apply(batch(&["x", "b"])).err(), Some(KvRefusal::AppCommandSkipped));
    apply(batch(&["c", "d"])).unwrap();
    let kept: Vec<_> = space.view().app_log().after(0).map(|applied| applied.delivered()).collect();
    assert_eq!(kept, ["a", "", "c", "d"]);
}

#[test]
fn a_stored_batch_decodes() {
    let stored = Command::from_bytes(b"\x8a\x01\x0a\x0a\x03\x0a\x01a\x0a\x03\x0a\x01b").unwrap();
    assert!(stored.grows());
    assert_eq!(stored, batch(&["a", "b"]));
}
