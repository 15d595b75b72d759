mod own_secret;
mod revocation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use outrigger_kube::FakeApi;
use outrigger_resources::certificates::Files;
use outrigger_resources::cluster::validate;
use outrigger_resources::crd::AccessScope;
use outrigger_resources::crd::user::RaftUser;
use outrigger_tls::{Cluster, Summary};
use serde_json::{Value, json};

use super::fake_auth::{FakeAuth, Store};
use super::*;
use crate::controller::objects::certificates::files;

const USERS: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftusers";
const SECRET: &str = "/api/v1/namespaces/shop/secrets/billing-orders";
const EVENT: &str = "/apis/events.k8s.io/v1/namespaces/shop/events/orders-";

/// The cluster `orders` and its RaftUsers, of which `user` is the current one. Until one is applied, the CRD does not exist.
struct World {
    api: FakeApi,
    auth: FakeAuth,
    leader: (AdminClients, Callee),
    issuer: ClientIssuer,
    cluster: RaftCluster,
    goal: AuthGoal,
    pods: PodAuth,
    user: &'static str,
    index: UserIndex,
    memory: UsersMemory,
}

impl World {
    async fn new(spec: Value, goal: AuthGoal) -> Self {
        let name = Cluster { namespace: "shop".into(), name: "orders".into() };
        let mut cluster = RaftCluster::new("orders", serde_json::from_value(spec).unwrap());
        cluster.metadata.namespace = Some("shop".into());
        let (auth, now) = (FakeAuth::default(), Timestamp::now().as_second());
        Self {
            api: FakeApi::default(),
            leader: auth.serve(&name).await,
            auth,
            issuer: ClientIssuer::renew(&Files::new(), &name, now, Lifetimes::default()).unwrap(),
            cluster,
            goal,
            pods: PodAuth::default(),
            user: "billing",
            index: UserIndex::default(),
            memory: UsersMemory::default(),
        }
    }

    fn path(&self) -> String {
        format!("{USERS}/{}", self.user)
    }

    fn apply(&self, mut spec: Value) {
        spec["cluster"] = json!("orders");
        let metadata = json!({"name": self.user, "namespace": "shop", "uid": "1", "generation": 1});
        let user = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftUser", "metadata": metadata, "spec": spec});
        self.api.put(&self.path(), user);
        self.api.put(USERS, json!({"metadata": {}, "items": []}));
    }

    /// Does the work of the watch, and returns the RaftUsers.
    fn watch(&self) -> Vec<Arc<RaftUser>> {
        let items = self.api.list(USERS);
        if self.api.get(USERS).is_some() {
            self.api.put(USERS, json!({"metadata": {}, "items": items}));
        }
        let users: Vec<_> =
            items.into_iter().map(|user| Arc::new(serde_json::from_value(user).unwrap())).collect();
        self.index.replace(None, &BTreeMap::from([(("shop".into(), "orders".into()), users.clone())]));
        users
    }

    async fn reconcile(&mut self) -> AuthState {
        self.watch();
        let (client, (wanted, _)) = (self.api.client(), validate::read(&self.cluster));
        let settings = Settings {
            sidecar_image: "example.test/outrigger:1".into(),
            cluster_domain: "cluster.local".into(),
            operator_namespace: "outrigger-system".into(),
            user_ids: true,
            network_policies: true,
            default_access: AccessScope::Namespace,
        };
        let issuer = wanted.tls.as_ref().map(|_| &self.issuer);
        let request = AuthRequest {
            client: &client,
            index: &self.index,
            teller: &Teller::new(client.clone(), "test"),
            settings: &settings,
            lifetimes: Lifetimes::default(),
            cluster: &self.cluster,
            wanted: &wanted,
            goal: self.goal,
            pods: self.pods.clone(),
            writes: !wanted.paused,
            leader: Some((&self.leader.0, self.leader.1.clone())),
            issuer,
            server_ca: issuer.map(|_| "the CA"),
        };
        reconcile(request, &mut self.memory).await
    }

    /// Reconciles as after a restart, which also reads the Secrets again.
    async fn resync(&mut self) {
        self.memory = UsersMemory::default();
        self.reconcile().await;
    }

    fn reason(&self) -> Value {
        self.api.get(&self.path()).unwrap()["status"]["conditions"][0]["reason"].clone()
    }

    fn secret(&self) -> Files {
        files(&serde_json::from_value::<Secret>(self.api.get(SECRET).unwrap()).unwrap())
    }

    fn accepts(&self, secret: &Files) -> bool {
        let store = self.auth.store();
        store.users.get(&secret["username"]).is_some_and(|(password, _)| *password == secret["password"])
    }

    fn usernames(&self) -> Vec<String> {
        self.auth.store().users.keys().cloned().collect()
    }

    fn take_event(&self) -> Value {
        let event = self.api.get(EVENT).unwrap();
        self.api.remove(EVENT);
        event["reason"].clone()
    }
}

fn secured() -> Value {
    json!({"tls": {}, "auth": {"localUser": "app"}})
}

#[tokio::test]
async fn auth_follows_the_spec_and_needs_no_raft_user_crd() {
    let mut world = World::new(secured(), AuthGoal::Enable).await;
    assert_eq!(world.reconcile().await, AuthState { enabled: Some(true), pending: None });
    assert_eq!(world.usernames(), ["app", "root"]);
    assert_eq!(world.take_event(), "AuthEnabled");

    let enabled = json!({"type": "AuthEnabled", "status": "True", "reason": "", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    world.cluster.status = serde_json::from_value(json!({"conditions": [enabled]})).unwrap();
    world.auth.store().enabled = false;
    world.reconcile().await;
    assert!(world.auth.store().enabled);
    assert_eq!(world.take_event(), "AuthReenabled");

    world.goal = AuthGoal::Disable;
    world.reconcile().await;
    assert!(!world.auth.store().enabled);
}

#[tokio::test]
async fn auth_stays_off_while_the_raft_users_cannot_be_read() {
    let mut world = World::new(secured(), AuthGoal::Enable).await;
    world.api.refuse(USERS, 500);
    assert_eq!(world.reconcile().await.pending.unwrap().reason.as_str(), "SyncFailed");
    assert_eq!(*world.auth.store(), Store::default());
}

#[tokio::test]
async fn a_password_is_rotated_restored_and_pruned() {
    let mut world = World::new(json!({}), AuthGoal::Leave).await;
    world.apply(json!({"permissions": [{"access": "Read", "prefix": "/billing/"}]}));
    world.reconcile().await;
    let (first, backup) = (world.secret(), world.auth.store().clone());
    assert!(world.reason() == "Synced" && world.accepts(&first));
    assert_eq!(first["endpoint"], "http://orders-client.shop.svc.cluster.local:2379");
    assert_eq!(backup.roles[&plan::role(&first["username"])][0].range_end, "/billing0");

    let writes = world.api.writes();
    world.memory = UsersMemory::default();
    world.reconcile().await;
    assert_eq!((world.api.writes(), &*world.auth.store()), (writes, &backup), "nothing has changed");
    world.api.remove(SECRET);
    world.reconcile().await;
    assert!(world.api.get(SECRET).is_none(), "no round runs while no input changes");
    world.memory = UsersMemory::default();
    world.reconcile().await;
    let second = world.secret();
    assert!(world.accepts(&second) && !world.accepts(&first), "deleting the Secret revokes its password");

    let rotate = |keep: bool| {
        let permissions = json!([{"access": "Read", "prefix": "/billing/"}]);
        json!({"permissions": permissions, "rotation": 1, "keepPreviousPassword": keep})
    };
    world.apply(rotate(true));
    world.reconcile().await;
    let third = world.secret();
    assert!(third["password"] != second["password"] && world.accepts(&third) && world.accepts(&second));
    *world.auth.store() = backup;
    world.reconcile().await;
    assert_eq!([&first, &second, &third].map(|secret| world.accepts(secret)), [false, true, true]);
    world.apply(rotate(false));
    world.reconcile().await;
    assert_eq!(world.usernames(), [third["username"].clone()]);

    world.api.remove(&world.path());
    world.reconcile().await;
    assert!(world.usernames().is_empty() && world.auth.store().roles.is_empty());
}

#[tokio::test]
async fn a_certificate_is_issued_only_for_a_name_that_is_free() {
    let mut world = World::new(secured(), AuthGoal::Leave).await;
    world.auth.store().users.insert("billing".into(), ("theirs".into(), BTreeSet::new()));
    world.apply(json!({"authentication": "Certificate"}));
    world.reconcile().await;
    assert!(world.reason() == "UserExists" && world.api.get(SECRET).is_none());
    assert_eq!(world.auth.store().users["billing"], ("theirs".into(), BTreeSet::new()));

    world.auth.store().users.remove("billing");
    world.reconcile().await;
    let secret = world.secret();
    assert_eq!(Summary::of_pem(&secret["tls.crt"]).unwrap().common_name.as_deref(), Some("billing"));
    assert_eq!(secret["ca.crt"], "the CA");
    world.reconcile().await;
    assert_eq!(world.secret(), secret);
}

#[tokio::test]
async fn what_prevents_a_user_is_in_its_status_and_changes_nothing() {
    let empty_prefix = json!({"permissions": [{"access": "Read", "prefix": ""}]});
    for (name, spec, cluster, reason) in [
        ("root", json!({}), json!({}), "InvalidUser"),
        ("billing", empty_prefix, json!({}), "InvalidUser"),
        ("billing", json!({"authentication": "Certificate"}), json!({}), "CertificatesNotAccepted"),
        ("billing", json!({}), json!({"paused": true}), "Paused"),
        ("billing", json!({}), json!({}), "SecretExists"),
    ] {
        let mut world = World::new(cluster, AuthGoal::Leave).await;
        world.user = name;
        world.api.put(SECRET, json!({"metadata": {"name": "billing-orders"}}));
        world.apply(spec);
        world.reconcile().await;
        assert_eq!((world.reason(), world.api.writes()), (json!(reason), 1));
        assert_eq!(*world.auth.store(), Store::default());

        let key = ("shop".to_owned(), "orders".to_owned());
        index::report_missing(&world.api.client(), &key, &world.watch()).await.unwrap();
        assert_eq!(world.reason(), "ClusterNotFound");
    }
}

#[tokio::test]
async fn auth_waits_while_the_local_users_raft_user_is_invalid() {
    let mut world = World::new(secured(), AuthGoal::Enable).await;
    world.user = "app";
    world.apply(json!({"permissions": [{"access": "ReadWrite", "prefix": ""}]}));
    let state = world.reconcile().await;
    assert_eq!((state.enabled, state.pending.unwrap().reason.as_str()), (Some(false), "InvalidUser"));
    world.apply(json!({"permissions": [{"access": "ReadWrite", "prefix": "/app/"}]}));
    assert_eq!(world.reconcile().await, AuthState { enabled: Some(true), pending: None });
}

#[tokio::test]
async fn a_restore_without_auth_is_named_as_the_cause_and_gets_its_users_at_once() {
    let time = "2026-01-01T00:00:00Z";
    for (stage, reason, cause) in [
        ("Founding", "AuthEnabled", "the data restored from backup open"),
        ("Complete", "EnabledBeforeRecovery", "the data restored from backup open"),
        ("Complete", "AuthEnabled", "a client"),
    ] {
        let mut world = World::new(secured(), AuthGoal::Enable).await;
        let enabled = json!({"type": "AuthEnabled", "status": "True", "reason": reason, "message": "", "lastTransitionTime": time});
        let recovery = json!({"attempt": 1, "stage": stage, "lastTransitionTime": time, "clusterID": "a", "backup": "open", "pods": 1});
        world.cluster.status =
            serde_json::from_value(json!({"conditions": [enabled], "recovery": recovery})).unwrap();
        world.reconcile().await;
        let event = world.api.get(EVENT).unwrap();
        assert!(event["note"].as_str().unwrap().starts_with(cause), "{event}");
        assert_eq!(world.usernames(), ["app", "root"]);
    }
}

#[tokio::test]
async fn an_application_is_locked_out_only_if_it_has_lost_its_user_or_its_permissions() {
    let mut world = World::new(secured(), AuthGoal::Enable).await;
    let access = |world: &World| world.memory.local_access(&RaftClusterStatus::default());
    for (spec, expected) in [
        (secured(), LocalAccess::AsDeclared),
        (json!({}), LocalAccess::NoSpec),
        (json!({}), LocalAccess::NoSpec),
        (json!({"tls": {}, "auth": {}}), LocalAccess::AsDeclared),
        (json!({}), LocalAccess::AsDeclared),
        (secured(), LocalAccess::AsDeclared),
    ] {
        world.cluster.spec = serde_json::from_value(spec.clone()).unwrap();
        world.resync().await;
        assert_eq!(access(&world), expected, "{spec}");
    }
    world.user = "app";
    world.apply(json!({}));
    world.reconcile().await;
    assert_eq!(access(&world), LocalAccess::AsDeclared);
    world.api.remove(&world.path());
    world.reconcile().await;
    assert_eq!(access(&world), LocalAccess::NoPermissions);
}
