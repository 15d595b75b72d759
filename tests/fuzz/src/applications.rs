//! The target for what applications say.

use bytes::Bytes;
use outrigger_core::app_log::Position;
use outrigger_core::mvcc::{
    AppCommand, Command, KeySpace, KvOp, SaveApp, SaveBegin, SavePiece, SaveStep, SetAppLimit,
};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::{ClusterId, Index, Term};
use outrigger_proto::v1::apply_request::Kind;
use outrigger_proto::v1::{Answer, Answers, AppHello, ApplyRequest};
use outrigger_shell::app::feed::{AppFeed, Given};
use prost::Message as _;

use crate::draw::{framed, unframed};

/// In front of what an application says; any other byte is in front of a command.
const SAID: u8 = 0;
const OWN: ClusterId = ClusterId(7);

/// Commands of any bytes, and an application that says anything between them: whatever it answers, it gets every command once, in order.
pub fn application(bytes: &[u8]) {
    let mut state = KeySpace::default();
    let mut stream: Option<(AppFeed, u64)> = None;
    for (index, part) in (1..).zip(unframed(bytes)) {
        match part.split_first() {
            Some((&SAID, said)) => {
                let said = ApplyRequest::decode(said).ok().and_then(|request| request.kind);
                stream = heard(stream, said, &state);
            }
            Some((_, command)) => drop(state.apply((Index(index), Term(1)), command)),
            None => {}
        }
        if let Some((feed, last)) = &mut stream {
            given(feed, last, &state);
        }
    }
}

/// The stream after this message, and the last command that it gave; none once it has ended.
fn heard(stream: Option<(AppFeed, u64)>, said: Option<Kind>, state: &KeySpace) -> Option<(AppFeed, u64)> {
    match (stream, said?) {
        (None, Kind::Hello(hello)) => {
            let position = Position { number: hello.position, term: Term(hello.position_term) };
            let view = state.view();
            let feed = AppFeed::begin(view.app_log(), OWN, (ClusterId(hello.cluster_id), position)).ok()?;
            Some((feed, hello.position))
        }
        (Some((mut feed, last)), Kind::Answers(answers)) => {
            answers.answers.iter().try_for_each(|answer| feed.answered(answer.number).map(drop)).ok()?;
            Some((feed, last))
        }
        (stream, Kind::Digest(_) | Kind::Pong(_)) => stream,
        (Some(_), Kind::Hello(_)) | (None, Kind::Answers(_)) => None,
    }
}

fn given(feed: &mut AppFeed, last: &mut u64, state: &KeySpace) {
    let view = state.view();
    while let Some(given) = feed.next(view.app_log()) {
        match given {
            Given::State(saved) => {
                assert!(saved.at.number > *last, "a state of {} after {last}", saved.at.number);
                *last = saved.at.number;
            }
            Given::Commands(commands) => {
                for command in commands {
                    assert_eq!(command.at.number, *last + 1, "a command is missed or given twice");
                    *last = command.at.number;
                }
            }
        }
    }
}

/// An application that answers while others propose, and one that comes back and gets a saved state.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let said = |kind| [&[SAID][..], &ApplyRequest { kind: Some(kind) }.encode_to_vec()].concat();
    let command = |op| [&[1][..], &Command::new(op).encode_to_bytes()].concat();
    let answers = |numbers: &[u64]| {
        let answers = numbers.iter().map(|number| Answer { number: *number, ..Answer::default() }).collect();
        said(Kind::Answers(Answers { answers, ..Answers::default() }))
    };
    let add = || {
        let (command_bytes, member) = (Bytes::from_static(b"add 1"), 5);
        command(KvOp::AppCommand(AppCommand {
            command: command_bytes,
            member,
            call: 1,
            ..AppCommand::default()
        }))
    };
    let save = |step| command(KvOp::SaveApp(SaveApp { save: 7, step: Some(step) }));
    let limit = || command(KvOp::SetAppLimit(SetAppLimit { bytes: 4096 }));
    let hello = |cluster_id, position, position_term| {
        said(Kind::Hello(AppHello { cluster_id, position, position_term, ..AppHello::default() }))
    };
    let from_the_first = [limit(), hello(0, 0, 0), add(), add(), answers(&[1, 2]), add(), answers(&[3])];
    let from_a_state = [
        limit(),
        add(),
        add(),
        save(SaveStep::Begin(SaveBegin { number: 2, ..SaveBegin::default() })),
        save(SaveStep::Piece(SavePiece { place: 0, data: Bytes::from_static(b"2") })),
        save(SaveStep::End(1)),
        add(),
        hello(0, 0, 0),
        answers(&[2, 3]),
    ];
    let joined = |parts: &[Vec<u8>]| framed(parts.iter().map(Vec::as_slice));
    vec![joined(&from_the_first), joined(&from_a_state)]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A seed whose stream ends early would be no better than noise.
    #[test]
    fn what_the_seeds_say_is_taken() {
        for (seed, last) in seeds().iter().zip([3, 3]) {
            let mut state = KeySpace::default();
            let (mut stream, mut seen) = (None, 0);
            for (index, part) in (1..).zip(unframed(seed)) {
                let (kind, rest) = part.split_first().unwrap();
                if *kind == SAID {
                    stream = heard(stream, ApplyRequest::decode(rest).unwrap().kind, &state);
                } else {
                    assert!(state.apply((Index(index), Term(1)), rest).result.is_ok());
                }
                if let Some((feed, last)) = &mut stream {
                    given(feed, last, &state);
                    seen = *last;
                }
            }
            assert_eq!(seen, last);
        }
    }
}
