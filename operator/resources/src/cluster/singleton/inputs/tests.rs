use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use outrigger_plan::decide::fixture::healthy;
use outrigger_plan::singleton::Singleton;
use outrigger_plan::singleton::Stale::{Due, Excluded, Fallback, Late, Running};

use super::*;
use crate::crd::RaftCluster;

/// Three pods that use the key `password` of a Secret. The first runs the program.
struct World {
    second: i64,
    template: Value,
    wanted: validate::Singleton,
    pods: BTreeMap<PodId, Pod>,
    secret: Option<Object>,
    updated_by_hand: BTreeSet<PodId>,
    status: SingletonStatus,
    digests: Digests,
    /// The pod that runs the program, and its token.
    run: (u8, i64),
}

impl World {
    fn new(is_optional: bool) -> Self {
        let source = json!({"secretKeyRef": {"name": "wiki", "key": "password", "optional": is_optional}});
        let container = json!({"name": "app", "image": "wiki:1", "command": ["a"], "env": [{"name": "A", "valueFrom": source}]});
        let template = json!({"spec": {"containers": [container]}});
        let spec = json!({"singleton": {"container": "app"}, "template": template});
        let cluster = RaftCluster::new("orders", serde_json::from_value(spec).unwrap());
        let wanted = validate::read(&cluster).0.singleton.unwrap();
        let mut world = Self {
            second: 0,
            template,
            status: SingletonStatus { proven_version: Some(wanted.version.clone()), ..Default::default() },
            wanted,
            pods: BTreeMap::new(),
            secret: None,
            updated_by_hand: BTreeSet::new(),
            digests: Digests::default(),
            run: (0, 1),
        };
        world.write(&[("password", "old")]);
        (0..3).for_each(|pod| world.create(pod, "a"));
        assert_eq!(world.reconcile(), [None; 3]);
        world
    }

    fn tick(&mut self) -> Timestamp {
        self.second += 1;
        Timestamp::from_second(self.second).unwrap()
    }

    fn write(&mut self, data: &[(&str, &str)]) {
        let metadata = json!({"managedFields": [{"time": Time(self.tick())}], "resourceVersion": self.second.to_string()});
        let data = data.iter().map(|(key, value)| ((*key).to_owned(), ByteString(value.as_bytes().to_vec())));
        let metadata = serde_json::from_value(metadata).unwrap();
        self.secret = Some(Secret { metadata, data: Some(data.collect()), ..Secret::default() }.into());
    }

    fn create(&mut self, ordinal: u8, digest: &str) {
        let now = Time(self.tick());
        let status = json!({
            "name": "app", "image": "wiki:1", "imageID": format!("node-{ordinal}/wiki@{digest}"), "ready": true, "restartCount": 0,
            "started": true, "state": {"running": {"startedAt": now}},
        });
        let annotations = json!({PROGRAM_VERSION_ANNOTATION: self.wanted.version});
        let pod = json!({
            "metadata": {"uid": self.second.to_string(), "creationTimestamp": now, "annotations": annotations},
            "spec": self.template.get("spec"), "status": {"containerStatuses": [status]},
        });
        self.pods.insert(PodId::main(ordinal), serde_json::from_value(pod).unwrap());
    }

    fn reconcile(&mut self) -> [Option<Stale>; 3] {
        let (mut facts, now) = (healthy(3), self.tick());
        facts.rollout.singleton = Some(Singleton::default());
        let observed = Observed {
            name: &facts.name,
            wanted: &self.wanted,
            template: &self.template,
            pods: self.pods.iter().map(|(id, pod)| (*id, pod)).collect(),
            wanted_pods: 3,
            updated_by_hand: self.updated_by_hand.clone(),
            objects: &[("Secret/wiki".to_owned(), self.secret.clone())].into(),
            previous: &self.status,
            now,
        };
        let assessment = assess(&observed, &mut self.digests);
        (self.status.pod, self.status.token) = (Some(format!("orders-{}", self.run.0)), Some(self.run.1));
        self.status.standbys = facts.names((0..3).filter(|pod| *pod != self.run.0).map(PodId::main));
        assessment.apply(&mut self.status, &mut facts, true);
        let stale = facts.rollout.singleton.unwrap().stale;
        [0, 1, 2].map(|pod| stale.get(&PodId::main(pod)).copied())
    }
}

const CHANGED: [Option<Stale>; 3] = [Some(Running), Some(Due), Some(Due)];

#[test]
fn a_change_outdates_each_pod_until_it_is_recreated_and_spares_only_the_run_that_was_known() {
    let mut world = World::new(false);
    world.write(&[("password", "new")]);
    assert_eq!(world.reconcile(), CHANGED);
    assert_eq!(world.status.standbys, [""; 0]);
    world.create(1, "a");
    world.digests = Digests::default();
    assert_eq!(world.reconcile(), [Some(Running), None, Some(Due)]);
    assert_eq!(world.status.standbys, ["orders-1"]);
    assert!(
        cause(&world.status)
            .unwrap()
            .starts_with("orders-2 started before a change of Secret/wiki: it is recreated")
    );
    world.run = (2, 2);
    assert_eq!(world.reconcile(), [Some(Due), None, Some(Late)]);

    let mut world = World::new(false);
    world.write(&[("password", "new")]);
    world.run = (1, 2);
    assert_eq!(world.reconcile(), [Some(Due), Some(Late), Some(Due)]);
}

#[test]
fn a_write_is_no_change_only_if_the_used_keys_are_known_to_be_the_same() {
    let mut world = World::new(false);
    world.write(&[("password", "old"), ("other", "1")]);
    let unwritten = world.status.clone();
    assert_eq!(world.reconcile(), [None; 3]);
    world.status = unwritten;
    assert_eq!(world.reconcile(), [None; 3], "the write of the status has failed");
    world.digests = Digests::default();
    world.write(&[("password", "old")]);
    assert_eq!(world.reconcile(), CHANGED, "the operator has restarted");
}

#[test]
fn without_a_record_the_pods_that_started_before_the_last_write_are_outdated() {
    for is_optional in [false, true] {
        let mut world = World::new(is_optional);
        world.write(&[("password", "new")]);
        world.create(1, "a");
        world.status.inputs = None;
        assert_eq!(world.reconcile(), [Some(Running), None, Some(Due)]);
    }
}

#[test]
fn no_standby_is_given_up_for_a_pod_that_could_not_start() {
    let mut world = World::new(false);
    for (password, expected) in [("old", [None; 3]), ("new", CHANGED)] {
        world.secret = None;
        assert_eq!([world.reconcile(), world.reconcile()], [[None; 3]; 2]);
        world.write(&[("password", password)]);
        assert_eq!(world.reconcile(), expected);
    }
    world.write(&[]);
    assert_eq!(world.reconcile(), [Some(Running), Some(Fallback), Some(Fallback)]);
    assert!(cause(&world.status).unwrap().ends_with("without the key password of Secret/wiki"));
}

#[test]
fn an_optional_secret_changes_when_it_goes_and_when_it_comes_back() {
    let mut world = World::new(true);
    world.secret = None;
    assert_eq!(world.reconcile(), CHANGED);
    world.create(1, "a");
    assert_eq!(world.reconcile(), [Some(Running), None, Some(Due)]);
    world.write(&[("password", "old")]);
    assert_eq!(world.reconcile(), CHANGED);
}

#[test]
fn an_outdated_pod_takes_over_from_a_failed_version_and_keeps_that_run_after_a_revert() {
    let mut world = World::new(false);
    world.write(&[("password", "new")]);
    let proven = std::mem::replace(&mut world.wanted.version, "bad".to_owned());
    assert_eq!(world.reconcile(), [Some(Running), Some(Fallback), Some(Fallback)]);
    world.create(2, "a");
    world.run = (2, 2);
    assert_eq!([world.reconcile(), world.reconcile()], [[Some(Fallback), Some(Fallback), None]; 2]);
    world.run = (1, 3);
    world.reconcile();
    world.wanted.version = proven;
    assert_eq!(world.reconcile(), [Some(Due), Some(Running), None]);
}

#[test]
fn a_kept_pod_gives_way_to_a_newer_one_and_never_follows_its_run() {
    let mut world = World::new(false);
    world.write(&[("password", "new")]);
    world.reconcile();
    world.create(1, "a");
    world.updated_by_hand = [PodId::main(0), PodId::main(2)].into();
    assert_eq!(world.reconcile(), [Some(Running), None, Some(Excluded)]);
    world.pods.remove(&PodId::main(1));
    assert_eq!(world.reconcile(), [Some(Running), None, Some(Fallback)]);
    world.create(1, "a");
    world.run = (1, 2);
    world.reconcile();
    world.reconcile();
    world.pods.remove(&PodId::main(1));
    assert_eq!(world.reconcile(), [Some(Excluded), None, Some(Excluded)]);
}

#[test]
fn a_tag_that_has_moved_outdates_the_other_pods_also_when_it_moves_back() {
    let mut world = World::new(false);
    for digest in ["b", "a"] {
        world.create(1, digest);
        assert_eq!(world.reconcile(), [Some(Running), None, Some(Due)]);
        world.create(0, digest);
        world.create(2, digest);
        assert_eq!(world.reconcile(), [None; 3]);
        assert_eq!(world.status.inputs.as_ref().unwrap().image_conflict, None);
    }
}

#[test]
fn a_node_with_another_cached_image_is_reported_and_causes_no_second_recreation() {
    let mut world = World::new(false);
    world.create(0, "b");
    world.create(1, "b");
    assert_eq!(world.reconcile(), [None, None, Some(Due)]);
    world.pods.remove(&PodId::main(2));
    world.reconcile();
    world.create(2, "a");
    assert_eq!(world.reconcile(), [None; 3]);
    let conflict = world.status.inputs.unwrap().image_conflict;
    assert_eq!(conflict.as_deref(), Some("wiki:1 in orders-0, orders-1, orders-2"));
}
