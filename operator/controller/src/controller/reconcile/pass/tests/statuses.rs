//! The status for each state of the members and each problem, and for each pair of problems. `UPDATE=1` records them.

use std::fmt::Write as _;

use super::*;

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/controller/reconcile/pass/tests/statuses.txt");

type Change = fn(&FakeApi);

const STATES: [(&str, Change); 9] = [
    ("healthy", |_| {}),
    ("unreachable", |api| members(api, ["serving", "serving", "silent"])),
    ("faulted", |api| members(api, ["serving", "serving", "faulted"])),
    ("quorum lost", |api| {
        members(api, ["serving", "silent", "silent"]);
        // The pods are ready, so a new loss would be reported only after some seconds.
        edit(api, CLUSTER, |cluster| {
            let conditions = cluster["status"]["conditions"].as_array_mut().unwrap();
            let lost = conditions.iter_mut().find(|found| found["type"] == "QuorumLost").unwrap();
            (lost["status"], lost["reason"]) = (json!("True"), json!("QuorumSilent"));
        });
    }),
    ("bootstrapping", |api| {
        members(api, ["empty", "empty", "silent"]);
        edit(api, CLUSTER, |cluster| cluster["status"] = json!({}));
    }),
    ("outdated", |api| edit(api, SET, |set| set["status"]["updateRevision"] = json!("b"))),
    ("crashing", |api| {
        let state = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        let app = json!({"name": "app", "ready": false, "restartCount": 9, "state": state});
        (0..3).for_each(|ordinal| pod(api, ordinal, |pod| pod["status"]["containerStatuses"] = json!([app])));
    }),
    ("paused", |api| spec(api, "paused", json!(true))),
    ("hibernated", |api| {
        spec(api, "hibernated", json!(true));
        edit(api, SET, |set| set["spec"]["replicas"] = json!(0));
        api.put(&format!("{CORE}/pods"), list(&[]));
    }),
];

const PROBLEMS: [(&str, Change); 16] = [
    ("changed Service", |api| {
        edit(api, &format!("{CORE}/services/orders-client"), |it| it["spec"] = json!({}))
    }),
    ("starting pod", |api| pod(api, 0, |pod| pod["status"]["phase"] = json!("Pending"))),
    ("unready application", |api| {
        pod(api, 2, |pod| pod["status"]["containerStatuses"][0]["ready"] = json!(false))
    }),
    ("growing PVCs", |api| spec(api, "storage", json!({"size": "9Gi"}))),
    ("missing class", |api| spec(api, "storage", json!({"size": "4Gi", "storageClassName": "none"}))),
    ("missing certificate", |api| spec(api, "tls", json!({"secretName": "own"}))),
    ("auth", |api| spec(api, "auth", json!({"enabled": true}))),
    ("learner", |api| spec(api, "learners", json!(1))),
    ("leader Service", |api| spec(api, "leaderService", json!({"key": "leader"}))),
    ("skipped restore", |api| spec(api, "bootstrap", json!({"restoreFrom": {"backup": "monday"}}))),
    ("name conflict", |api| {
        api.put(
            &format!("{CORE}/configmaps/orders-client"),
            json!({"metadata": owned("orders-client", "2")}),
        );
    }),
    ("refused template", |api| {
        spec(api, "template", json!({"spec": {"contaners": []}}));
        api.reject_applies(SET);
    }),
    ("wrong headless Service", |api| {
        spec(api, "serviceName", json!("own"));
        api.put(&format!("{CORE}/services/own"), json!({"metadata": {"name": "own"}, "spec": {}}));
    }),
    ("invalid template", |api| spec(api, "template", json!({"spec": {"hostNetwork": true}}))),
    ("invalid size", |api| spec(api, "replicas", json!(4))),
    ("invalid bootstrap state", |api| {
        edit(api, CLUSTER, |cluster| cluster["status"]["founding"] = json!({"state": "Latched"}));
    }),
];

fn edit(api: &FakeApi, path: &str, change: impl FnOnce(&mut Value)) {
    let mut object = api.get(path).unwrap();
    change(&mut object);
    api.put(path, object);
}

fn spec(api: &FakeApi, field: &str, value: Value) {
    edit(api, CLUSTER, |cluster| cluster["spec"][field] = value);
}

fn pod(api: &FakeApi, ordinal: usize, change: impl FnOnce(&mut Value)) {
    edit(api, &format!("{CORE}/pods"), |pods| pods["items"].get_mut(ordinal).map_or((), change));
}

fn members(api: &FakeApi, states: [&str; 3]) {
    for (ordinal, state) in states.into_iter().enumerate() {
        pod(api, ordinal, |pod| pod["metadata"]["annotations"]["member"] = json!(state));
    }
}

#[tokio::test]
async fn sidecars_that_are_too_old_keep_their_template_until_a_hibernation() {
    let api = healthy().await;
    members(&api, ["unsupported"; 3]);
    spec(&api, "sidecar", json!({"image": "outrigger:next"}));
    let image = || api.get(SET).unwrap()["spec"]["template"]["spec"]["containers"][0]["image"].take();
    let status = reconcile(&api).await;
    assert_eq!((status.phase, image()), (Some(Phase::Stalled), json!("example.test/outrigger:1")));
    assert!(message(&status, "Stalled").unwrap().contains("on version 0.3.0"), "{status:?}");
    spec(&api, "hibernated", json!(true));
    reconcile(&api).await;
    assert_eq!(api.get(SET).unwrap()["spec"]["replicas"], 0);
    reconcile(&api).await;
    assert_eq!(image(), "outrigger:next");
}

/// Three ready pods with serving members, and the objects that the operator creates for them.
async fn healthy() -> FakeApi {
    let api = api(&json!({"access": {}, "storage": {"size": "4Gi"}}));
    api.create_on_apply();
    api.remove(SET);
    let pods = [0, 1, 2].map(|ordinal| {
        let name = format!("orders-{ordinal}");
        let ready = |name| json!([{"name": name, "ready": true, "state": {"running": {}}}]);
        json!({
            "metadata": {"name": name, "labels": {"controller-revision-hash": "a"}, "annotations": {"member": "serving"}},
            "status": {"phase": "Running", "initContainerStatuses": ready(build::SIDECAR), "containerStatuses": ready("app")},
        })
    });
    api.put(&format!("{CORE}/pods"), list(&pods));
    reconcile(&api).await;
    edit(&api, SET, |set| {
        (set["metadata"]["uid"], set["status"]) = (json!("1"), json!({"updateRevision": "a"}))
    });
    let claims = [0, 1, 2].map(|ordinal| {
        pod(&api, ordinal, |pod| {
            pod["metadata"]["ownerReferences"] = owned("", "1")["ownerReferences"].take()
        });
        let mut claim = api.get(SET).unwrap()["spec"]["volumeClaimTemplates"][0].take();
        let name = build::claim_name(&format!("orders-{ordinal}"));
        claim["metadata"]["name"] = json!(name);
        claim["spec"]["volumeName"] = json!(name);
        claim["status"] = json!({"phase": "Bound", "capacity": {"storage": "4Gi"}});
        api.put(&format!("{CORE}/persistentvolumeclaims/{name}"), claim);
        api.get(&format!("{CORE}/persistentvolumeclaims/{name}")).unwrap()
    });
    // The fake API server does not update lists, so a patch of a listed PVC must not name a version.
    let claims = claims.map(|mut claim| {
        claim["metadata"]["resourceVersion"].take();
        claim
    });
    api.put(&format!("{CORE}/persistentvolumeclaims"), list(&claims));
    assert_eq!(reconcile(&api).await.phase, Some(Phase::Healthy));
    api
}

/// The phase, the three summary conditions, and the other conditions that are true. A false one has a `!`.
fn summary(status: &RaftClusterStatus) -> String {
    let mut conditions = Vec::from_iter(&status.conditions);
    let rank = |kind: &str| ["Ready", "Reconciling", "Stalled"].iter().position(|first| *first == kind);
    conditions.retain(|found| found.status == "True" || rank(&found.type_).is_some());
    conditions.retain(|found| !matches!(found.type_.as_str(), "Available" | "OpenAccess"));
    conditions.sort_by_key(|found| (rank(&found.type_).unwrap_or(3), &found.type_));
    let conditions = conditions.iter().map(|found| {
        format!("{}{}={}", if found.status == "True" { "" } else { "!" }, found.type_, found.reason)
    });
    format!("{:?} {}", status.phase.unwrap_or(Phase::Founding), Vec::from_iter(conditions).join(" "))
}

#[tokio::test]
async fn statuses_are_as_recorded() {
    let (healthy, mut statuses) = (healthy().await, String::new());
    let mut cases = Vec::new();
    for state in &STATES {
        cases.push(vec![state]);
        for (at, problem) in PROBLEMS.iter().enumerate() {
            cases.push(vec![state, problem]);
            let seconds = PROBLEMS[at + 1..].iter().filter(|_| state.0 == "healthy");
            cases.extend(seconds.map(|second| vec![state, problem, second]));
        }
    }
    for case in cases {
        let api = healthy.copy();
        case.iter().for_each(|(_, change)| change(&api));
        let (tools, mut memory) = (tools(&api, false), Memory::default());
        let name = Vec::from_iter(case.iter().map(|(name, _)| *name)).join(" + ");
        // The second reconcile sees what the first one wrote.
        let mut lines = Vec::new();
        for _ in 0..2 {
            let wait = pass(&tools, ("shop", "orders"), &mut memory).await;
            // A step that calls a member fails, after the status is written.
            assert!(matches!(wait, Ok(_) | Err(PassError::Admin(_))), "{name}: {wait:?}");
            lines.push(summary(&status_of(&api)));
        }
        lines.dedup();
        writeln!(statuses, "{name}: {}", lines.join(", then ")).unwrap();
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(GOLDEN, &statuses).unwrap();
    }
    let golden = std::fs::read_to_string(GOLDEN).unwrap();
    let changed = Vec::from_iter(statuses.lines().zip(golden.lines()).filter(|(now, before)| now != before));
    assert!(statuses == golden, "statuses differ; UPDATE=1 records them: {changed:#?}");
}

#[tokio::test]
async fn a_leader_service_without_an_endpoint_is_degraded_after_30_seconds_if_it_had_a_leader() {
    let api = healthy().await;
    spec(&api, "leaderService", json!({"key": "leader"}));
    let since = async || reconcile(&api).await.leader_service.unwrap().no_endpoint_since;
    assert_eq!((since().await, since().await), (None, None), "it never had a leader");

    let service = |field: &str, value| edit(&api, CLUSTER, |it| it["status"]["leaderService"][field] = value);
    service("pod", json!("orders-1"));
    assert!(since().await.is_some());
    assert_eq!(message(&reconcile(&api).await, "Degraded"), None, "a failover may still be in progress");

    service("noEndpointSince", json!(Time(Timestamp::now() - Duration::from_secs(31))));
    let status = reconcile(&api).await;
    assert_eq!((status.phase, reason(&status, "Degraded")), (Some(Phase::Degraded), "NoLeaderEndpoint"));

    let hibernated = api.copy();
    STATES.iter().filter(|(name, _)| *name == "hibernated").for_each(|(_, change)| change(&hibernated));
    let status = reconcile(&hibernated).await;
    assert_eq!((status.phase, message(&status, "Degraded")), (Some(Phase::Hibernated), None));
    let service = status.leader_service.unwrap();
    assert_eq!((service.had_leader, service.no_endpoint_since), (true, None));

    spec(&api, "leaderService", json!({"key": "other"}));
    assert_eq!(since().await, None, "nobody has held the new key");
}

#[tokio::test]
async fn role_labels_are_removed_once_the_status_has_no_leader_service() {
    let (api, path) = (healthy().await, format!("{CORE}/pods/orders-1"));
    pod(&api, 1, |pod| {
        pod["metadata"]["labels"][build::LEADER_LABEL] = json!("orders");
        pod["metadata"]["annotations"]["outrigger.dev/leader-stamp"] = json!("{}");
        api.put(&path, pod.clone());
    });
    edit(&api, CLUSTER, |cluster| cluster["status"]["leaderService"] = json!({"name": "orders-leader"}));
    let is_marked = || api.get(&path).unwrap().to_string().contains("outrigger.dev/leader-");
    assert_eq!(reconcile(&api).await.leader_service, None);
    assert!(is_marked(), "the routers would put the labels back");
    reconcile(&api).await;
    assert!(!is_marked());
}

/// The write is what rejects an operator that has lost its Lease, so it must precede the step, also if nothing else has changed.
#[tokio::test]
async fn every_disruption_changes_the_status_before_it_happens() {
    let api = healthy().await;
    spec(&api, "hibernated", json!(true));
    let running = api.get(SET).unwrap();
    for disruptions in 1..=2 {
        api.put(SET, running.clone());
        assert_eq!(reconcile(&api).await.disruptions, disruptions);
        assert_eq!(api.get(SET).unwrap()["spec"]["replicas"], 0);
    }
    api.put(SET, running);
    api.refuse(&format!("{CLUSTER}/status"), 409);
    let error = pass(&tools(&api, false), ("shop", "orders"), &mut Memory::default()).await.unwrap_err();
    assert!(error.is_conflict(), "{error}");
    assert_eq!(api.get(SET).unwrap()["spec"]["replicas"], 3);
}
