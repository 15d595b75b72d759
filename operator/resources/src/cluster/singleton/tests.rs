use outrigger_plan::decide::fixture::healthy;
use serde_json::json;

use super::*;
use crate::cluster::status::{self, Context};
use crate::crd::conditions::READY;
use crate::crd::{self, RaftCluster, RaftClusterStatus};

/// Candidates as pod, token and phase, on a lease of 5 s that was just renewed.
fn response(candidates: &[(&str, i64, &str)]) -> SingletonResponse {
    let candidate = |&(member, token, phase): &(&str, i64, &str)| SingletonCandidate {
        member: member.to_owned(),
        token,
        phase: phase.to_owned(),
    };
    SingletonResponse {
        candidates: candidates.iter().map(candidate).collect(),
        ttl_seconds: 5,
        left_seconds: 4,
    }
}

fn with_standby(mut active: SingletonResponse) -> SingletonResponse {
    active.candidates.extend(response(&[("orders-1", 99, "standby")]).candidates);
    active
}

fn reconcile(
    mut facts: Facts,
    response: Option<SingletonResponse>,
    previous: &RaftClusterStatus,
    second: i64,
) -> RaftClusterStatus {
    let spec = json!({"singleton": {"container": "a"}, "template": {"spec": {"containers": [{"name": "a", "command": ["a"]}]}}});
    let wanted = validate::read(&RaftCluster::new("orders", serde_json::from_value(spec).unwrap()))
        .0
        .singleton
        .unwrap();
    let now = Time(Timestamp::from_second(second).unwrap());
    let before = previous.singleton.clone().unwrap_or_default();
    let pod = |version: &str| -> Pod {
        serde_json::from_value(
            json!({"metadata": {"uid": version, "annotations": {PROGRAM_VERSION_ANNOTATION: version}}}),
        )
        .unwrap()
    };
    let (old, new) = (pod("old"), pod(&wanted.version));
    let pods = [(PodId::main(0), &old), (PodId::main(1), &new), (PodId::main(2), &old)].into();
    let found =
        observe(&Observed { wanted: &wanted, response, pods, previous: before, now: now.0 }, &mut facts);
    let context = Context { previous, generation: Some(1), now: &now };
    let mut findings = Findings::default();
    let mut status = status::draft(&facts, &Decision::Settled, &mut findings, context);
    status.singleton = Some(record(&found, &facts, &Decision::Settled));
    find(&mut findings, &mut status, &facts, None);
    findings.write(&mut status, context);
    status
}

fn condition(status: &RaftClusterStatus, kind: &str) -> String {
    let found = status.conditions.iter().find(|found| found.type_ == kind).unwrap();
    format!("{} {}: {}", found.status, found.reason, found.message)
}

#[test]
fn the_cluster_is_ready_only_while_the_program_is() {
    let held =
        SingletonResponse { ttl_seconds: 120, left_seconds: 100, ..response(&[("orders-0", 5, "held")]) };
    let unrenewed = SingletonResponse { left_seconds: 2, ..response(&[("orders-0", 5, "verified")]) };
    for (response, phase, ready) in [
        (response(&[("orders-0", 5, "verified")]), crd::Phase::Healthy, "True"),
        (response(&[("orders-0", 5, "")]), crd::Phase::Healthy, "True"),
        (response(&[]), crd::Phase::Degraded, "runs in no pod"),
        (response(&[("orders-0", 5, "starting")]), crd::Phase::Reconciling, "has not passed its probes"),
        (response(&[("orders-0", 5, "stopping")]), crd::Phase::Reconciling, "is stopping in orders-0"),
        (response(&[("orders-2", 5, "verified")]), crd::Phase::Degraded, "orders-2, which is not ready"),
        (
            response(&[("orders-0", 5, ""), ("orders-0", 9, "")]),
            crd::Phase::Degraded,
            "expires at 1970-01-01T00:00:05Z",
        ),
        (unrenewed, crd::Phase::Degraded, "expires at 1970-01-01T00:00:03Z"),
        (held, crd::Phase::Degraded, "expires at 1970-01-01T00:01:41Z"),
    ] {
        let response = if response.candidates.is_empty() { response } else { with_standby(response) };
        let mut facts = healthy(3);
        facts.pods.get_mut(&PodId::main(2)).unwrap().containers_ready = false;
        let status = reconcile(facts.clone(), Some(response), &RaftClusterStatus::default(), 0);
        let found = condition(&status, READY);
        assert!(
            found.contains(ready) && (ready == "True" || found.starts_with("False ProgramNotReady")),
            "{found}"
        );
        assert_eq!(status.phase, Some(phase), "{found}");
        assert_eq!(reconcile(facts, None, &status, 1), status, "one failed call changes nothing");
    }
}

#[test]
fn the_cluster_is_degraded_unless_another_pod_can_take_over() {
    let (active, updated, old) =
        (("orders-0", 5, "verified"), ("orders-1", 6, "standby"), ("orders-2", 7, "standby"));
    let after = |previous: &RaftClusterStatus, candidates: &[(&str, i64, &str)]| {
        reconcile(healthy(3), Some(response(candidates)), previous, 0)
    };
    let summary = |status: &RaftClusterStatus| {
        (status.singleton.as_ref().unwrap().standbys.join(" "), status.fault_tolerance, status.phase.unwrap())
    };
    let healthy_status = after(&RaftClusterStatus::default(), &[active, old, updated]);
    assert_eq!(summary(&healthy_status), ("orders-1 orders-2".to_owned(), 1, crd::Phase::Healthy));

    let alone = after(&healthy_status, &[active, ("stranger", 8, "standby")]);
    assert_eq!(summary(&alone), (String::new(), 0, crd::Phase::Degraded));
    assert!(
        condition(&alone, DEGRADED)
            .starts_with("True NoStandby: no standby works, so the program would not fail over")
    );
    assert!(condition(&alone, READY).starts_with("False NoStandby"));

    let trying = after(&healthy_status, &[("orders-1", 6, "starting"), ("orders-0", 8, "standby")]);
    let failed = after(&trying, &[("orders-0", 8, "verified"), ("orders-1", 9, "standby")]);
    assert_eq!(summary(&failed), (String::new(), 0, crd::Phase::Degraded));
    assert!(condition(&failed, DEGRADED).ends_with("the new version has failed"));

    let single = reconcile(healthy(1), Some(response(&[active])), &RaftClusterStatus::default(), 0);
    assert_eq!(summary(&single), (String::new(), 0, crd::Phase::Healthy), "the spec asks for no standby");
}

#[test]
fn the_files_owner_is_new_only_when_the_files_are() {
    let set = |command: &[&str], owner: Option<&str>| {
        let env = Vec::from_iter(owner.map(|owner| json!({"name": "OUTRIGGER_FILES_OWNER", "value": owner})));
        let command = [&["/outrigger-elect/outrigger", "elect"], command].concat();
        let pod = json!({"containers": [{"name": "a", "command": command, "env": env}]});
        Some(serde_json::from_value(json!({"spec": {"selector": {}, "template": {"spec": pod}}})).unwrap())
    };
    for (has_files, set, recorded, expected) in [
        (true, None, None, Some("uid/7")),
        (true, None, Some("uid/1"), Some("uid/1")),
        (true, set(&["--files=/v", "--"], Some("orphaned/1")), None, Some("orphaned/1")),
        (true, set(&["--files=/v", "--"], None), None, Some("")),
        (true, None, Some(""), Some("")),
        (true, set(&["--", "--files=/v"], None), None, Some("uid/7")),
        (false, set(&["--files=/v", "--"], Some("uid/1")), Some("uid/1"), None),
    ] {
        let singleton = json!({"container": "a", "files": has_files.then(|| json!({"volume": "v"}))});
        let cluster = json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"uid": "uid", "generation": 7},
            "spec": {"singleton": singleton}, "status": {"singleton": {"filesOwner": recorded}},
        });
        let found = files::owner(&serde_json::from_value(cluster).unwrap(), set.as_ref());
        assert_eq!(found.as_deref(), expected, "{set:?} {recorded:?}");
    }
}

#[test]
fn a_lost_member_does_not_hide_when_the_lease_ends() {
    let mut facts = healthy(3);
    facts.pods.remove(&PodId::main(2));
    let held =
        SingletonResponse { ttl_seconds: 120, left_seconds: 100, ..response(&[("orders-2", 5, "held")]) };
    let found = condition(&reconcile(facts, Some(held), &RaftClusterStatus::default(), 0), DEGRADED);
    assert!(found.starts_with("True") && found.contains("expires at 1970-01-01T00:01:41Z"), "{found}");
}

#[test]
fn repeated_handovers_degrade_the_cluster_for_five_minutes_unless_it_is_updated() {
    for (is_updating, expected) in [(false, "True RepeatedHandovers"), (true, "False")] {
        let mut facts = healthy(3);
        facts.pods.get_mut(&PodId::main(2)).unwrap().outdated = is_updating;
        let at = |token, previous: &RaftClusterStatus, second| {
            reconcile(
                facts.clone(),
                Some(with_standby(response(&[("orders-0", token, "verified")]))),
                previous,
                second,
            )
        };
        let third = (0..4).fold(RaftClusterStatus::default(), |status, token| at(token, &status, token * 10));
        assert!(condition(&third, DEGRADED).starts_with("False"));
        let fourth = at(4, &third, 40);
        assert!(condition(&fourth, DEGRADED).starts_with(expected));
        assert_eq!(at(4, &fourth, 309), fourth, "the status is stable");
        assert!(condition(&at(4, &fourth, 310), DEGRADED).starts_with("False"));
    }
}

#[test]
fn the_files_figures_outlast_a_run_but_its_problems_do_not() {
    let run = |token| SingletonStatus {
        pod: Some("orders-0".to_owned()),
        token: Some(token),
        ..SingletonStatus::default()
    };
    let mut previous = run(5);
    let mut observe = |token: i64, report: Option<serde_json::Value>, second: i64| {
        let report = report.map(|report| report.to_string().into_bytes());
        let files = files::observe(
            &run(token),
            &previous,
            report.as_deref(),
            Timestamp::from_second(second).unwrap(),
        );
        previous = SingletonStatus { files, ..run(token) };
        previous.files.as_ref().map(|files| (files.revision, files.blocked.is_some()))
    };
    let report = |token, revision| {
        Some(json!({"token": token, "revision": revision, "storedAt": revision, "blocked": "x"}))
    };
    assert_eq!(observe(5, None, 100), None);
    assert_eq!(observe(5, report(5, 100), 100), Some((100, true)));
    assert_eq!(observe(5, report(5, 110), 114), Some((100, true)));
    assert_eq!(observe(5, report(5, 110), 115), Some((110, true)));
    assert_eq!(observe(5, None, 200), Some((110, true)));
    assert_eq!(observe(6, report(5, 190), 200), Some((110, false)));
    assert_eq!(observe(6, report(6, 0), 200), Some((110, true)));
}

#[test]
fn blocked_files_and_a_failed_upgrade_are_in_the_conditions() {
    let conditions = |files: serde_json::Value, decision: Decision| {
        let trial = json!({"version": "new", "podUID": "u", "replacedToken": 1, "failure": "Stopped"});
        let found = serde_json::from_value(
            json!({"pod": "orders-0", "state": "Ready", "trial": trial, "files": files}),
        )
        .unwrap();
        let now = Time(Timestamp::UNIX_EPOCH);
        let context = Context { previous: &RaftClusterStatus::default(), generation: Some(1), now: &now };
        let mut findings = Findings::default();
        let mut status = status::draft(&healthy(3), &decision, &mut findings, context);
        find_program(&mut findings, &found);
        findings.write(&mut status, context);
        [READY, DEGRADED].map(|kind| condition(&status, kind))
    };
    let with = |field: &str, value| json!({"bytes": 1, "count": 1, "revision": 9, field: value});
    let blocked = conditions(with("blocked", json!("full")), Decision::Settled);
    assert_eq!(blocked, ["False FilesBlocked: in orders-0, full", "True FilesBlocked: in orders-0, full"]);
    let [ready, degraded] = conditions(with("warnings", json!(["a", "b"])), Decision::Settled);
    assert!(ready.starts_with("True") && degraded == "True FilesAtRisk: a; b", "{ready} {degraded}");
    let upgrades = json!([{"version": "new", "revision": 3}, {"version": "new", "revision": 7}, {"version": "old", "revision": 8}]);
    let failed = crate::cluster::plan::Wait::NewVersionFailed {
        pod: "orders-1".to_owned(),
        problem: "exited".to_owned(),
    };
    let [ready, _] = conditions(with("upgrades", upgrades), Decision::Wait(failed.clone()));
    assert!(ready.contains("revision 7 has those from before the handover"), "{ready}");
    let unstored = json!([{"version": "new", "revision": 7, "unstored": true}]);
    let [ready, _] = conditions(with("upgrades", unstored), Decision::Wait(failed));
    assert!(ready.contains("is kept, with the files from before the handover"), "{ready}");
}

#[test]
fn the_latency_changes_with_the_figures_or_clearly_and_at_most_every_15_seconds() {
    let run =
        SingletonStatus { pod: Some("orders-0".to_owned()), token: Some(5), ..SingletonStatus::default() };
    let mut previous = run.clone();
    // Returns the mean wait if the status must be written.
    let mut observe = |revision: i64, wait_micros: Option<u64>, second: i64| {
        let mut waits = outrigger_settings::files::Waits::default();
        if let Some(micros) = wait_micros {
            waits.add(Duration::from_micros(micros));
        }
        let report =
            json!({"token": 5, "revision": revision, "storedAt": 1, "metrics": {"recentWaits": waits}});
        let now = Timestamp::from_second(second).unwrap();
        let files = files::observe(&run, &previous, Some(report.to_string().as_bytes()), now);
        let is_written = files != previous.files;
        previous.files = files;
        is_written.then(|| previous.files.as_ref()?.latency.map(|latency| latency.mean_microseconds))
    };
    assert_eq!(observe(7, Some(2_000), 100), Some(Some(2_000)));
    assert_eq!(observe(8, Some(90_000), 114), None);
    assert_eq!(observe(8, Some(2_100), 115), Some(Some(2_100)));
    assert_eq!(observe(8, Some(2_200), 130), None, "a small change alone is not written");
    assert_eq!(observe(8, Some(90_000), 131), Some(Some(90_000)), "reads change no revision");
    assert_eq!(observe(9, Some(90_000), 145), None);
    assert_eq!(observe(9, None, 146), Some(None));
    assert_eq!(observe(9, None, 9_000), None);
}

/// The reports of `orders-0` and the following pods. Null stands for a wrapper that does not respond.
fn reports(all: &[serde_json::Value]) -> nodes::Reports {
    let json = |report: &serde_json::Value| (!report.is_null()).then(|| report.to_string().into_bytes());
    all.iter().enumerate().map(|(ordinal, report)| (format!("orders-{ordinal}"), json(report))).collect()
}

/// The conditions `Ready` and `Degraded` of a cluster whose members are healthy.
fn conditions_with(singleton: &SingletonStatus) -> [String; 2] {
    let now = Time(Timestamp::UNIX_EPOCH);
    let context = Context { previous: &RaftClusterStatus::default(), generation: Some(1), now: &now };
    let (facts, mut findings) = (healthy(3), Findings::default());
    let mut status = status::draft(&facts, &Decision::Settled, &mut findings, context);
    status.singleton = Some(singleton.clone());
    find(&mut findings, &mut status, &facts, None);
    findings.write(&mut status, context);
    [READY, DEGRADED].map(|kind| condition(&status, kind))
}

fn serving() -> SingletonStatus {
    serde_json::from_value(json!({"pod": "orders-0", "state": "Ready", "standbys": ["orders-1"]})).unwrap()
}

#[test]
fn limitations_are_merged_outlast_a_failed_call_and_are_no_fault() {
    let (mut status, mut facts) = (serving(), healthy(3));
    nodes::observe(&mut status, &reports(&[json!({}), json!({})]), &mut facts);
    assert_eq!(status, serving(), "an older wrapper reports none");

    let (both, one) = (json!({"limitations": ["b", "a"]}), json!({"limitations": ["b"]}));
    nodes::observe(&mut status, &reports(&[both, one.clone()]), &mut facts);
    let summary = files::summary(status.files.as_ref().unwrap());
    assert_eq!(summary, "none are stored yet; in orders-0, a; in orders-0, orders-1, b");
    let [ready, degraded] = conditions_with(&status);
    assert!(ready.starts_with("True") && degraded.starts_with("False"), "{ready} {degraded}");

    let before = status.clone();
    nodes::observe(&mut status, &reports(&[json!(null), one]), &mut facts);
    assert_eq!(status, before);
    nodes::observe(&mut status, &reports(&[json!({})]), &mut facts);
    assert_eq!(status.files.unwrap().limitations, []);
}

#[test]
fn an_unfit_pod_is_no_standby_and_is_named_with_its_reason_even_if_no_pod_leads() {
    let mut facts = healthy(3);
    facts.rollout.singleton = Some(Singleton::default());
    let unfit = json!({"unfit": "no watches"});
    let mut status = serving();
    for of_standby in [unfit.clone(), json!(null)] {
        nodes::observe(&mut status, &reports(&[json!({}), of_standby]), &mut facts);
        assert_eq!(facts.rollout.singleton.as_ref().unwrap().unfit, BTreeSet::from([PodId::main(1)]));
        let [ready, degraded] = conditions_with(&status);
        assert!(
            ready.starts_with("False NoStandby") && ready.ends_with("orders-1 cannot serve the files"),
            "{ready}"
        );
        assert_eq!(degraded, "True PodUnfit: orders-1 cannot lead: no watches");
    }
    nodes::observe(&mut status, &reports(&[json!({}), json!({})]), &mut facts);
    assert!(facts.rollout.singleton.as_ref().unwrap().unfit.is_empty());

    let mut vacant = SingletonStatus::default();
    nodes::observe(&mut vacant, &reports(&[unfit.clone(), unfit]), &mut facts);
    let [ready, degraded] = conditions_with(&vacant);
    assert!(ready.ends_with("runs in no pod: orders-0, orders-1 cannot serve the files"), "{ready}");
    assert_eq!(degraded, "True PodUnfit: orders-0, orders-1 cannot lead: no watches");
}
