use outrigger_core::auth::{Auth, AuthLoader, AuthRecord, Credentials, Permission, StoredState, StoredUser};

use super::*;

#[test]
fn users_and_roles_are_restored_and_count_toward_the_quota() {
    let user = |name: &str, hash: &'static str| {
        let credentials =
            Credentials { name: name.into(), password_hash: hash.into(), no_password: hash.is_empty() };
        AuthRecord::User(StoredUser { credentials, password_revision: 9 })
    };
    let permission = |kind| AuthRecord::Permission(Permission { kind, key: "a".into(), end: "\0".into() });
    for is_enabled in [false, true] {
        let records = [
            AuthRecord::State(StoredState { is_enabled, revision: 9 }),
            AuthRecord::Role("app".into()),
            // etcd can hold two permissions on one range.
            permission(1),
            permission(0),
            user("alice", "hash"),
            AuthRecord::UserRole("app".into()),
            user("root", ""),
            AuthRecord::UserRole("root".into()),
        ];
        let mut loader = AuthLoader::default();
        records.iter().for_each(|record| loader.add(record.clone()).unwrap());
        let (found, view) = round_trip(loader.finish().unwrap());
        assert_eq!(view.auth().records().collect::<Vec<_>>(), records);
        assert_eq!((found.users, found.roles, found.has_users), (2, 1, is_enabled));
        assert_eq!(found.keyspace_bytes, view.size_bytes());
    }
    assert!(round_trip(Auth::default()).1.auth().is_unused());
}

fn round_trip(auth: Auth) -> (Found, outrigger_core::mvcc::View) {
    let state = SavedState { view: space().view().with_auth(auth), ..SavedState::default() };
    let pages = write::write(&state, ORIGIN, std::time::SystemTime::now(), Cursor::new(Vec::new()))
        .unwrap()
        .into_inner();
    let (found, restored) = restore(with_checksum(&pages).path(), None, QUOTA).unwrap();
    (found, restored.view)
}

#[test]
fn invalid_users_and_roles_are_refused_instead_of_dropped() {
    let long = "n".repeat(5000);
    for (bucket, key, value, expected) in [
        ("auth", &b"authRevision"[..], &b"short"[..], "auth revision cannot be decoded"),
        ("auth", b"authRevision", &[0xff; 8], "auth revision is invalid"),
        ("authUsers", b"alice", &[0xff], "a user cannot be decoded"),
        ("authRoles", b"app", &[0xff], "a role cannot be decoded"),
        ("authRoles", &[0xff], b"", "not UTF-8"),
        ("authUsers", long.as_bytes(), b"", "longer than 4096 bytes"),
    ] {
        let mut file = outrigger_bolt::Writer::new(Cursor::new(Vec::new())).unwrap();
        for (name, pairs) in [(KEYS, vec![]), (bucket, vec![(key, value)])] {
            file.bucket(name, pairs.into_iter().map(Ok::<_, outrigger_bolt::WriteError>)).unwrap();
        }
        let error = read(saved(&file.finish().unwrap().into_inner()).path()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
