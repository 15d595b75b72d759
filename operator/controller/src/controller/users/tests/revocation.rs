//! Old certificates and deleted RaftUsers lose their access.

use k8s_openapi::ByteString;

use super::*;

fn certificate(rotation: i64, keep: bool) -> Value {
    json!({"authentication": "Certificate", "rotation": rotation, "keepPreviousPassword": keep})
}

fn common_name(world: &World) -> String {
    Summary::of_pem(&world.secret()["tls.crt"]).unwrap().common_name.unwrap()
}

#[tokio::test]
async fn a_rotation_keeps_one_previous_certificate_unless_it_is_revoked() {
    let mut world = World::new(json!({"tls": {}}), AuthGoal::Leave).await;
    let mut names = Vec::new();
    for (rotation, keep, valid) in [(0, true, 1), (1, false, 1), (2, true, 2), (2, false, 1), (0, false, 1)] {
        world.apply(certificate(rotation, keep));
        for _ in 0..2 {
            world.resync().await;
            names.push(common_name(&world));
            names.dedup();
            let expected: BTreeSet<_> = names.iter().rev().take(valid).cloned().collect();
            assert_eq!(BTreeSet::from_iter(world.usernames()), expected, "rotation {rotation}, keep {keep}");
        }
    }
    assert_eq!(BTreeSet::from_iter(names).len(), 4, "no name returns");
}

#[tokio::test]
async fn the_common_name_is_the_raft_users_until_a_certificate_is_revoked() {
    let mut world = World::new(json!({"tls": {}}), AuthGoal::Leave).await;
    let mut keys = BTreeSet::new();
    for (rotation, keep) in [(1, true), (2, true), (2, false)] {
        world.apply(certificate(rotation, keep));
        world.resync().await;
        assert!(keys.insert(world.secret()["tls.key"].clone()));
        assert_eq!(common_name(&world) == "billing", keep);
        assert_eq!(world.usernames(), [common_name(&world)]);
    }
    world.apply(certificate(2, true));
    world.api.remove(SECRET);
    world.resync().await;
    assert_ne!(common_name(&world), "billing", "deleting the Secret must not undo the revocation");
}

#[tokio::test]
async fn a_certificate_keeps_the_name_in_its_secret_unless_that_is_another_users() {
    let mut world = World::new(json!({"tls": {}}), AuthGoal::Leave).await;
    world.apply(certificate(3, false));
    world.reconcile().await;
    // An earlier operator used the RaftUser's name for every rotation.
    for (stored, is_kept) in [("billing", true), ("other", false)] {
        let mut secret = world.api.get(SECRET).unwrap();
        secret["data"]["username"] = json!(ByteString(stored.into()));
        world.api.put(SECRET, secret);
        world.resync().await;
        assert_eq!(common_name(&world) == stored, is_kept);
        assert_eq!(world.usernames(), [common_name(&world)]);
    }
}

#[tokio::test]
async fn a_certificate_for_the_local_user_is_reported_as_not_revoked() {
    let mut world = World::new(json!({"tls": {}, "auth": {"localUser": "billing"}}), AuthGoal::Enable).await;
    for (rotation, reason) in [(0, "Synced"), (1, "CertificateNotRevoked")] {
        world.apply(certificate(rotation, false));
        world.reconcile().await;
        assert!(world.reason() == reason && world.auth.store().users.contains_key("billing"));
    }
}

#[tokio::test]
async fn a_pause_revokes_a_deleted_user_and_changes_no_other() {
    let mut world = World::new(secured(), AuthGoal::Enable).await;
    world.apply(json!({}));
    world.reconcile().await;
    world.cluster.spec =
        serde_json::from_value(json!({"paused": true, "tls": {}, "auth": {"localUser": "next"}})).unwrap();
    world.pods.former_local_users.insert("app".to_owned());
    world.reconcile().await;
    assert!(world.accepts(&world.secret()));
    world.api.remove(&world.path());
    world.reconcile().await;
    assert_eq!(world.usernames(), ["app", "root"]);
}
