//! What a singleton's objects and choices depend on besides its spec.

use super::*;
use crate::cluster::build::PROGRAM_VERSION_ANNOTATION;
use crate::cluster::hostname;
use crate::cluster::singleton::files::clears_scratch;
use crate::crd::singleton::HOSTNAME_ANNOTATION;

fn wiki(change: impl FnOnce(&mut Value)) -> Value {
    let program = json!({"name": "a", "command": ["a"], "ports": [{"containerPort": 8080}], "volumeMounts": mounts("v")});
    let mut spec = json!({
        "singleton": {"container": "a", "files": {"volume": "v"}},
        "template": {"spec": {"containers": [program], "volumes": [{"name": "v", "emptyDir": {}}]}},
    });
    change(&mut spec);
    spec
}

fn mounts(volume: &str) -> Value {
    json!([{"name": volume, "mountPath": "/v"}])
}

fn add_init_container(spec: &mut Value) {
    spec["template"]["spec"]["initContainers"] =
        json!([{"name": "seed", "command": ["cp"], "volumeMounts": mounts("v")}]);
}

fn add_reader(spec: &mut Value) {
    let reader = json!({"name": "b", "volumeMounts": [{"name": "v", "mountPath": "/v", "readOnly": true}]});
    spec["template"]["spec"]["containers"].as_array_mut().unwrap().push(reader);
}

fn is_open(world: &World, port: i64) -> bool {
    let rules = json!(world.generated.as_ref().unwrap().spec.as_ref().unwrap().ingress);
    let open = rules.as_array().unwrap().iter().filter(|rule| rule["from"].is_null());
    open.flat_map(|rule| rule["ports"].as_array().unwrap()).filter(|it| it["protocol"] == "TCP").any(|it| {
        it["port"]
            .as_i64()
            .is_some_and(|first| (first..=it["endPort"].as_i64().unwrap_or(first)).contains(&port))
    })
}

#[test]
fn the_programs_port_is_open_only_while_every_pod_holds_what_is_sent_from_it() {
    let gate_only = wiki(|spec| spec["singleton"]["files"]["gateOnly"] = json!(true));
    let served_by_reader = wiki(|spec| {
        add_reader(spec);
        spec["leaderService"] = json!({"ports": [{"port": 8080}]});
        spec["template"]["spec"]["containers"][0]["ports"] = json!([]);
    });
    for unheld in [gate_only, served_by_reader] {
        let mut world = World::running(wiki(add_reader));
        assert!(is_open(&world, 8080));
        world.edit(unheld.clone());
        assert!(!is_open(&world, 8080), "{unheld}");
        world.restart(3);
        world.edit(wiki(add_reader));
        for restarted in [2, 3] {
            world.restart(restarted);
            world.apply();
            assert_eq!(is_open(&world, 8080), restarted == 3, "{unheld}");
        }
    }
    let mut world = World::running(wiki(|spec| {
        add_init_container(spec);
        spec["leaderService"] = json!({"ports": [{"name": "a", "port": 9000}, {"name": "b", "port": 2380}]});
    }));
    world.apply();
    assert_eq!([9000, 2380].map(|port| is_open(&world, port)), [true, false]);
    world.add_policy(json!({"podSelector": {}}));
    world.apply();
    assert!(!is_open(&world, 9000), "the user's policy decides");
}

#[test]
fn a_volume_of_each_pod_needs_a_choice_unless_the_program_has_it_already() {
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let with = |mounted: Value, listed: &[&str]| {
        wiki(|spec| {
            spec["singleton"] = json!({"container": "a", "perPodVolumes": listed});
            spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
            spec["template"]["spec"]["containers"][0]["volumeMounts"] = mounted;
            spec["template"]["spec"]["volumes"] = json!([
                {"name": "node", "hostPath": {"path": "/a"}},
                {"name": "socket", "hostPath": {"path": "/b", "type": "Socket"}},
            ]);
        })
    };
    let refused = |volume: &str| Some(Invalid::PerPodVolume { volume: volume.to_owned() });
    for (spec, expected) in [
        (with(mounts("data"), &[]), refused("data")),
        (with(mounts("node"), &["data"]), refused("node")),
        (with(mounts("data"), &["data"]), None),
        (with(mounts("socket"), &[]), None),
        (with(json!([{"name": "data", "mountPath": "/v", "readOnly": true}]), &[]), None),
    ] {
        assert_eq!(World::new(spec.clone(), AccessScope::Namespace).posture().error, expected, "{spec}");
        assert_eq!(World::running(spec).posture().error, None);
    }
    let mut plain = with(mounts("data"), &[]);
    plain["singleton"] = Value::Null;
    for before in [plain, with(json!([]), &[])] {
        let mut world = World::running(before);
        world.cluster.spec = serde_json::from_value(with(mounts("data"), &[])).unwrap();
        assert_eq!(world.posture().error, refused("data"));
    }
}

#[test]
fn an_init_container_runs_on_restored_files_only_if_the_spec_says_so() {
    let restore = json!({"restoreFrom": {"backup": "nightly"}});
    for (bootstrap, mode, is_refused) in [
        (&restore, Value::Null, true),
        (&restore, json!("SeedOnly"), false),
        (&restore, json!("BeforeEachRun"), false),
        (&Value::Null, Value::Null, false),
    ] {
        let spec = wiki(|spec| {
            add_init_container(spec);
            spec["bootstrap"] = bootstrap.clone();
            spec["singleton"]["files"]["initContainers"] = mode;
        });
        let expected = is_refused.then(|| Invalid::RestoredInit { container: "seed".to_owned() });
        assert_eq!(World::new(spec.clone(), AccessScope::Namespace).posture().error, expected, "{spec}");
        assert_eq!(World::running(spec).posture().error, None);
    }
}

#[test]
fn the_host_name_changes_only_if_the_spec_names_another() {
    let chosen = |world: &World| hostname::choose(&world.cluster, world.set.as_ref());
    let mut world = World::new(wiki(|_| {}), AccessScope::Namespace);
    assert_eq!(chosen(&world).unwrap(), "orders-0");
    // These pods have their own names, as those of 0.5.0 do.
    world.apply();
    assert_eq!(chosen(&world).unwrap(), "");
    let template = &mut world.set.as_mut().unwrap().spec.as_mut().unwrap().template;
    template.metadata.as_mut().unwrap().annotations =
        Some([(HOSTNAME_ANNOTATION.into(), "old".into())].into());
    assert_eq!(chosen(&world).unwrap(), "old");
    world.set = None;
    for (recorded, expected) in [(Value::Null, ""), (json!("old"), "old")] {
        let status = json!({"singleton": {"filesOwner": "uid/1", "hostname": recorded}});
        world.cluster.status = serde_json::from_value(status).unwrap();
        assert_eq!(chosen(&world).unwrap(), expected);
    }
    world.edit(wiki(|spec| spec["singleton"]["hostname"] = json!("new")));
    assert_eq!(chosen(&world).unwrap(), "new");
    world.edit(wiki(|spec| spec["singleton"]["files"] = Value::Null));
    assert_eq!(chosen(&world), None);
}

#[test]
fn pods_without_scratch_directories_get_them_only_with_a_new_version() {
    let mut world = World::new(wiki(|_| {}), AccessScope::Namespace);
    let clears = |world: &World, version: &str| clears_scratch(&world.cluster, version, world.set.as_ref());
    assert_eq!(clears(&world, "any"), Some(true));
    world.apply();
    let template = &world.set.as_ref().unwrap().spec.as_ref().unwrap().template;
    let running =
        &template.metadata.as_ref().unwrap().annotations.as_ref().unwrap()[PROGRAM_VERSION_ANNOTATION];
    assert_eq!([clears(&world, running), clears(&world, "new")], [Some(false), Some(true)]);
}
