//! The pod and the leader Service of `spec.singleton`.

use super::*;

pub(super) fn spec(mut container: Value) -> Value {
    container["name"] = json!("web");
    json!({"singleton": {"container": "web"}, "template": {"spec": {"containers": [{"name": "logs"}, container]}}})
}

pub(super) fn cluster(spec: Value) -> RaftCluster {
    RaftCluster::new("orders", serde_json::from_value(spec).unwrap())
}

pub(super) fn line(words: &Value) -> String {
    Vec::from_iter(words.as_array().unwrap().iter().map(|word| word.as_str().unwrap())).join(" ")
}

/// What the wrapper reads, once the kubelet has replaced `$$`.
fn described(container: &Value) -> outrigger_settings::singleton::Container {
    let text = container["env"][0]["value"].as_str().unwrap();
    assert!(!text.replace("$$", "").contains('$'), "{text}");
    serde_json::from_str(&text.replace("$$", "$")).unwrap()
}

#[test]
fn the_wrapper_gets_a_probes_command_as_the_kubelet_would_run_it() {
    let words = ["$(A)", "$$(A)", "$(FIELD)", "$(UNSET)", "$A $", "$(A"];
    let env = json!([{"name": "A", "value": "\"a\""}, {"name": "FIELD", "valueFrom": {}}]);
    let children =
        made(spec(json!({"command": ["a"], "env": env, "readinessProbe": {"exec": {"command": words}}})));
    let probe = described(&pod(&children)["spec"]["containers"][1]).readiness.unwrap();
    assert_eq!(probe.command, ["\"a\"", "$(A)", "", "$(UNSET)", "$A $", "$(A"]);
}

#[test]
fn the_version_of_a_template_never_changes() {
    let children = made(spec(json!({"command": ["b"]})));
    let version = &pod(&children)["metadata"]["annotations"][PROGRAM_VERSION_ANNOTATION];
    assert_eq!(version, "323f99b4edd0895c", "another hash restarts every singleton");
}

#[test]
fn only_the_named_container_is_wrapped_and_its_text_stays_text() {
    let get = json!({"port": "http", "path": "/$(X)", "scheme": "HTTPS", "httpHeaders": [{"name": "Host", "value": "a"}]});
    let mut spec = spec(json!({
        "command": ["serve", "$(X)"],
        "args": ["--port=80"],
        "resources": {"limits": {"cpu": 1}},
        "ports": [{"name": "http", "containerPort": 80}],
        "livenessProbe": {"httpGet": get, "initialDelaySeconds": 7, "failureThreshold": 5},
        "startupProbe": {"exec": {"command": ["test", "-e", "up"]}, "failureThreshold": 30},
        "lifecycle": {"preStop": {"sleep": {"seconds": 5}}},
    }));
    spec["consensus"] = json!({"electionTimeout": "3s"});
    let children = made(spec);
    let containers = &pod(&children)["spec"]["containers"];
    assert_eq!(containers[0], json!({"name": "logs"}));
    let (web, command) = (&containers[1], line(&containers[1]["command"]));
    assert!(command.contains("--ttl=15 ") && command.contains("--startup-probe=-e "), "{command}");
    assert!(command.ends_with("--startup-attempts=30 -- serve $(X)"), "{command}");
    assert_eq!(web["args"], json!(["--port=80"]));
    assert!(line(&web["lifecycle"]["preStop"]["exec"]["command"]).ends_with(" stop --"));
    let described = described(web);
    assert_eq!(described.pre_stop[1..], ["elect-hook", "sleep", "5"]);
    assert!(described.liveness.unwrap().command.contains(&"--path=/$(X)".to_owned()));
    let exec = &web["livenessProbe"]["exec"];
    assert_eq!(web["livenessProbe"], json!({"exec": exec, "failureThreshold": 5, "timeoutSeconds": 61}));
    let probe = line(&exec["command"]);
    assert!(
        probe.contains("live --delay=7 -- ") && probe.ends_with("https 80 --path=/$$(X) --header=Host:a"),
        "{probe}"
    );
    assert!(web.get("readinessProbe").is_none());
}

#[test]
fn a_container_that_cannot_be_wrapped_is_refused_instead_of_running_in_every_pod() {
    let probing = |probe| spec(json!({"command": ["a"], "readinessProbe": probe}));
    for (spec, expected) in [
        (json!({"singleton": {"container": "web"}}), "is not in spec.template"),
        (spec(json!({"args": ["a"]})), "has no command"),
        (spec(json!({"command": "a"})), "invalid command"),
        (spec(json!({"command": ["a"], "lifecycle": {"postStart": {}}})), "postStart"),
        (probing(json!({})), "exactly one of"),
        (probing(json!({"tcpSocket": {"port": "db"}})), "no port named \"db\""),
        (probing(json!({"grpc": {"port": 70_000}})), "found 70000"),
    ] {
        let errors = validate(&cluster(spec)).unwrap_err();
        assert!(errors[0].to_string().contains(expected), "{errors:?}");
        assert!(crate::cluster::validate::disables(&errors, crate::cluster::validate::Part::PodTemplate));
    }
}

#[test]
fn the_leader_service_follows_the_election_with_the_containers_ports() {
    let ports = json!([{"containerPort": 53}, {"containerPort": 53, "protocol": "UDP"}]);
    let service = cluster(spec(json!({"ports": ports}))).spec.effective_leader_service();
    let ports = json!([{"name": "tcp-53", "port": 53, "protocol": "TCP"}, {"name": "udp-53", "port": 53, "protocol": "UDP"}]);
    assert_eq!(json!(service), json!({"election": "outrigger.dev/singleton", "ports": ports}));
}
