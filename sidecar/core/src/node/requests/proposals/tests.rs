use super::*;

const MAX_PENDING_BYTES: usize = 1 << 20;

fn id(boot: u64, sequence: u64) -> ProposalId {
    ProposalId { member: MemberId(1), boot, nonce: 5, sequence }
}

const UNBOUNDED: Bounds = Bounds { part_bytes: usize::MAX, window_bytes: usize::MAX };

/// Takes all queued proposals.
fn take(proposals: &mut Proposals, term: u64) -> (Attempt, Vec<Bytes>) {
    proposals.take_queued(Term(term), UNBOUNDED).unwrap()
}

fn proposals() -> Proposals {
    let mut proposals = Proposals::new(10, MAX_PENDING_BYTES);
    for sequence in 1..=3 {
        proposals.insert(id(2, sequence), vec![sequence as u8], 10).unwrap();
    }
    proposals
}

#[test]
fn an_entry_of_an_earlier_boot_acknowledges_nothing() {
    let mut proposals = proposals();
    assert!(!proposals.answered(id(1, 2)));
    assert!(proposals.answered(id(2, 2)));
    assert!(!proposals.answered(id(2, 2)));
}

#[test]
fn only_what_was_sent_in_an_earlier_term_is_proposed_again() {
    let mut proposals = proposals();
    assert_eq!(take(&mut proposals, 4).1.len(), 3);
    proposals.insert(id(2, 4), vec![4], 10).unwrap();
    assert_eq!(take(&mut proposals, 5).1.len(), 1);
    proposals.term_applied(Term(4));
    assert!(!proposals.has_queued());
    proposals.term_applied(Term(5));
    assert_eq!(take(&mut proposals, 5).1.len(), 3);
}

#[test]
fn what_waits_is_handed_over_in_pieces_of_their_own_attempt() {
    let mut proposals = Proposals::new(10, MAX_PENDING_BYTES);
    for (sequence, size) in [(1, 400), (2, 600), (3, 1), (4, 2_000), (5, 1)] {
        proposals.insert(id(2, sequence), vec![0; size], 10).unwrap();
    }
    assert!(
        !proposals.answered(id(1, 3)) && proposals.answered(id(2, 3)),
        "what is answered is not sent any more"
    );
    let pieces = || proposals.take_queued(Term(4), Bounds { part_bytes: 1_000, ..UNBOUNDED });
    let pieces: Vec<_> = std::iter::from_fn(pieces).collect();
    let sizes: Vec<Vec<usize>> =
        pieces.iter().map(|(_, piece)| piece.iter().map(Bytes::len).collect()).collect();
    assert_eq!(sizes, [vec![400, 600], vec![2_000], vec![1]]);
    let numbers: Vec<u64> = pieces.iter().map(|(attempt, _)| attempt.number).collect();
    assert_eq!(numbers, [1, 2, 3]);
    // A refusal of one part does not count for another.
    let (first, second) = (pieces[0].0, pieces[1].0);
    let of_other = Refused { nonce: 5, attempt: first, sequences: &[4] };
    assert!(proposals.refused(of_other, &Refusal::TooManyRequests).is_empty());
    let named = Refused { attempt: second, ..of_other };
    assert_eq!(proposals.refused(named, &Refusal::TooManyRequests).len(), 1);
}

#[test]
fn what_timed_out_before_anybody_led_leaves_nothing_behind() {
    let mut proposals = Proposals::new(10, MAX_PENDING_BYTES);
    for sequence in 1..100 {
        proposals.insert(id(2, sequence), vec![0; 5], sequence).unwrap();
        assert_eq!(proposals.tick(sequence).len(), 1);
        assert!(!proposals.has_queued(), "{sequence}");
    }
}

/// Otherwise a burst would exceed transport's queue to the leader, and be dropped there.
#[test]
fn what_is_handed_over_and_not_answered_is_bounded() {
    let mut proposals = Proposals::new(10, MAX_PENDING_BYTES);
    for (sequence, size) in [(1, 900), (2, 100), (3, 100), (4, 5_000)] {
        proposals.insert(id(2, sequence), vec![0; size], 10).unwrap();
    }
    let bounds = Bounds { part_bytes: 950, window_bytes: 1_000 };
    let next = |proposals: &mut Proposals, term| {
        let (attempt, taken) = proposals.take_queued(Term(term), bounds)?;
        Some((attempt, taken.iter().map(Bytes::len).collect::<Vec<_>>()))
    };
    assert_eq!(next(&mut proposals, 4).unwrap().1, [900]);
    let (second, sizes) = next(&mut proposals, 4).unwrap();
    assert_eq!((sizes, next(&mut proposals, 4)), (vec![100], None));
    assert!(proposals.has_queued(), "it waits, and is not lost");
    let refused = Refused { nonce: 5, attempt: second, sequences: &[2] };
    proposals.refused(refused, &Refusal::LeaderChanged);
    assert_eq!(next(&mut proposals, 4).unwrap().1, [100], "the third");
    assert!(proposals.answered(id(2, 1)) && proposals.answered(id(2, 3)));
    assert_eq!(next(&mut proposals, 4).unwrap().1, [5_000], "alone, whatever its size");
    proposals.tick(0);
    assert_eq!(next(&mut proposals, 4), None);
    // Proposals that a newer term proves to be lost do not count against the limit any more.
    proposals.term_applied(Term(5));
    let sizes: Vec<_> = std::iter::from_fn(|| next(&mut proposals, 5)).map(|(_, sizes)| sizes).collect();
    assert_eq!(sizes, [vec![100]], "the refused one, then the large one waits");
    proposals.drain();
    proposals.insert(id(2, 9), vec![0; 5_000], 10).unwrap();
    assert_eq!(next(&mut proposals, 6).unwrap().1, [5_000]);
}

#[test]
fn what_is_pending_is_bounded_in_bytes_and_what_ends_frees_them() {
    let mut proposals = Proposals::new(10, MAX_PENDING_BYTES);
    let half = || vec![0; MAX_PENDING_BYTES / 2];
    let large = vec![0; MAX_PENDING_BYTES + 1];
    proposals.insert(id(2, 1), large, 3).unwrap();
    assert_eq!(proposals.insert(id(2, 2), vec![0], 9), Err(Refusal::TooManyRequests));
    assert_eq!(proposals.tick(3).len(), 1, "its deadline");
    for sequence in [2, 3] {
        proposals.insert(id(2, sequence), half(), 9).unwrap();
    }
    assert_eq!(proposals.insert(id(2, 4), vec![0], 9), Err(Refusal::TooManyRequests));
    assert!(proposals.answered(id(2, 2)));
    proposals.insert(id(2, 5), half(), 9).unwrap();
    let (attempt, _) = take(&mut proposals, 4);
    let refused = Refused { nonce: 5, attempt, sequences: &[3] };
    assert_eq!(proposals.refused(refused, &Refusal::NoSpace).len(), 1);
    proposals.insert(id(2, 6), half(), 9).unwrap();
    proposals.drain();
    proposals.insert(id(2, 7), half(), 9).unwrap();
    proposals.insert(id(2, 8), half(), 9).unwrap();
}

#[test]
fn a_refusal_counts_for_the_very_attempt_that_it_names_and_for_no_other() {
    let mut proposals = proposals();
    let (first, _) = take(&mut proposals, 4);
    proposals.term_applied(Term(5));
    let (second, sent) = take(&mut proposals, 5);
    assert_eq!(sent.len(), 3);
    let named = |nonce, attempt| Refused { nonce, attempt, sequences: &[1] };
    let stale = [
        named(5, first),
        named(6, second),
        named(5, Attempt { term: Term(4), ..second }),
        named(5, Attempt { number: first.number, ..second }),
    ];
    for refused in stale {
        for refusal in [Refusal::TooManyRequests, Refusal::LeaderChanged] {
            assert!(proposals.refused(refused, &refusal).is_empty(), "{refused:?}");
        }
    }
    assert!(proposals.tick(0).is_empty() && !proposals.has_queued(), "nothing is sent again either");
    let over = vec![(id(2, 1), Refusal::TooManyRequests)];
    assert_eq!(proposals.refused(named(5, second), &Refusal::TooManyRequests), over);
    assert!(proposals.refused(named(5, second), &Refusal::TooManyRequests).is_empty(), "once");
}

#[test]
fn a_repeated_refusal_queues_once() {
    let mut proposals = proposals();
    let (attempt, _) = take(&mut proposals, 4);
    let refused = Refused { nonce: 5, attempt, sequences: &[1, 2] };
    for _ in 0..2 {
        assert!(proposals.refused(refused, &Refusal::LeaderChanged).is_empty());
    }
    proposals.tick(0);
    assert_eq!(take(&mut proposals, 4).1.len(), 2);
    proposals.refused(refused, &Refusal::LeaderChanged);
    proposals.tick(0);
    assert!(!proposals.has_queued(), "it speaks of the attempt before");
}

#[test]
fn the_bound_refuses_and_a_deadline_frees_the_place() {
    let mut proposals = Proposals::new(1, MAX_PENDING_BYTES);
    proposals.insert(id(2, 1), Vec::new(), 3).unwrap();
    assert_eq!(proposals.insert(id(2, 2), Vec::new(), 3), Err(Refusal::TooManyRequests));
    assert!(proposals.tick(2).is_empty());
    assert_eq!(proposals.tick(3), vec![(id(2, 1), Refusal::Timeout)]);
    assert!(proposals.insert(id(2, 2), Vec::new(), 9).is_ok());
}

#[test]
fn what_never_left_is_handed_over_again_at_the_next_tick_and_nothing_else() {
    let mut proposals = proposals();
    let (first, _) = take(&mut proposals, 4);
    proposals.insert(id(2, 4), vec![4], 10).unwrap();
    let (second, _) = take(&mut proposals, 4);
    proposals.not_sent(first.number);
    assert!(!proposals.has_queued(), "there may be no stream for a while");
    assert!(proposals.tick(1).is_empty());
    let (third, entries) = take(&mut proposals, 4);
    assert_eq!(entries, [1, 2, 3].map(|of| Bytes::from(vec![of])));
    assert!(second.number < third.number);
}
