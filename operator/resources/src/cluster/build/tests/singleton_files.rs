//! The pod, the leader Service and the NetworkPolicy of `spec.singleton.files`.

use super::singleton::{cluster, line, spec};
use super::*;
use crate::cluster::validate::routed_leader_service;

fn with_files(change: impl FnOnce(&mut Value)) -> Value {
    let mounts = json!([{"name": "data", "mountPath": "/$(A)"}]);
    let ports =
        json!([{"name": "http", "containerPort": 8090}, {"name": "a-rather-long-1", "containerPort": 23800}]);
    let mut spec = spec(json!({"command": ["a"], "volumeMounts": mounts, "ports": ports}));
    spec["singleton"]["files"] = json!({"volume": "data", "ignore": ["$(B)"], "waitForImport": true});
    spec["template"]["spec"]["volumes"] = json!([{"name": "data", "emptyDir": {}}]);
    change(&mut spec);
    spec
}

fn local(spec: &mut Value) {
    spec["leaderService"] = json!({"type": "NodePort", "externalTrafficPolicy": "Local"});
}

fn add_udp(spec: &mut Value) {
    let ports = spec["template"]["spec"]["containers"][1]["ports"].as_array_mut().unwrap();
    ports.push(json!({"name": "dns", "containerPort": 8090, "protocol": "UDP", "hostPort": 53}));
}

fn remove_ports(spec: &mut Value) {
    spec["template"]["spec"]["containers"][1]["ports"] = json!([]);
}

fn gate_only(spec: &mut Value) {
    spec["singleton"]["files"]["gateOnly"] = json!(true);
}

fn container(spec: &Value) -> Value {
    pod(&made(spec.clone()))["spec"]["containers"][1].clone()
}

/// The wrapper's flags about ports.
fn flags(container: &Value) -> String {
    let command = line(&container["command"]);
    Vec::from_iter(
        command.split(' ').filter(|word| word.starts_with("--gate") || word.starts_with("--direct")),
    )
    .join(" ")
}

/// The number that a container has for the name of a port.
fn resolve(container: &Value, name: &Value, protocol: &str) -> Option<u64> {
    let mut ports = container["ports"].as_array()?.iter();
    ports.find(|port| port["name"] == *name && port["protocol"].as_str().unwrap_or("TCP") == protocol)?["containerPort"].as_u64()
}

/// Where each port of the spec's leader Service leads in a container, which may be of another spec.
fn targets(spec: &Value, container: &Value) -> Vec<Option<u64>> {
    let ports = routed_leader_service(&cluster(spec.clone()).spec).unwrap().ports.into_iter();
    ports
        .map(|port| resolve(container, &json!(port.target_port), port.protocol.as_deref().unwrap_or("TCP")))
        .collect()
}

/// Whether the spec's NetworkPolicy admits everyone to a port of a container, which may be of another spec.
fn is_open(spec: &Value, container: &Value, protocol: &str, port: u64) -> bool {
    let policy = json!(made(spec.clone()).policy);
    let open = policy["spec"]["ingress"].as_array().unwrap().iter().filter(|rule| rule["from"].is_null());
    open.flat_map(|rule| rule["ports"].as_array().unwrap()).filter(|it| it["protocol"] == protocol).any(
        |it| {
            let first = it["port"].as_u64().or_else(|| resolve(container, &it["port"], protocol));
            first.is_some_and(|first| (first..=it["endPort"].as_u64().unwrap_or(first)).contains(&port))
        },
    )
}

#[test]
fn the_leader_service_reaches_only_the_gate_and_the_programs_ports_are_closed_without_a_further_rule() {
    let spec = with_files(|_| {});
    let container = container(&spec);
    let command = line(&container["command"]);
    assert!(command.contains(" --files=/$$(A) --program-version="), "{command}");
    assert!(
        command.ends_with(" --gate=23801:8090 --gate=23802:23800 --ignore=$$(B) --wait-for-import -- a"),
        "{command}"
    );
    assert_eq!(targets(&spec, &container), [Some(23801), Some(23802)]);
    assert_eq!(
        [8089, 8090, 8091, 23800, 23801, 23802, 65535].map(|port| is_open(&spec, &container, "TCP", port)),
        [true, false, true, false, true, true, true]
    );
    let ports = json!([
        {"name": "gate-e550786e6b", "containerPort": 23802, "protocol": "TCP"},
        {"name": "gate-http", "containerPort": 23801, "protocol": "TCP"},
        {"name": "http", "containerPort": 8090},
        {"name": "a-rather-long-1", "containerPort": 23800},
    ]);
    assert_eq!(container["ports"], ports, "other ports than those of 0.4.0 restart the program");
}

#[test]
fn a_worker_needs_no_port() {
    assert_eq!(flags(&container(&with_files(remove_ports))), "");
}

#[test]
fn a_udp_port_is_direct_and_the_tcp_port_of_that_number_keeps_its_gate() {
    let spec = with_files(add_udp);
    let container = container(&spec);
    assert_eq!(flags(&container), "--gate=23801:8090 --gate=23802:23800 --direct-port=8090");
    assert_eq!(targets(&spec, &container), [Some(23801), Some(23802), Some(8090)]);
    assert_eq!(
        container["ports"][4],
        json!({"name": "gate-dns", "containerPort": 8090, "protocol": "UDP", "hostPort": 53})
    );
    assert_eq!(["TCP", "UDP"].map(|protocol| is_open(&spec, &container, protocol, 8090)), [false, true]);
}

#[test]
fn with_a_local_traffic_policy_the_programs_ports_are_direct_and_declared_once() {
    let spec = with_files(|spec| {
        local(spec);
        spec["leaderService"]["ports"] = json!([
            {"name": "a", "port": 80, "targetPort": "http"},
            {"name": "b", "port": 8090},
            {"name": "undeclared", "port": 9000},
            {"name": "metrics", "port": 2381},
        ]);
    });
    let container = container(&spec);
    assert_eq!(flags(&container), "--gate=23801:2381 --direct-port=8090 --direct-port=9000");
    assert_eq!(targets(&spec, &container), [8090, 8090, 9000, 23801].map(Some));
    assert_eq!(
        container["ports"].as_array().unwrap().iter().filter(|it| it["containerPort"] == 8090).count(),
        1
    );
    assert_eq!([8090, 9000, 2380].map(|port| is_open(&spec, &container, "TCP", port)), [true, true, false]);
    let cluster = cluster(spec);
    let routed = routed_leader_service(&cluster.spec).unwrap();
    let service = leader_service(&validate(&cluster).unwrap(), &Default::default(), &routed).unwrap();
    assert_eq!(service.spec.unwrap().external_traffic_policy.as_deref(), Some("Local"));
}

#[test]
fn no_gate_leads_to_the_client_port() {
    let spec = with_files(|spec| {
        spec["access"] = json!({"scope": "Namespace"});
        spec["leaderService"] =
            json!({"ports": [{"name": "a", "port": 8090}, {"name": "etcd", "port": 2379}]});
    });
    let container = container(&spec);
    assert_eq!(flags(&container), "--gate=23801:8090");
    assert!(!is_open(&spec, &container, "TCP", 2379));
    assert_eq!(json!(routed_leader_service(&cluster(spec).spec).unwrap().ports[1].target_port), 2379);
}

/// During a rolling update, the Service and the policy are of one spec, and a pod is of another.
#[test]
fn in_any_mix_of_specs_clients_reach_the_program_directly_only_if_its_wrapper_holds_sends() {
    let changes: [fn(&mut Value); 4] = [|_| {}, local, add_udp, gate_only];
    let specs = changes.map(with_files);
    for (spec, of_pod) in specs.iter().flat_map(|spec| specs.iter().map(move |of_pod| (spec, of_pod))) {
        let container = container(of_pod);
        let holds_sends = flags(&container).contains("--direct-port=8090");
        let targets = targets(spec, &container);
        assert!(holds_sends || !targets.contains(&Some(8090)), "{spec} {of_pod}");
        assert!(holds_sends || !is_open(spec, &container, "TCP", 8090), "{spec} {of_pod}");
        assert!(
            is_open(spec, &container, "TCP", targets[0].unwrap()),
            "clients are refused: {spec} {of_pod}"
        );
    }
    assert!(!is_open(&specs[2], &container(&specs[0]), "UDP", 8090));
}

#[test]
fn gate_only_is_refused_where_a_client_would_have_no_gate() {
    assert_eq!(flags(&container(&with_files(gate_only))), "--gate=23801:8090 --gate=23802:23800 --gate-only");
    let changes: [fn(&mut Value); 3] = [add_udp, local, remove_ports];
    for (change, expected) in changes.into_iter().zip(["port 8090 is UDP", "Local bypasses", "has no port"]) {
        let mut spec = with_files(change);
        gate_only(&mut spec);
        let error = validate(&cluster(spec)).unwrap_err()[0].to_string();
        assert!(error.starts_with("spec.singleton.files.gateOnly: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn keep_dumpable_is_a_flag_that_is_refused_without_the_filter() {
    let with = |keeps: bool| with_files(|spec| spec["singleton"]["files"]["keepDumpable"] = json!(keeps));
    assert!(line(&container(&with(true))["command"]).contains(" --keep-dumpable "));
    assert_eq!(container(&with(false)), container(&with_files(|_| {})));
    let mut spec = with(true);
    gate_only(&mut spec);
    let error = validate(&cluster(spec)).unwrap_err()[0].to_string();
    assert!(
        error.starts_with("spec.singleton.files.keepDumpable: ") && error.contains("gateOnly"),
        "{error}"
    );
}

#[test]
fn the_wrapper_is_told_only_if_another_running_container_can_change_a_persistent_volume_of_the_program() {
    let mounting = |volume: &str, is_read_only: bool| json!({"name": "other", "volumeMounts": [{"name": volume, "mountPath": "/in", "readOnly": is_read_only}]});
    let is_told = |mut source: Value, list: &str, other: Value| {
        let spec = with_files(|spec| {
            let pod = &mut spec["template"]["spec"];
            source["name"] = json!("jobs");
            pod["volumes"].as_array_mut().unwrap().extend([
                source,
                json!({"name": "alias", "persistentVolumeClaim": {"claimName": "queue"}}),
                json!({"name": "unrelated", "persistentVolumeClaim": {"claimName": "logs"}}),
            ]);
            let mounts = pod["containers"][1]["volumeMounts"].as_array_mut().unwrap();
            mounts.push(json!({"name": "jobs", "mountPath": "/jobs", "readOnly": true}));
            pod["initContainers"] = json!([]);
            pod[list].as_array_mut().unwrap().push(other);
        });
        let variable = json!({"name": "OUTRIGGER_FILES_SHARED_VOLUME", "value": "true"});
        container(&spec)["env"].as_array().unwrap().contains(&variable)
    };
    let claim = || json!({"persistentVolumeClaim": {"claimName": "queue"}});
    let mut sidecar = mounting("jobs", false);
    sidecar["restartPolicy"] = json!("Always");
    for (source, list, other, expected) in [
        (claim(), "containers", mounting("jobs", false), true),
        (claim(), "containers", mounting("alias", false), true),
        (claim(), "initContainers", sidecar, true),
        (json!({"nfs": {"server": "a", "path": "/"}}), "containers", mounting("jobs", false), true),
        (claim(), "containers", mounting("jobs", true), false),
        (claim(), "containers", mounting("unrelated", false), false),
        (claim(), "initContainers", mounting("jobs", false), false),
        (json!({"emptyDir": {}}), "containers", mounting("jobs", false), false),
        (json!({"configMap": {"name": "a"}}), "containers", mounting("jobs", false), false),
        (json!({}), "containers", mounting("jobs", false), false),
    ] {
        let case = format!("{source} {list} {other}");
        assert_eq!(is_told(source, list, other), expected, "{case}");
    }
}

#[test]
fn a_direct_port_of_another_container_is_refused_only_if_that_reads_the_files() {
    let mut spec = with_files(local);
    spec["leaderService"]["ports"] = json!([{"port": 80}]);
    spec["template"]["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80}]);
    assert_eq!(targets(&spec, &container(&spec)), [Some(80)]);
    spec["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/a", "readOnly": true}]);
    let error = validate(&cluster(spec)).unwrap_err()[0].to_string();
    assert!(error.contains("the container \"logs\" could send files"), "{error}");
}

#[test]
fn a_refused_port_does_not_remove_the_routes_of_the_others() {
    let ports = json!([{"name": "a", "port": 80, "targetPort": "typo"}, {"name": "http", "port": 8090}]);
    let cluster = cluster(with_files(|spec| spec["leaderService"] = json!({"ports": ports})));
    assert!(validate(&cluster).is_err());
    let routes = crate::cluster::validate::routes(&cluster.spec);
    assert_eq!(Vec::from_iter(routes.iter().map(|route| route.program)), [8090]);
}

#[test]
fn a_whole_volume_is_stored_where_the_operator_mounts_it_and_init_containers_get_only_lasting_directories() {
    let mount = |path: &str| json!({"name": "data", "mountPath": format!("/in/{path}"), "subPath": path});
    let with_init = |path: &str| {
        with_files(|spec| {
            spec["singleton"]["files"]["wholeVolume"] = json!(true);
            spec["template"]["spec"]["containers"][1]["volumeMounts"] =
                json!([mount("db"), mount("var/logs")]);
            spec["template"]["spec"]["initContainers"] =
                json!([{"name": "i", "command": ["i"], "volumeMounts": [mount(path)]}]);
        })
    };
    let program = container(&with_init("var"));
    assert_eq!(program["volumeMounts"][0], json!({"name": "data", "mountPath": "/outrigger-files"}));
    assert!(line(&program["command"]).contains(" --files=/outrigger-files "));
    let error = validate(&cluster(with_init("db/tmp"))).unwrap_err()[0].to_string();
    assert!(error.contains("mounts the subPath \"db/tmp\""), "{error}");
}

#[test]
fn files_that_could_not_be_kept_are_refused_by_name() {
    let mount = json!([{"name": "data", "mountPath": "/a"}]);
    for (path, value, expected) in [
        (
            "/template/spec/volumes/0",
            json!({"name": "data", "persistentVolumeClaim": {}}),
            ".volume: \"data\" is not an emptyDir",
        ),
        ("/singleton/files/volume", json!("other"), ".volume: \"other\" is not in spec.template"),
        (
            "/template/spec/containers/0",
            json!({"name": "logs", "volumeMounts": mount}),
            "writable in the container \"logs\"",
        ),
        ("/template/spec/containers/1/volumeMounts", json!([]), "exactly once"),
        ("/template/spec/containers/1/volumeMounts", json!([mount[0], mount[0]]), "exactly once"),
        (
            "/template/spec/containers/1/ports/1",
            json!({"containerPort": 53, "protocol": "SCTP"}),
            "port 53 is SCTP",
        ),
        (
            "/template/spec/containers/1/ports/1",
            json!({"containerPort": 80, "hostPort": 80}),
            "hostPort of port 80",
        ),
        ("/template/spec/containers/1/ports/1/name", json!("gate-http"), "needs the port name"),
        ("/singleton/files/ignore/0", json!("**"), ".ignore: \"**\" would ignore every file"),
    ] {
        let error = validate(&cluster(with_files(|spec| *spec.pointer_mut(path).unwrap() = value)))
            .unwrap_err()[0]
            .to_string();
        assert!(error.starts_with("spec.singleton.files") && error.contains(expected), "{error}");
    }
    for clients in [json!({"maxTxnOps": 127}), json!({"maxRequestSize": "1Mi"})] {
        assert!(validate(&cluster(with_files(|spec| spec["clients"] = clients))).is_err());
    }
}

#[test]
fn init_containers_wait_for_their_turn_from_the_first_that_mounts_the_files() {
    let mount = json!([{"name": "data", "mountPath": "/a"}]);
    let all = json!([
        {"name": "early"},
        {"name": "migrate", "command": ["m", "$(A)"], "args": ["up"], "volumeMounts": mount},
        {"name": "proxy", "restartPolicy": "Always"},
        {"name": "late", "command": ["l"]},
    ]);
    let with = |mode: Value| {
        with_files(|spec| {
            spec["template"]["spec"]["initContainers"] = all.clone();
            spec["singleton"]["files"]["initContainers"] = mode;
        })
    };
    let names = |list: &Value| line(&list.as_array().unwrap().iter().map(|it| it["name"].clone()).collect());
    let spec = pod(&made(with(Value::Null)))["spec"].clone();
    assert_eq!(names(&spec["initContainers"]), "outrigger-sidecar early proxy");
    assert_eq!(names(&spec["containers"]), "logs web migrate late");
    assert!(
        line(&spec["containers"][1]["command"]).contains("--init-container=migrate --init-container=late --")
    );
    assert!(line(&spec["containers"][2]["command"]).ends_with("--init-container migrate -- m $(A)"));
    assert_eq!(names(&pod(&made(with(json!("SeedOnly"))))["spec"]["containers"]), "logs web");

    let mut imageless = with(Value::Null);
    imageless["template"]["spec"]["initContainers"][3] = json!({"name": "late"});
    assert!(validate(&cluster(imageless)).unwrap_err()[0].to_string().contains("\"late\" has no command"));
    let mut partial = with(Value::Null);
    partial["template"]["spec"]["initContainers"][1]["volumeMounts"][0]["subPath"] = json!("config");
    assert!(validate(&cluster(partial)).unwrap_err()[0].to_string().contains("the subPath \"config\""));
    // One that has only seeded the files so far would overwrite them.
    for (mode, owner, is_valid) in [
        (Value::Null, None, false),
        (Value::Null, Some(""), false),
        (Value::Null, Some("uid/1"), true),
        (json!("BeforeEachRun"), Some(""), true),
    ] {
        let mut running = cluster(with(mode));
        running.status = serde_json::from_value(json!({"singleton": {"filesOwner": owner}})).unwrap();
        assert_eq!(validate(&running).is_ok(), is_valid, "{owner:?}");
    }
}
