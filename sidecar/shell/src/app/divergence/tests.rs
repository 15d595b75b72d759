use std::ops::RangeInclusive;

use super::*;

/// Members named `m0`, `m1`, ...; the first `voters` of them vote.
struct Members {
    all: Vec<Detector>,
    voters: usize,
    saved_command: u64,
}

fn name(place: usize) -> String {
    format!("m{place}")
}

impl Members {
    fn new(voters: usize, learners: usize) -> Self {
        let all = (0..voters + learners).map(|place| Detector::new(1000 * place as u64)).collect();
        let mut members = Self { all, voters, saved_command: 0 };
        members.all.iter_mut().for_each(|member| member.connected(0));
        members
    }

    fn apply(&mut self, places: &[usize], numbers: RangeInclusive<u64>, result: &str) {
        for place in places {
            for number in numbers.clone() {
                self.all[*place].answered(number, result.as_bytes());
            }
        }
    }

    /// Each member answers ten commands, and command 5 with its own result.
    fn answering(results: &[&str], learners: usize) -> Self {
        let mut members = Self::new(results.len() - learners, learners);
        for (place, result) in results.iter().enumerate() {
            members.replay(place, result);
        }
        members
    }

    fn replay(&mut self, place: usize, fifth: &str) {
        self.all[place].connected(0);
        self.apply(&[place], 1..=4, "ok");
        self.apply(&[place], 5..=5, fifth);
        self.apply(&[place], 6..=10, "ok");
    }

    fn load(&mut self, place: usize, number: u64) {
        self.all[place].connected(0);
        self.all[place].loading(number);
        self.all[place].answered(number, b"");
    }

    fn save(&mut self, place: usize, number: u64) {
        self.saved_command = number;
        self.all[place].saved(number);
    }

    /// Returns the number of round trips.
    fn poll(&mut self, place: usize, peer: usize) -> usize {
        let peers = (0..self.voters).filter(|other| *other != place).map(name).collect();
        let cluster = ClusterView { is_voter: place < self.voters, peers, saved_command: self.saved_command };
        self.all[place].set_cluster(cluster);
        for trips in 1..10 {
            let request = self.all[place].request(&name(peer));
            let response = self.all[peer].respond(&name(place), &request);
            if !self.all[place].compare(&name(peer), &request, &response) {
                return trips;
            }
        }
        panic!("the comparison does not end");
    }

    /// Lets everybody poll, and returns each member's report in short.
    fn reports(&mut self) -> Vec<String> {
        for _ in 0..3 {
            for place in 0..self.all.len() {
                for peer in (0..self.voters).filter(|peer| *peer != place) {
                    self.poll(place, peer);
                }
            }
        }
        let short = |Report { first, peers, side }| {
            let peers: Vec<_> = peers.into_keys().collect();
            format!("{:?} {} {side:?} {}", first.subject, first.number, peers.join(","))
        };
        self.all.iter().map(|member| member.report().map(short).unwrap_or_default()).collect()
    }

    fn savers(&self) -> Vec<bool> {
        self.all.iter().map(Detector::may_save).collect()
    }
}

const FIRST_IS_OUTVOTED: [&str; 3] =
    ["Result 5 Minority m1,m2", "Result 5 Majority m0", "Result 5 Majority m0"];

#[test]
fn digests_never_change() {
    assert_eq!([digest(1, b""), digest(7, b"123456789")], [0xE220_A839_7B1D_CDAF, 0x17EE_6B61_EF81_D362]);
}

#[test]
fn results_that_end_with_their_own_checksum_differ() {
    let framed = |payload: &[u8]| [payload, &crc32c::crc32c(payload).to_le_bytes()].concat();
    assert_ne!(digest(1, &framed(b"one")), digest(1, &framed(b"two")));
}

#[test]
fn one_command_in_a_full_window_is_found_in_three_round_trips() {
    let mut members = Members::new(2, 0);
    members.reports();
    members.apply(&[0, 1], 1..=200_000, "ok");
    members.apply(&[0], 200_001..=200_003, "odd");
    members.apply(&[1], 200_001..=200_003, "ok");
    members.apply(&[0, 1], 200_004..=300_000, "ok");
    assert_eq!(members.poll(0, 1), 3);
    assert_eq!(members.reports(), ["Result 200001 Undecided m1", "Result 200001 Undecided m0"]);
}

#[test]
fn swapped_results_do_not_cancel_out() {
    let mut members = Members::new(2, 0);
    for (place, [first, second]) in [["a", "b"], ["b", "a"]].into_iter().enumerate() {
        members.apply(&[place], 1..=1, first);
        members.apply(&[place], 2..=2, second);
        members.apply(&[place], 3..=1000, "ok");
    }
    assert_eq!(members.reports()[0], "Result 1 Undecided m1");
}

#[test]
fn lag_loads_gaps_and_restarts_raise_no_alarm() {
    let mut members = Members::new(3, 0);
    members.apply(&[0], 1..=100, "ok");
    members.apply(&[1], 1..=10, "ok");
    members.load(2, 50);
    assert_eq!(members.reports(), [""; 3]);
    members.all[1].connected(20);
    members.apply(&[1], 21..=100, "ok");
    members.all[2] = Detector::new(7);
    members.all[2].connected(50);
    members.apply(&[2], 51..=100, "ok");
    members.all[0].connected(90);
    members.apply(&[0], 91..=100, "ok");
    assert_eq!(members.reports(), [""; 3]);
    assert!(members.all.iter().all(|member| member.compared(Subject::Result) == 100));
}

#[test]
fn members_at_rest_exchange_no_digests() {
    let mut members = Members::answering(&["ok"; 2], 0);
    members.all.iter_mut().for_each(|member| member.state_digest(10, b"state"));
    members.reports();
    let request = members.all[0].request("m1");
    let Response { sums, samples, reminders, .. } = members.all[1].respond("m0", &request);
    assert_eq!((sums.len(), samples.len(), reminders.len()), (0, 0, 0));
}

#[test]
fn an_outvoted_replica_does_not_save_until_its_replay_agrees() {
    let mut members = Members::answering(&["odd", "ok", "ok"], 0);
    assert_eq!(members.reports(), FIRST_IS_OUTVOTED);
    assert_eq!(members.savers(), [false, true, true]);
    members.replay(0, "odd again");
    assert_eq!(members.reports(), FIRST_IS_OUTVOTED);
    members.replay(0, "ok");
    assert_eq!(members.reports(), [""; 3]);
    assert_eq!(members.savers(), [true; 3]);
}

#[test]
fn the_report_outlives_the_window_a_reconnect_and_restarts_of_the_others() {
    let mut members = Members::answering(&["odd", "ok", "ok"], 0);
    members.reports();
    members.apply(&[0, 1, 2], 11..=270_000, "ok");
    members.all[0].connected(270_000);
    members.all[0].connected(269_000);
    assert_eq!(members.reports(), FIRST_IS_OUTVOTED);
    members.save(1, 270_000);
    members.load(1, 270_000);
    members.load(2, 270_000);
    assert_eq!(members.reports(), [FIRST_IS_OUTVOTED[0], "", ""]);
    members.load(0, 270_000);
    assert_eq!(members.reports(), [""; 3]);
}

#[test]
fn a_load_clears_the_report_even_if_its_answer_is_lost() {
    let mut members = Members::answering(&["odd", "ok", "ok"], 0);
    members.reports();
    members.all[0].loading(20);
    members.all[0].connected(20);
    assert_eq!(members.reports(), [""; 3]);
}

#[test]
fn a_rolling_restart_of_the_members_alone_keeps_the_report() {
    let mut members = Members::answering(&["odd", "ok", "ok"], 0);
    members.reports();
    for place in 0..3 {
        members.all[place] = Detector::new(7);
        members.reports();
        members.all[place].connected(10);
        assert_eq!(members.reports(), FIRST_IS_OUTVOTED, "after member {place}");
    }
}

#[test]
fn without_a_majority_all_may_save_and_the_saved_version_prevails() {
    let mut members = Members::answering(&["a", "b", "c"], 0);
    let expected = ["Result 5 Undecided m1,m2", "Result 5 Undecided m0,m2", "Result 5 Undecided m0,m1"];
    assert_eq!(members.reports(), expected);
    assert_eq!(members.savers(), [true; 3]);
    members.save(0, 10);
    members.load(1, 10);
    assert_eq!(members.reports(), ["Result 5 Undecided m2", "", expected[2]]);
    members.load(2, 10);
    assert_eq!(members.reports(), [""; 3]);
}

#[test]
fn voters_that_have_all_been_outvoted_may_save() {
    let mut members = Members::answering(&["odd", "ok", "ok"], 0);
    members.reports();
    for (odd, number) in [(1, 11), (2, 12)] {
        members.load(odd, number - 1);
        for place in 0..3 {
            members.apply(&[place], number..=number, if place == odd { "odd" } else { "ok" });
        }
        members.reports();
        assert_eq!(members.savers(), if odd == 1 { [false, false, true] } else { [true; 3] });
    }
    assert!(members.all.iter().all(Detector::is_outvoted));
}

#[test]
fn learners_are_compared_and_have_no_vote() {
    let mut members = Members::answering(&["ok", "odd", "odd"], 2);
    assert_eq!(members.reports(), ["", "Result 5 Minority m0", "Result 5 Minority m0"]);
    assert_eq!(members.savers(), [true, false, false]);
}

#[test]
fn removing_the_outvoted_voter_clears_the_report() {
    let mut members = Members::answering(&["ok", "ok", "odd"], 0);
    assert_eq!(members.reports()[0], "Result 5 Majority m2");
    members.voters = 2;
    members.all.pop();
    assert_eq!(members.reports(), [""; 2]);
}

#[test]
fn states_are_compared_and_an_earlier_result_comes_first() {
    for (fifth, expected) in [("ok", "State 8 Minority m1,m2"), ("odd", FIRST_IS_OUTVOTED[0])] {
        let mut members = Members::answering(&[fifth, "ok", "ok"], 0);
        for (member, state) in members.all.iter_mut().zip([b"x", b"y", b"y"]) {
            member.state_digest(2, b"same");
            member.state_digest(8, state);
        }
        assert_eq!(members.reports()[0], expected);
    }
}

#[test]
fn a_rolling_update_that_changes_the_digest_ends_without_a_report() {
    let mut members = Members::answering(&["ok"; 3], 0);
    for (member, state) in members.all.iter_mut().zip([b"new", b"old", b"old"]) {
        member.state_digest(8, state);
    }
    members.reports();
    members.replay(1, "ok");
    members.replay(2, "ok");
    assert_eq!(members.reports()[0], "State 8 Minority m1,m2");
    members.all.iter_mut().for_each(|member| member.state_digest(10, b"new"));
    assert_eq!(members.reports(), [""; 3]);
}

#[test]
fn a_replay_that_differs_from_earlier_answers_is_noticed_once() {
    let mut member = Members::answering(&["ok"], 0).all.remove(0);
    member.connected(0);
    member.loading(2);
    let results = [(2, ""), (3, "ok"), (4, "odd"), (5, "odd")];
    assert_eq!(
        results.map(|(number, result)| member.answered(number, result.as_bytes())),
        [false, false, true, false]
    );
    assert_eq!(member.report(), None);
}

#[test]
fn a_save_is_checked_once_a_majority_agrees_or_nobody_is_left_to_ask() {
    let mut members = Members::answering(&["ok", "odd", "ok"], 0);
    members.poll(0, 1);
    assert!(!members.all[0].is_checked(10));
    members.poll(0, 2);
    assert!(members.all[0].is_checked(10) && !members.all[0].is_checked(11));
    let mut alone = Members::new(3, 0);
    alone.apply(&[0], 1..=10, "ok");
    alone.reports();
    assert!(alone.all[0].is_checked(10));
    assert!(Members::answering(&["ok", "odd"], 0).all[0].is_checked(10), "one of two cannot be outvoted");
}

#[test]
fn a_response_to_a_request_from_before_a_rebuild_skips_nothing() {
    let mut members = Members::answering(&["ok"; 2], 0);
    members.reports();
    let request = members.all[0].request("m1");
    let response = members.all[1].respond("m0", &request);
    members.replay(0, "odd");
    members.all[0].compare("m1", &request, &response);
    assert_eq!(members.reports()[0], "Result 5 Undecided m1");
}

#[test]
fn extreme_ranges_are_harmless() {
    let mut members = Members::answering(&["ok"; 2], 0);
    members.reports();
    for (after, last) in [(u64::MAX, 0), (0, u64::MAX), (u64::MAX - 1, u64::MAX)] {
        let points = vec![Point { number: after, subject: Subject::Result }; 1000];
        let request = Request { after, last, states_after: after, points };
        let response = members.all[1].respond("m0", &request);
        assert!(response.sums.len() <= 10 && response.samples.is_empty());
        members.all[0].compare("m1", &request, &Response { after, last, ..response });
    }
    assert_eq!(members.reports(), [""; 2]);
}

/// What member 0 finds after a replay, if `proposer` has acknowledged all commands.
fn changed(members: &mut Members, fifth: &str, proposer: &str) -> Option<u64> {
    members.replay(0, fifth);
    members.all[0].replays(1..11);
    members.reports();
    members.all[0].take_changed("m0", |_| Some(proposer)).map(|point| point.number)
}

#[test]
fn a_changed_replay_is_found_by_the_same_process_or_through_its_peers() {
    assert_eq!(changed(&mut Members::answering(&["ok"], 0), "unknown", "m0"), Some(5));
    for (fifth, found) in [("ok", None), ("unknown", Some(5))] {
        let mut members = Members::answering(&["ok"; 3], 0);
        members.all[0] = Detector::new(77);
        assert_eq!(changed(&mut members, fifth, "m0"), found);
    }
}

#[test]
fn an_odd_result_counts_as_changed_only_if_a_client_got_it() {
    for (results, odd) in [(["odd", "ok", "ok"], "m0"), (["ok", "ok", "odd"], "m2")] {
        for (proposer, found) in [("m1", None), (odd, Some(5))] {
            let mut members = Members::answering(&results, 0);
            members.reports();
            assert_eq!(members.all[0].take_changed("m0", |_| Some(proposer)), None, "nothing was replayed");
            assert_eq!(changed(&mut members, "ok", proposer), found, "{results:?}");
        }
    }
}
