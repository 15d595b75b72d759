use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::in_place::{PATCHED_AT_ANNOTATION, REPLACED_ANNOTATION};
use outrigger_resources::cluster::status::Context;
use outrigger_resources::crd::{Health, Lag, MemberRole, MemberStatus, RaftClusterStatus};
use serde_json::{Value, json};

use super::*;

fn now() -> Timestamp {
    "2026-01-01T12:00:00Z".parse().unwrap()
}

/// `orders-0`, whose sidecar has this state and last state, and a limit of memory as after a LimitRange.
fn pod(limit: &str, state: &Value, last: &Value) -> KubePod {
    let status = json!({"name": SIDECAR, "ready": false, "image": "", "imageID": "", "restartCount": 3, "state": state, "lastState": last});
    let sidecar = json!({"name": SIDECAR, "args": ["run", "--quota-bytes=536870912"], "resources": {"limits": {"memory": limit}}});
    let value = json!({"metadata": {"name": "orders-0"}, "spec": {"containers": [], "initContainers": [sidecar]},
        "status": {"initContainerStatuses": [status]}});
    serde_json::from_value(value).unwrap()
}

fn end(code: i32, reason: &str, at: &str) -> Value {
    json!({"terminated": {"exitCode": code, "reason": reason, "finishedAt": at}})
}

#[test]
fn a_replaced_sidecar_is_reported_only_if_its_successor_does_not_start() {
    let prefix = format!("container {SIDECAR} has not started with its new image: ");
    for (patched, event, expected) in [
        (now().to_string(), None, None),
        (now().to_string(), Some("Failed to pull"), Some("Failed to pull")),
        (JUST_NOW.to_owned(), None, Some("see the pod's Events")),
    ] {
        let mut pod = pod("64Mi", &end(137, "Error", JUST_NOW), &json!({}));
        pod.status.as_mut().unwrap().init_container_statuses.as_mut().unwrap()[0].container_id =
            Some("a".into());
        pod.annotations_mut().insert(REPLACED_ANNOTATION.into(), "a".into());
        pod.annotations_mut().insert(PATCHED_AT_ANNOTATION.into(), patched);
        let text = trouble(&pod, event, now()).map(|trouble| trouble.text);
        assert_eq!(text, expected.map(|why| format!("{prefix}{why}")));
    }
}

const JUST_NOW: &str = "2026-01-01T11:55:00Z";
const LONG_AGO: &str = "2026-01-01T11:45:00Z";

#[test]
fn why_a_container_ended_is_told_while_it_is_down_and_for_a_while_after() {
    let running = json!({"running": {}});
    let crashing = json!({"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}});
    let pulling = json!({"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}});
    let killed = end(137, "OOMKilled", JUST_NOW);
    let rows = [
        (&running, killed.clone(), None, Some("ran out of memory (OOMKilled; its limit is 64Mi)")),
        (&running, end(137, "OOMKilled", LONG_AGO), None, None),
        (&crashing, end(3, "Error", LONG_AGO), None, Some("terminated with exit code 3 (Error)")),
        (
            &running,
            end(137, "Error", JUST_NOW),
            Some("Container x failed liveness probe, will be restarted"),
            Some("terminated with exit code 137 (Container x failed liveness probe, will be restarted)"),
        ),
        (&pulling, json!({}), None, Some("waits: ImagePullBackOff: no such image")),
        (&killed, json!({}), None, Some("ran out of memory (OOMKilled; its limit is 64Mi)")),
        (&running, json!({}), None, None),
    ];
    for (state, last, probe, wanted) in rows {
        let said = trouble(&pod("64Mi", state, &last), probe, now()).map(|trouble| trouble.text);
        let wanted = wanted.map(|wanted| format!("container {SIDECAR} {wanted}"));
        assert_eq!(said, wanted, "{state} {last}");
    }
}

#[test]
fn the_kubelet_warning_is_part_of_containers_failing() {
    let previous = RaftClusterStatus::default();
    let context = Context { previous: &previous, generation: Some(1), now: &Time(now()) };
    for (state, expected) in
        [(end(1, "Error", JUST_NOW), "(Error); warning"), (json!({"running": {}}), "orders-0: warning")]
    {
        let observed = Observed {
            pods: [(PodId::main(0), pod("2Gi", &state, &json!({})))].into(),
            restart_warnings: [(PodId::main(0), "warning".to_owned())].into(),
            ..Observed::default()
        };
        let (mut status, mut findings) = (previous.clone(), Findings::default());
        find(&mut findings, &[&observed], 0, now());
        findings.write(&mut status, context);
        assert_eq!(status.conditions[0].type_, "ContainersFailing");
        assert!(status.conditions[0].message.ends_with(expected), "{:?}", status.conditions);
    }
}

#[test]
fn an_init_container_that_is_done_is_no_trouble() {
    let done = end(0, "Completed", JUST_NOW);
    assert_eq!(trouble(&pod("2Gi", &done, &json!({})), None, now()), None);
}

#[test]
fn the_limit_must_cover_the_keys_in_memory_and_not_the_quota() {
    let limited = |limit: &str, keyspace_mib: u64| {
        too_small(&pod(limit, &json!({"running": {}}), &json!({})), keyspace_mib << 20)
    };
    assert_eq!((limited("128Mi", 0), limited("128Mi", 4), limited("512Mi", 196)), (None, None, None));
    assert!(limited("64Mi", 0).unwrap().contains("is 64Mi, and it may need 128Mi with its data"));
    assert!(limited("512Mi", 197).unwrap().contains("may need 520Mi"));
    assert_eq!(limited("512Mi", 197), limited("512Mi", 200));
}

#[test]
fn the_keys_of_a_singletons_files_need_less_memory_than_others() {
    let sidecar = json!({"name": SIDECAR, "args": ["--quota-bytes=49392123904"], "resources": {"limits": {"memory": "256Mi"}}});
    let program = json!({"name": "app", "command": ["/outrigger-elect/outrigger", "elect", "--files=/data"]});
    let pod = json!({"metadata": {}, "spec": {"containers": [sidecar, program]}});
    let pod = serde_json::from_value(pod).unwrap();
    assert_eq!(too_small(&pod, 140 << 20), None);
    assert!(too_small(&pod, 176 << 20).unwrap().contains("may need 300Mi"));
}

#[test]
fn the_memory_limit_must_cover_the_client_limits_that_the_pod_sets() {
    let variables = json!([
        {"name": "OUTRIGGER_MAX_CLIENT_CONNECTIONS", "value": "2048"}, {"name": "OUTRIGGER_MAX_WATCH_STREAMS", "value": "4096"},
    ]);
    for (variables, flag, expected) in [
        (json!([]), "", None),
        (variables.clone(), "", None),
        (
            variables,
            "--max-client-connections=5120",
            Some("2104Mi with its quota, 5120 connections and 4096"),
        ),
    ] {
        let args = ["--quota-bytes=536870912", flag];
        let sidecar = json!({"name": SIDECAR, "args": args, "env": variables, "resources": {"limits": {"memory": "2Gi"}}});
        let pod = serde_json::from_value(json!({"metadata": {}, "spec": {"containers": [sidecar]}})).unwrap();
        let message = too_small(&pod, 0);
        assert_eq!(message.is_some(), expected.is_some(), "{message:?}");
        assert!(message.iter().zip(expected).all(|(message, part)| message.contains(part)), "{message:?}");
    }
}

#[test]
fn it_stands_in_the_members_row_and_in_the_conditions_and_goes_with_its_cause() {
    let row = |message: Option<&str>| MemberStatus {
        name: "orders-0".to_owned(),
        id: None,
        role: MemberRole::Unknown,
        health: Health::Silent,
        lag: Lag::Unknown,
        application: None,
        supported_versions: None,
        version: None,
        message: message.map(str::to_owned),
    };
    let previous = RaftClusterStatus::default();
    let context = Context { previous: &previous, generation: Some(1), now: &Time(now()) };
    let report = |status: &mut RaftClusterStatus, pod: KubePod| {
        let observed = Observed { pods: [(PodId::main(0), pod)].into(), ..Observed::default() };
        let mut findings = Findings::default();
        find(&mut findings, &[&observed], 0, now());
        findings.write(status, context);
    };
    let mut status = RaftClusterStatus { members: vec![row(Some("no answer"))], ..previous.clone() };
    let killed = pod("64Mi", &json!({"running": {}}), &end(137, "OOMKilled", JUST_NOW));
    report(&mut status, killed);
    let message = status.members[0].message.clone().unwrap();
    assert!(message.starts_with("no answer; container outrigger-sidecar ran out"), "{message}");
    let told: Vec<(&str, &str)> =
        status.conditions.iter().map(|found| (found.type_.as_str(), found.reason.as_str())).collect();
    assert_eq!(told, [("ContainersFailing", "OutOfMemory"), ("Undersized", "MemoryLimit")]);
    report(&mut status, pod("2Gi", &json!({"running": {}}), &json!({})));
    assert!(status.conditions.is_empty(), "{:?}", status.conditions);
}
