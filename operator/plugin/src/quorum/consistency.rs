//! Checks, over every small state, that `recover` accepts each command that `quorum` or a refusal advises.

use std::collections::BTreeSet;

use clap::Parser as _;
use outrigger_resources::crd::backup::BackupSummary;

use super::tests::{answers, found, silent};
use super::{Found, Voter, can_put_back, propose, render};
use crate::args::{Action, Args, Recover, Verb};
use crate::recover_refusal::Refusal;

const POD_STATES: usize = 11;

fn pod(name: &str, state: usize) -> Voter {
    let responds = |phase: &str, fault_kind: &str, has_mark: bool| {
        let mut voter = Voter { said: answers(name, (0, 0), 0).said, ..silent(name, has_mark) };
        let said = voter.said.as_mut().unwrap();
        (said.phase, said.fault_kind) = (phase.to_owned(), fault_kind.to_owned());
        voter
    };
    let node = Some("node-1".to_owned());
    match state {
        0 => answers(name, (2, 9), 5),
        1 => Voter { is_terminating: true, ..answers(name, (2, 9), 5) },
        2 => Voter { votes: false, ..answers(name, (2, 7), 4) },
        3 => silent(name, true),
        4 => silent(name, false),
        5 => Voter { node, ..silent(name, true) },
        6 => Voter { node, ..silent(name, false) },
        7 => responds("empty", "", true),
        8 => Voter { is_set_aside: true, ..responds("empty", "", true) },
        9 => responds("faulted", "damaged", true),
        _ => responds("faulted", "undecodable", true),
    }
}

fn states() -> impl Iterator<Item = Found> {
    let voters = |size: u32| {
        (0..POD_STATES.pow(size)).map(move |states| {
            let voter = |at| pod(&format!("orders-{at}"), states / POD_STATES.pow(at) % POD_STATES);
            (0..size).map(voter).collect::<Vec<_>>()
        })
    };
    let all = voters(1).chain(voters(3)).chain(voters(5).step_by(97));
    all.enumerate().flat_map(|(number, voters)| {
        [None, Some(3), Some(7)].map(|backup| Found {
            learners: vec![pod("orders-learners-0", [0, 3, 5][number % 3])],
            is_paused: number % 13 == 12,
            is_hibernated: number % 17 == 16,
            ..found(voters.clone(), backup)
        })
    })
}

/// The `recover` commands in a text. Each ends its line.
fn commands(text: &str) -> Vec<Recover> {
    let parse = |line: &str| {
        let words = line.get(line.find("outrigger recover ")?..)?.split_whitespace();
        let Action::Cluster(Verb::Recover(how)) = Args::try_parse_from(words).unwrap().action else {
            panic!("{line}")
        };
        Some(how)
    };
    text.lines().filter_map(parse).collect()
}

fn run(found: &Found, how: &Recover) -> Result<(), Refusal> {
    if how.cancel {
        return can_put_back(found).then_some(()).ok_or(Refusal::NothingToCancel);
    }
    let backup =
        how.from_backup.clone().map(|name| BackupSummary { name: Some(name), ..BackupSummary::default() });
    propose(found, &how.lost.iter().cloned().collect(), backup.as_ref()).map(drop)
}

#[test]
fn every_advised_command_is_accepted_and_a_lost_quorum_always_has_one() {
    let mut kinds = BTreeSet::new();
    for found in states() {
        let advice = render(&found);
        let advised = commands(&advice);
        let is_stopped = found.is_paused || found.is_hibernated;
        assert_eq!(advised.is_empty(), found.missing() == 0 || is_stopped, "{advice}");
        let refusal = propose(&found, &BTreeSet::new(), None).err();
        let text = refusal.as_ref().map(ToString::to_string).unwrap_or_default();
        for how in advised.iter().chain(&commands(&text)) {
            assert_eq!(run(&found, how), Ok(()), "{how:?}\n{advice}\n{text}");
            kinds.insert((how.cancel, how.from_backup.is_some(), how.lost.is_empty()));
        }
        if let Some(Refusal::MayRun(pods)) = refusal {
            assert!(propose(&found, &pods.into_iter().collect(), None).is_ok(), "{advice}\n{text}");
        }
    }
    assert_eq!(kinds.len(), 5, "{kinds:?}");
}
