//! Tests of founding with a snapshot file: who gets it, what is permitted, and that no empty cluster takes its place.

use super::fixture::*;
use super::tests::{act, next, wait};
use super::*;
use crate::facts::{Exclusions, MemberPhase, Restore, Staged, Staging};
use crate::founding::Permit;
use crate::ids::{PodId, Sha256};

const FILE: Sha256 = Sha256([1; 32]);
const OTHER: Sha256 = Sha256([2; 32]);

fn restore() -> Restore {
    Restore { source: "backup monday".to_owned(), revision_bump: 7, ..Restore::default() }
}

fn staged(sha256: Sha256) -> Option<Staged> {
    Some(Staged { sha256, source: "backup monday".to_owned(), bytes: 4096, keys: 3, revision: 9 })
}

fn restored(size: u8) -> Permit {
    Permit { staged: Some(FILE), ..permit(size) }
}

fn restoring(founding: Founding) -> Facts {
    Facts { restore: Some(restore()), ..facts(3, founding, empty) }
}

fn with_the_file(founding: Founding) -> Facts {
    let mut facts = restoring(founding);
    edit(&mut facts, 0, |report| report.staged = staged(FILE));
    facts
}

#[test]
fn the_register_says_that_a_snapshot_is_wanted_before_any_disk_gets_it() {
    assert_eq!(next(&restoring(Founding::None)), Founding::Staging);
    assert_eq!(next(&with_the_file(Founding::None)), Founding::Staging);
    let stage = Step::Stage { pod: PodId::main(0), member: member(0) };
    assert_eq!(act(&restoring(Founding::Staging)), stage);
}

#[test]
fn the_founder_alone_gets_the_file_and_only_when_every_pod_is_empty() {
    let mut facts = restoring(Founding::Staging);
    edit(&mut facts, 2, |report| report.staged = staged(FILE));
    assert!(matches!(act(&facts), Step::Stage { pod: PodId { pool: Pool::Main, ordinal: 0 }, .. }));
    silence(&mut facts, 1);
    assert!(matches!(wait(&facts), Wait::PodsSilent { .. }));
    let mut facts = restoring(Founding::Staging);
    facts.volume_clusters.insert(PodId::main(1), cluster(A));
    assert!(matches!(wait(&facts), Wait::VolumesCarryCluster { .. }));
}

#[test]
fn a_staged_file_is_permitted_by_its_digest_and_the_founder_is_told_that_one() {
    let facts = with_the_file(Founding::Staging);
    let permit = Permit { cluster: cluster(0xf), ..restored(3) };
    assert_eq!(next(&facts), Founding::Permitted(permit.clone()));
    let facts = with_the_file(Founding::Permitted(permit.clone()));
    let Step::Found { permit: told, revision_bump, .. } = act(&facts) else { panic!() };
    assert_eq!((told, revision_bump), (permit, 7));
}

#[test]
fn a_file_of_another_source_or_digest_is_not_the_one() {
    let mut facts = with_the_file(Founding::Staging);
    facts.restore.as_mut().unwrap().source = "backup tuesday".to_owned();
    assert!(matches!(act(&facts), Step::Stage { .. }), "a typo in the source is mended");
    let mut facts = with_the_file(Founding::Staging);
    facts.restore.as_mut().unwrap().sha256 = Some(OTHER);
    assert!(matches!(act(&facts), Step::Stage { .. }));
    facts.restore.as_mut().unwrap().sha256 = Some(FILE);
    assert!(matches!(next(&facts), Founding::Permitted(_)));
}

#[test]
fn a_file_under_way_is_waited_for_unless_its_disk_is_gone() {
    let mut facts = restoring(Founding::Staging);
    let staging = |facts: &mut Facts, now| facts.restore.as_mut().unwrap().staging = now;
    staging(&mut facts, Staging::Running(member(0)));
    let snapshot = "backup monday".to_owned();
    assert_eq!(wait(&facts), Wait::Staging { pod: "orders-0".to_owned(), snapshot: snapshot.clone() });
    edit(&mut facts, 0, |report| report.member = member(9));
    assert_eq!(act(&facts), Step::Stage { pod: PodId::main(0), member: member(9) });
    staging(&mut facts, Staging::Failed("no such key".to_owned()));
    assert_eq!(wait(&facts), Wait::RestoreFailed { snapshot, problem: "no such key".to_owned() });
    assert!(wait(&facts).needs_a_person());
}

#[test]
fn a_founder_with_an_old_template_restarts_before_it_gets_the_file() {
    let mut facts = restoring(Founding::Staging);
    facts.pods.get_mut(&PodId::main(0)).unwrap().outdated = true;
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) }, "its quota may have been raised");
    edit(&mut facts, 0, |report| report.staged = staged(FILE));
    assert!(matches!(next(&facts), Founding::Permitted(_)));
}

#[test]
fn a_file_that_a_person_brings_is_asked_for() {
    let mut facts = restoring(Founding::Staging);
    facts.restore.as_mut().unwrap().staging = Staging::ByHand;
    assert_eq!(wait(&facts), Wait::AwaitsUpload { cluster: "orders".to_owned() });
    assert!(wait(&facts).to_string().contains("kubectl outrigger upload orders"));
    facts.pods.get_mut(&PodId::main(2)).unwrap().outdated = true;
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(2) }, "every pod needs the raised limits");
}

#[test]
fn without_the_restore_the_founding_goes_on_empty_until_a_file_was_permitted() {
    let mut facts = with_the_file(Founding::Staging);
    facts.restore = None;
    let founding = next(&facts);
    assert_eq!(founding, Founding::Permitted(Permit { cluster: cluster(0xf), ..permit(3) }));
    facts.founding = founding;
    assert_eq!(act(&facts), Step::Unstage { pod: PodId::main(0), member: member(0) });
    edit(&mut facts, 0, |report| report.staged = None);
    assert!(matches!(act(&facts), Step::Found { .. }));
}

#[test]
fn a_founder_that_lost_its_disk_or_the_file_has_the_cluster_given_up_and_staged_anew() {
    let begun = Founding::Permitted(restored(3));
    let mut other_disk = with_the_file(begun.clone());
    edit(&mut other_disk, 0, |report| report.member = member(9));
    let no_file = restoring(begun.clone());
    let mut other_file = with_the_file(begun);
    edit(&mut other_file, 0, |report| report.staged = staged(OTHER));
    for facts in [other_disk, no_file, other_file] {
        assert_eq!(next(&facts), Founding::Abandoning(restored(3)));
    }
    let mut facts = restoring(Founding::Abandoning(restored(3)));
    edit_all(&mut facts, |report| report.abandoned = [cluster(A)].into());
    assert!(
        matches!(act(&facts), Step::Stage { .. }),
        "the register still says that a snapshot was permitted"
    );
    edit(&mut facts, 0, |report| report.staged = staged(FILE));
    assert_eq!(next(&facts), Founding::Permitted(Permit { cluster: cluster(0xf), ..restored(3) }));
    facts.restore = None;
    assert_eq!(wait(&facts), Wait::RestoreRemoved { cluster: cluster(A) });
}

#[test]
fn an_empty_cluster_that_was_given_up_is_followed_by_a_restore_if_one_is_wanted_by_then() {
    let mut facts = restoring(Founding::Abandoning(permit(3)));
    edit_all(&mut facts, |report| report.abandoned = [cluster(A)].into());
    assert_eq!(next(&facts), Founding::Staging);
}

#[test]
fn a_cluster_that_served_is_taken_up_and_one_that_never_did_is_not_taken_for_the_restored_one() {
    let mut facts = healthy(3);
    (facts.founding, facts.restore) = (Founding::None, Some(restore()));
    assert_eq!(next(&facts), Founding::Latched(cluster(A)));
    edit_all(&mut facts, |report| report.formed = false);
    let pod = "orders-0".to_owned();
    assert_eq!(wait(&facts), Wait::NotEmpty { pod, phase: MemberPhase::Member });
}

#[test]
fn a_cluster_that_exists_ignores_the_restore() {
    assert_eq!(plan(&Facts { restore: Some(restore()), ..healthy(3) }), Decision::Settled);
}

#[test]
fn a_staged_file_is_permitted_once_its_transfer_has_ended() {
    let mut facts = with_the_file(Founding::Staging);
    facts.restore.as_mut().unwrap().staging = Staging::Running(member(0));
    assert!(matches!(wait(&facts), Wait::Staging { .. }));
}

#[test]
fn a_cluster_starts_empty_only_while_the_store_has_no_backup() {
    let mut facts = restoring(Founding::Staging);
    facts.restore.as_mut().unwrap().staging = Staging::NoBackup;
    facts.founding = next(&facts);
    let empty = Permit { cluster: cluster(0xf), ..permit(3) };
    assert_eq!(facts.founding, Founding::Permitted(empty.clone()));
    assert!(matches!(act(&facts), Step::Found { .. }));
    for staging in [Staging::Idle, Staging::Failed("access denied".to_owned())] {
        facts.restore.as_mut().unwrap().staging = staging;
        assert_eq!(next(&facts), Founding::Abandoning(empty.clone()));
    }
}

#[test]
fn a_backup_that_vanishes_during_its_restore_does_not_start_an_empty_cluster() {
    let mut facts = restoring(Founding::Abandoning(restored(3)));
    edit_all(&mut facts, |report| report.abandoned = [cluster(A)].into());
    facts.restore.as_mut().unwrap().staging = Staging::NoBackup;
    assert!(matches!(wait(&facts), Wait::RestoreFailed { .. }));
}

#[test]
fn a_restore_starts_at_the_floor_unless_the_spec_names_a_bump_or_the_file_is_above_it() {
    for (explicit, floor, expected) in [(0, 1_000, 991), (7, 1_000, 7), (0, 9, 0), (0, 0, 0)] {
        let mut facts = with_the_file(Founding::Permitted(restored(3)));
        (facts.restore.as_mut().unwrap().revision_bump, facts.revision_floor) = (explicit, floor);
        let Step::Found { revision_bump, .. } = act(&facts) else { panic!() };
        assert_eq!(revision_bump, expected, "{explicit} {floor}");
    }
}

#[test]
fn only_an_empty_start_that_replaces_a_restore_goes_to_the_floor() {
    let none = |revision_bump| Restore { revision_bump, staging: Staging::NoBackup, ..excluding() };
    for (restore, expected) in [(Some(none(0)), 999), (Some(none(7)), 0), (None, 0)] {
        let facts = Facts { restore, revision_floor: 1_000, ..restoring(Founding::Permitted(permit(3))) };
        let Step::Found { revision_bump, exclude, .. } = act(&facts) else { panic!() };
        assert_eq!((revision_bump, exclude), (expected, Exclusions::default()));
    }
}

fn excluding() -> Restore {
    Restore { exclude: Exclusions { leased_keys: true, prefixes: ["/sync".to_owned()].into() }, ..restore() }
}

#[test]
fn exclusions_reach_the_founder_or_block_the_restore() {
    let mut facts = Facts { restore: Some(excluding()), ..with_the_file(Founding::Permitted(restored(3))) };
    assert!(matches!(act(&facts), Step::Found { exclude, .. } if exclude == excluding().exclude));
    edit(&mut facts, 0, |report| report.version = "0.4.0".to_owned());
    for founding in [Founding::Staging, Founding::Permitted(restored(3))] {
        assert!(matches!(wait(&Facts { founding, ..facts.clone() }), Wait::ColdUpgradeNeeded { .. }));
    }
}
