use outrigger_proto::higher_level::HigherLevel;
use outrigger_resources::crd::OperationType;
use serde_json::json;

use super::super::cluster_reader::Live;
use super::super::view::tests::{healthy_status, now, seen};
use super::super::view::{OperationView, view};
use super::*;

fn healthy() -> View {
    view(&seen(&healthy_status()), &now())
}

#[test]
fn a_healthy_cluster_fits_on_one_screen() {
    let wanted = "\
RaftCluster shop/orders: Healthy
Cluster:   8f3c0000000000aa
Voters:    3, 3 in sync, quorum 2
Leader:    orders-1 (b1) in term 14, for 60m
Can lose:  1 more voter
Operation: none
Data:      keys 12, leases 2, 4096 bytes

MEMBER     ROLE       HEALTH   MATCH   LAG   CONTACT   NODE     POD       RESTARTS   MESSAGE
orders-0   Follower   Ready    997     3     40ms      node-1   Running   0
orders-1   Leader     Ready    1000    0     -         node-2   Running   2
orders-2   Follower   Ready    1000    0     12ms      node-3   Running   0

Conditions: all healthy
";
    assert_eq!(render(&healthy()), wanted);
}

#[test]
fn a_member_that_the_leader_has_not_heard_from_shows_never() {
    let mut seen = seen(&healthy_status());
    if let Live::Leader(status) = &mut seen.live {
        status.members[2].last_contact_ms = None;
    }
    let text = render(&view(&seen, &now()));
    assert!(text.contains("1000    0     never     node-3"), "{text}");
}

#[test]
fn the_newest_backup_says_what_would_be_lost_without_the_rest() {
    let mut status = healthy_status();
    status["backup"] = json!({"name": "nightly", "lastSuccess": "2026-03-01T09:00:00Z", "revision": 1});
    let text = render(&view(&seen(&status), &now()));
    assert!(text.contains("Backup:    nightly, complete 3h ago, and no key was written since\n"), "{text}");
    status["members"][0]["application"] = json!("Live");
    let text = render(&view(&seen(&status), &now()));
    assert!(text.contains("since; later commands of the application are not in it\n"), "{text}");
}

#[test]
fn the_revisions_that_a_recovery_skips_do_not_count_as_writes() {
    for (backup_revision, expected) in
        [(7, "complete 3h ago\n"), (1000, "complete 3h ago, 2 revisions ago\n")]
    {
        let mut status = healthy_status();
        status["backup"] =
            json!({"name": "nightly", "lastSuccess": "2026-03-01T09:00:00Z", "revision": backup_revision});
        status["recovery"] = json!({
            "attempt": 1, "stage": "Complete", "lastTransitionTime": "2026-03-01T08:00:00Z", "pods": 3,
            "clusterID": "00000000000000c0", "revision": 1000,
        });
        let mut seen = seen(&status);
        if let Live::Leader(said) = &mut seen.live {
            said.revision = 1002;
        }
        let text = render(&view(&seen, &now()));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_cluster_in_trouble_says_what_and_since_when() {
    let mut status = healthy_status();
    status["phase"] = json!("Degraded");
    status["readyReplicas"] = json!(2);
    status["faultTolerance"] = json!(0);
    status["observedGeneration"] = json!(6);
    status["operation"] = json!({"type": "Repair", "member": "orders-2", "step": "orders-2 is\njoining", "startedAt": "2026-03-01T11:59:48Z"});
    status["members"][2] = json!({"name": "orders-2", "role": "Unknown", "health": "Silent", "lag": "Unknown", "message": "the pod has no address yet"});
    status["conditions"][0] = json!({
        "type": "Ready", "status": "False", "reason": "MembersUnwell", "message": "orders-2 is not in sync",
        "lastTransitionTime": "2026-03-01T11:58:50Z",
    });
    let mut seen = seen(&status);
    seen.pods.pop();
    seen.live = Live::Unknown("pods is forbidden (…)".to_owned());
    let wanted = "\
RaftCluster shop/orders: Degraded
Cluster:   8f3c0000000000aa
Voters:    3, 2 in sync, quorum 2
Leader:    orders-1 (b1) in term 14, for 60m
Can lose:  no more: the next loss stops writes
Operation: Repair orders-2: orders-2 is joining (for 12s)
Stale:     the spec is at generation 7, but observedGeneration is 6: is the operator running?
Unheard:   MATCH, LAG and CONTACT need the leader's status: pods is forbidden (…)

MEMBER     ROLE       HEALTH   MATCH   LAG       CONTACT   NODE     POD       RESTARTS   MESSAGE
orders-0   Follower   Ready    -       None      -         node-1   Running   0
orders-1   Leader     Ready    -       None      -         node-2   Running   2
orders-2   -          Silent   -       Unknown   -         -        none      0          the pod has no address yet

CONDITION   STATUS   FOR   REASON          MESSAGE
Ready       False    70s   MembersUnwell   orders-2 is not in sync
";
    assert_eq!(render(&view(&seen, &now())), wanted);
}

#[test]
fn how_many_more_may_be_lost() {
    let rows = [
        (0, false, 0, "no more: no member responds"),
        (3, false, 0, "no more: writes are already blocked"),
        // If the status contradicts itself, the worse case is shown.
        (3, false, 1, "no more: writes are already blocked"),
        (1, true, 0, "no more: the next loss stops writes"),
        (3, true, 1, "1 more voter"),
        (5, true, 2, "2 more voters"),
    ];
    for (voters, available, lose, wanted) in rows {
        let view = View { voters, available, can_lose: lose, ..healthy() };
        assert_eq!(can_lose(&view), wanted, "{voters} {available} {lose}");
    }
    let unfounded = View { voters: 0, cluster_id: None, ..healthy() };
    assert_eq!(can_lose(&unfounded), "nothing yet: there is no cluster to lose");
}

#[test]
fn what_the_lines_say() {
    let scaling = OperationView {
        kind: OperationType::ScaleUp,
        member: None,
        step: "pods: 3 → 5".to_owned(),
        for_seconds: None,
    };
    let higher = HigherLevel { level: 1, next: 2, older: vec!["orders-0 (0.1.0)".to_owned()], in_ms: None };
    let rows: [(View, &str); 7] = [
        (
            View { higher_level: Some(higher), ..healthy() },
            "Level:     1; 2 waits for a newer version of orders-0 (0.1.0)\n",
        ),
        (View { replicas: 5, ..healthy() }, "Voters:    3 (5 wanted), 3 in sync, quorum 2\n"),
        (View { leader: None, ..healthy() }, "Leader:    none\n"),
        (View { cluster_id: None, ..healthy() }, "Cluster:   not bootstrapped yet\n"),
        (View { operation: Some(scaling), ..healthy() }, "Operation: ScaleUp: pods: 3 → 5\n"),
        (
            View { observed_generation: None, ..healthy() },
            "Stale:     no operator has written a status: is it running, and does it watch this namespace?\n",
        ),
        (
            View { phase: Some(Phase::Paused), ..healthy() },
            "Conditions: all healthy, but spec.paused is true: nothing is changed\n",
        ),
    ];
    for (view, wanted) in rows {
        let text = render(&view);
        assert!(text.contains(wanted), "{wanted} is not in\n{text}");
    }
}

#[test]
fn a_leader_that_the_status_does_not_know_yet_is_told_of() {
    let mut status = healthy_status();
    status["leader"]["name"] = json!("orders-0");
    let text = render(&view(&seen(&status), &now()));
    assert!(
        text.contains(
            "Leader:    orders-1 (b1) in term 14, as it reports itself; the status still says orders-0\n"
        ),
        "{text}"
    );
}

#[test]
fn a_cluster_without_pods_is_no_empty_table() {
    let text = render(&View { members: Vec::new(), ..healthy() });
    assert!(text.contains("\nThere are no pods and no members yet.\n"), "{text}");
}

#[test]
fn a_hibernated_cluster_looks_neither_new_nor_broken() {
    let text = render(&View { phase: Some(Phase::Hibernated), voters: 0, members: Vec::new(), ..healthy() });
    assert!(text.contains("nothing: the cluster is hibernated"), "{text}");
    assert!(text.contains("stopped until spec.hibernated is false"), "{text}");
}

#[test]
fn only_a_passed_verification_is_shown_as_verified() {
    for passed in [true, false] {
        let mut status = healthy_status();
        let last = json!({"passed": passed, "completedAt": "2026-03-01T09:00:00Z", "message": "a.db"});
        status["backup"] = json!({"verification": last});
        let text = render(&view(&seen(&status), &now()));
        assert_eq!(text.contains("Verified:  2026-03-01T09:00:00Z: a.db\n"), passed, "{text}");
    }
}
