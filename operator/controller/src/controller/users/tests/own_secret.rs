//! RaftUsers with `spec.passwordSecret`.

use k8s_openapi::ByteString;

use super::*;

const OWN: &str = "/api/v1/namespaces/shop/secrets/own";

impl World {
    async fn provide(&mut self, data: &[(&str, &str)]) {
        let data: BTreeMap<_, _> =
            data.iter().map(|(key, value)| (key, ByteString((*value).into()))).collect();
        self.api.put(OWN, json!({"metadata": {"name": "own"}, "data": data}));
        let before = self.api.get(OWN);
        self.resync().await;
        assert_eq!(self.api.get(OWN), before);
    }

    fn apply_own(&self, mut spec: Value) {
        spec["passwordSecret"] = json!({"name": "own"});
        self.apply(spec);
    }

    fn password(&self, user: &str) -> String {
        self.auth.store().users[user].0.clone()
    }
}

#[tokio::test]
async fn the_name_and_password_follow_the_secret_also_after_a_restore() {
    let mut world = World::new(json!({}), AuthGoal::Leave).await;
    world.apply_own(json!({}));
    world.provide(&[("password", "first")]).await;
    assert!(world.reason() == "Synced" && world.password("billing") == "first");
    let backup = world.auth.store().clone();
    world.resync().await;
    assert_eq!(*world.auth.store(), backup, "an unchanged password is not set again");

    world.provide(&[("password", "second")]).await;
    assert_eq!(world.password("billing"), "second");
    *world.auth.store() = backup;
    world.resync().await;
    assert_eq!(world.password("billing"), "second");

    world.provide(&[("username", "Shop:EU"), ("password", "second")]).await;
    assert_eq!(world.usernames(), ["Shop:EU"]);
    assert!(world.api.get(SECRET).is_none());
    world.api.remove(&world.path());
    world.reconcile().await;
    assert!(world.usernames().is_empty() && world.auth.store().roles.is_empty());
}

#[tokio::test]
async fn a_bad_or_missing_secret_keeps_the_password_and_is_not_quoted() {
    let mut world = World::new(json!({}), AuthGoal::Leave).await;
    world.auth.store().users.insert("hidden-other".into(), ("theirs".into(), BTreeSet::new()));
    world.apply_own(json!({"administrator": true}));
    world.provide(&[("username", "hidden"), ("password", "works")]).await;
    let (before, long) = (world.auth.store().clone(), "hidden".repeat(13));
    for (data, reason) in [
        (vec![("other", "hidden")], "SecretInvalid"),
        (vec![("password", "")], "SecretInvalid"),
        (vec![("password", &long)], "SecretInvalid"),
        (vec![("username", "hidden\n"), ("password", "new")], "SecretInvalid"),
        (vec![("username", "hidden-other"), ("password", "new")], "UserExists"),
    ] {
        world.provide(&data).await;
        assert_eq!((world.reason(), &*world.auth.store()), (json!(reason), &before));
        assert!(!world.api.get(&world.path()).unwrap().to_string().contains("hidden"));
    }
    world.api.remove(OWN);
    world.apply_own(json!({}));
    world.reconcile().await;
    assert_eq!(world.reason(), "SecretNotFound");
    assert_eq!(world.auth.store().users["hidden"], ("works".into(), [plan::role("hidden")].into()));
}

#[tokio::test]
async fn a_user_is_adopted_on_request_but_never_from_another_owner() {
    let mut world = World::new(secured(), AuthGoal::Enable).await;
    world.auth.store().users.insert("shop".into(), ("theirs".into(), [ROOT.to_owned()].into()));
    world.apply_own(json!({"username": "shop", "adoptExisting": true}));
    world.provide(&[("password", "ours")]).await;
    let before = world.auth.store().clone();
    assert_eq!(before.users["shop"], ("ours".into(), [plan::role("shop")].into()));

    world.user = "shop";
    let adopt =
        |name: &str| json!({"passwordSecret": {"name": "own"}, "username": name, "adoptExisting": true});
    for spec in [adopt("shop"), adopt("app"), json!({"authentication": "Certificate"})] {
        world.apply(spec);
        world.reconcile().await;
        assert_eq!((world.reason(), &*world.auth.store()), (json!("UsernameConflict"), &before));
    }
}

#[tokio::test]
async fn root_gets_its_password_unless_that_would_open_the_cluster() {
    for (existing, is_required, reason) in [
        (None, false, "Synced"),
        (Some("from a snapshot"), false, "Synced"),
        (Some(""), true, "Synced"),
        (Some(""), false, "RootHasNoPassword"),
    ] {
        let mut world = World::new(json!({"tls": {}, "auth": {"localUser": ROOT}}), AuthGoal::Enable).await;
        world.pods.is_required = is_required;
        world
            .auth
            .store()
            .users
            .extend(existing.map(|password| (ROOT.into(), (password.into(), BTreeSet::new()))));
        world.apply_own(json!({"username": ROOT}));
        world.provide(&[("password", "ours")]).await;
        assert_eq!(world.reason(), "InvalidUser");
        world.apply_own(json!({"username": ROOT, "administrator": true}));
        for _ in 0..2 {
            world.resync().await;
            assert_eq!((world.reason(), world.password(ROOT) == "ours"), (json!(reason), reason == "Synced"));
            assert!(world.auth.store().enabled);
        }
        world.api.remove(&world.path());
        world.cluster.spec.paused = true;
        world.reconcile().await;
        assert_ne!(world.password(ROOT), "ours");
    }
}

#[tokio::test]
async fn a_password_that_changes_during_a_pause_is_reported_as_pending() {
    let mut world = World::new(json!({}), AuthGoal::Leave).await;
    world.apply_own(json!({}));
    world.provide(&[("password", "first")]).await;
    world.cluster.spec.paused = true;
    for (password, reason) in [("first", "Synced"), ("second", "Paused")] {
        world.provide(&[("password", password)]).await;
        assert_eq!((world.reason(), world.password("billing")), (json!(reason), "first".to_owned()));
    }
}
