use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::AuthRefusal::*;
use super::state::Usage;
use super::*;

pub(crate) const HASH: &str = "$2a$04$aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

/// Parses a command such as `grant-role alice reader` or `grant reader rw a b`.
pub(crate) fn op(line: &str) -> AuthOp {
    let words: Vec<&str> = line.split(' ').collect();
    let word = |at: usize| words.get(at).copied().unwrap_or_default().to_owned();
    let credentials =
        || Credentials { name: word(1), password_hash: HASH.into(), no_password: word(2) == "no-password" };
    let user_role = || UserRole { user: word(1), role: word(2) };
    let role_permission = || {
        let kind = ["r", "w", "rw", "unknown"].iter().position(|kind| *kind == word(2));
        let permission =
            kind.map(|kind| Permission { kind: kind as i32, key: word(3).into(), end: word(4).into() });
        RolePermission { role: word(1), permission }
    };
    match words[0] {
        "enable" => AuthOp::SetEnabled(true),
        "disable" => AuthOp::SetEnabled(false),
        "add-user" => AuthOp::AddUser(credentials()),
        "delete-user" => AuthOp::DeleteUser(word(1)),
        "passwd" => AuthOp::ChangePassword(credentials()),
        "grant-role" => AuthOp::GrantRole(user_role()),
        "revoke-role" => AuthOp::RevokeRole(user_role()),
        "add-role" => AuthOp::AddRole(word(1)),
        "delete-role" => AuthOp::DeleteRole(word(1)),
        "grant" => AuthOp::GrantPermission(role_permission()),
        "revoke" => AuthOp::RevokePermission(role_permission()),
        "token" => AuthOp::AddToken(token(0, &word(1), word(2).parse().unwrap())),
        other => panic!("{other}"),
    }
}

fn token(number: usize, user: &str, revision: u64) -> Token {
    Token { hash: format!("{number:032}").into(), user: user.to_owned(), revision, issued_at: 0 }
}

/// Enables auth at revision 6, with the users `root` and `alice`, who has the empty role `one`.
pub(crate) const SETUP: [&str; 6] = [
    "add-user root",
    "grant-role root root",
    "add-user alice",
    "add-role one",
    "grant-role alice one",
    "enable",
];

fn after(lines: &[&str]) -> Auth {
    let mut auth = Auth::default();
    for line in SETUP.iter().chain(lines) {
        auth.apply(&op(line)).unwrap();
    }
    auth
}

fn reloaded(records: impl IntoIterator<Item = AuthRecord>) -> Result<Auth, LoadError> {
    let mut loader = AuthLoader::default();
    records.into_iter().try_for_each(|record| loader.add(record))?;
    loader.finish()
}

#[test]
fn changes_follow_etcds_rules() {
    let mut auth = Auth::default();
    // The result, and by how much the revision rises.
    for (line, expected) in [
        ("disable", Ok(0)),
        ("enable", Err(RootUserMissing)),
        ("add-user", Err(UserEmpty)),
        ("add-user root", Ok(1)),
        ("add-user root", Err(UserExists)),
        ("token root 2", Err(NotEnabled)),
        ("enable", Err(RootRoleMissing)),
        ("grant-role nobody missing", Err(UserNotFound)),
        ("grant-role root missing", Err(RoleNotFound)),
        ("grant-role root root", Ok(1)),
        ("grant-role root root", Ok(0)),
        ("enable", Ok(0)),
        ("enable", Ok(0)),
        ("delete-user root", Err(InvalidManagement)),
        ("revoke-role root root", Err(InvalidManagement)),
        ("delete-role root", Err(InvalidManagement)),
        ("delete-user nobody", Err(UserNotFound)),
        ("passwd nobody", Err(UserNotFound)),
        ("add-role", Err(RoleEmpty)),
        ("add-role one", Ok(1)),
        ("add-role one", Err(RoleExists)),
        ("grant missing", Err(PermissionNotGiven)),
        ("grant missing r", Err(InvalidManagement)),
        ("grant missing r b b", Err(InvalidManagement)),
        ("grant missing r b a", Err(InvalidManagement)),
        ("grant missing r b", Err(RoleNotFound)),
        ("grant one r b \0", Ok(1)),
        ("grant one r b \0", Ok(1)),
        ("revoke missing r b", Err(RoleNotFound)),
        ("revoke one r b", Err(PermissionNotGranted)),
        ("revoke one w b \0", Ok(1)),
        ("grant one r a c", Ok(1)),
        ("add-user alice no-password", Ok(1)),
        ("passwd alice", Ok(1)),
        ("token alice 99", Err(AuthFailed)),
        ("token nobody 99", Err(AuthFailed)),
        ("token root 1", Err(OldRevision)),
        ("token root 2", Ok(0)),
        ("revoke-role nobody one", Err(UserNotFound)),
        ("revoke-role alice one", Err(RoleNotGranted)),
        ("grant-role alice one", Ok(1)),
        ("delete-role one", Ok(1)),
        ("delete-role one", Err(RoleNotFound)),
        ("revoke-role alice one", Err(RoleNotGranted)),
        ("disable", Ok(1)),
        ("revoke-role root root", Ok(1)),
        ("delete-user root", Ok(1)),
    ] {
        let (revision, before): (_, Vec<_>) = (auth.revision(), auth.records().collect());
        assert_eq!(auth.apply(&op(line)).map(|()| auth.revision() - revision), expected, "{line}");
        assert!(expected.is_ok() || auth.records().eq(before), "{line} was refused, but changed the state");
        assert_eq!(reloaded(auth.records()).unwrap().usage, auth.usage, "{line}");
    }
    assert!(auth.user("alice").unwrap().password_hash().is_empty());
}

#[test]
fn a_grant_replaces_the_permission_on_the_same_range_in_place() {
    let auth = after(&[
        "grant one r b d",
        "grant one r b c",
        "grant one r a",
        "grant one w b c",
        "grant one rw b d",
    ]);
    let listed =
        auth.role("one").unwrap().permissions().map(|held| (held.kind, &held.key[..], &held.end[..]));
    assert_eq!(listed.collect::<Vec<_>>(), [(0, &b"a"[..], &b""[..]), (2, b"b", b"d"), (1, b"b", b"c")]);
}

#[test]
fn loaded_permissions_are_sorted_by_key_and_may_share_a_range() {
    let permission = |kind, key: &'static str, end: &'static str| {
        AuthRecord::Permission(Permission { kind, key: key.into(), end: end.into() })
    };
    let head =
        [AuthRecord::State(StoredState { is_enabled: false, revision: 2 }), AuthRecord::Role("one".into())];
    let (first, other, second) = (permission(0, "b", "d"), permission(0, "b", "c"), permission(1, "b", "d"));
    let lowest = permission(0, "a", "");
    let stored = [&first, &other, &lowest, &second].map(Clone::clone);
    let loaded = reloaded(head.into_iter().chain(stored)).unwrap();
    for (line, expected) in [
        ("add-user a", vec![&lowest, &first, &other, &second]),
        ("grant one w b d", vec![&lowest, &second, &other]),
        ("revoke one r b d", vec![&lowest, &other]),
    ] {
        let mut auth = loaded.clone();
        auth.apply(&op(line)).unwrap();
        let listed = auth.role("one").unwrap().permissions().cloned().map(AuthRecord::Permission);
        assert_eq!(listed.collect::<Vec<_>>().iter().collect::<Vec<_>>(), expected, "{line}");
        assert_eq!(reloaded(auth.records()).unwrap().usage, auth.usage, "{line}");
    }
}

#[test]
fn a_grant_shares_the_roles_other_permissions_with_the_previous_state() {
    let mut auth = after(&[]);
    (0..1000).for_each(|number| auth.apply(&op(&format!("grant one r {number}"))).unwrap());
    let previous = auth.clone();
    auth.apply(&op("grant one r last")).unwrap();
    let [old, new] = [&previous, &auth].map(|auth| auth.role("one").unwrap().permissions());
    let copied = old.zip(new).filter(|(old, new)| !std::ptr::eq(*old, *new)).count();
    assert!(copied < 50, "{copied} of 1000 were copied");
}

#[test]
fn a_principal_is_checked_against_the_current_state() {
    // Alice's password is set at revision 8, and the revision is 9.
    let auth = after(&["grant one r a", "passwd alice", "add-role other"]);
    for (who, read, admin) in [
        (None, Err(UserEmpty), Err(UserEmpty)),
        (Some(Principal::internal()), Ok(()), Ok(())),
        (Some(Principal::user("root", 2)), Ok(()), Ok(())),
        (Some(Principal::pinned("root", 8)), Err(OldRevision), Ok(())),
        (Some(Principal::user("alice", 8)), Ok(()), Err(PermissionDenied)),
        (Some(Principal::user("alice", 7)), Err(OldRevision), Err(PermissionDenied)),
        (Some(Principal::pinned("alice", 9)), Ok(()), Err(PermissionDenied)),
        (Some(Principal::pinned("alice", 0)), Err(UserEmpty), Err(PermissionDenied)),
        (Some(Principal::user("nobody", 9)), Err(PermissionDenied), Err(UserNotFound)),
        (Some(Principal::user("", 9)), Err(PermissionDenied), Err(UserEmpty)),
    ] {
        let who = who.as_ref();
        assert_eq!(
            (auth.check_range(who, Access::Read, b"a", b""), auth.check_admin(who)),
            (read, admin),
            "{who:?}"
        );
        assert_eq!(auth.check_user(who).is_ok(), who.is_some());
        assert_eq!(Auth::default().check_admin(who), Ok(()));
    }
}

#[test]
fn a_token_ends_with_its_users_password_or_when_auth_is_disabled() {
    for (lines, is_valid) in [
        (&["revoke-role alice one", "passwd root"][..], true),
        (&["passwd alice"], false),
        (&["delete-user alice"], false),
        (&["delete-user alice", "add-user alice"], false),
        (&["disable", "enable"], false),
    ] {
        let auth = after(&[&["token alice 6"], lines].concat());
        assert_eq!(auth.token(&token(0, "", 0).hash).is_some(), is_valid, "{lines:?}");
    }
}

#[test]
fn the_oldest_tokens_are_dropped_at_the_limits() {
    let long = "n".repeat(MAX_NAME_BYTES);
    for (user, kept) in [("alice", MAX_TOKENS), (&long[..], 1024)] {
        let mut auth = after(&[&format!("add-user {long}")]);
        (0..kept + 2).for_each(|number| auth.apply(&AuthOp::AddToken(token(number, user, 7))).unwrap());
        let is_kept = |number| auth.token(&token(number, "", 0).hash).is_some();
        assert_eq!([1, 2, kept + 1].map(is_kept), [false, true, true]);
    }
}

#[test]
fn limits_refuse_growth_but_not_removal() {
    let long = "n".repeat(MAX_NAME_BYTES + 1);
    for verb in ["add-user", "add-role"] {
        assert_eq!(after(&[]).apply(&op(&format!("{verb} {long}"))), Err(NameTooLong));
    }
    for (usage, refusal) in [
        (Usage { grants: MAX_GRANTS, bytes: 1000 }, TooManyGrants),
        (Usage { grants: 1000, bytes: MAX_AUTH_BYTES }, TooLarge),
    ] {
        let mut auth = Auth { usage, ..after(&[]) };
        assert_eq!(auth.apply(&op("grant one r a")), Err(refusal));
        assert_eq!(auth.apply(&op("grant-role root one")), Err(refusal));
        assert_eq!(auth.apply(&op("delete-role one")), Ok(()));
    }
    let mut auth = after(&[]);
    let mut fill = |add: fn(String) -> AuthOp| (0..).find_map(|n: u32| auth.apply(&add(n.to_string())).err());
    assert_eq!(fill(AuthOp::AddRole), Some(TooManyRoles));
    assert_eq!(
        fill(|name| AuthOp::AddUser(Credentials { name, ..Credentials::default() })),
        Some(TooManyUsers)
    );
    assert_eq!((auth.user_count(), auth.role_count()), (MAX_USERS, MAX_ROLES));
}

#[test]
fn only_a_bcrypt_hash_is_stored_and_it_is_never_printed() {
    for (hash, is_hash) in
        [("", true), (HASH, true), ("secret", false), (&HASH[..59], false), (&HASH[1..], false)]
    {
        let credentials = Credentials { password_hash: hash.into(), ..Credentials::default() };
        assert_eq!(AuthOp::ChangePassword(credentials).validate().is_ok(), is_hash, "{hash}");
    }
    let auth = after(&[]);
    let printed =
        format!("{:?} {:?} {:?}", op("add-user a"), auth.user("alice"), auth.records().collect::<Vec<_>>());
    assert!(printed.contains("alice") && !printed.contains("$2a$"), "{printed}");
}

#[test]
fn records_that_are_out_of_order_or_repeated_are_refused() {
    let all: Vec<AuthRecord> = after(&["grant one r a"]).records().collect();
    // The state, the role and its permission, then two users with one role each.
    for order in [&[1][..], &[0, 0], &[0, 2], &[0, 1, 4], &[0, 3, 2], &[0, 1, 1], &[0, 3, 5, 3]] {
        let loaded = reloaded(order.iter().map(|at| all[*at].clone()));
        assert_eq!(loaded.err(), Some(LoadError::Invalid), "{order:?}");
    }
}

/// A key and a range end. Keys are short and use few bytes, so that ranges often touch.
fn ranges() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    (prop::collection::vec(0_u8..3, 1..3), prop::collection::vec(0_u8..3, 0..3))
}

/// Whether the range holds the key. As in etcd, an empty range is checked like its first key.
fn holds((start, end): &(Vec<u8>, Vec<u8>), key: &[u8]) -> bool {
    *key == start[..] || (*key > start[..] && (end[..] == [0] || *key < end[..]))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(36), ..ProptestConfig::default() })]

    #[test]
    fn a_range_is_allowed_if_each_of_its_keys_is(
        grants in prop::collection::vec((0_usize..3, 0_i32..4, ranges()), 0..12),
        requests in prop::collection::vec(ranges(), 8),
    ) {
        let mut auth = after(&["add-role two", "add-role foreign", "grant-role alice two"]);
        let mut model = std::collections::BTreeMap::new();
        for (role, kind, range) in grants {
            let permission = Permission { kind, key: Bytes::from(range.0.clone()), end: Bytes::from(range.1.clone()) };
            let grant = RolePermission { role: ["one", "two", "foreign"][role].into(), permission: Some(permission) };
            if auth.apply(&AuthOp::GrantPermission(grant)).is_ok() && role < 2 {
                model.insert((role, range), kind);
            }
        }
        // Every gap between two ranges starts with a key of at most three bytes.
        let keys: Vec<Vec<u8>> =
            (0..27_u8).flat_map(|n| (1..4).map(move |len| [n / 9, n / 3 % 3, n % 3][..len].to_vec())).collect();
        let alice = Principal::user("alice", auth.revision());
        for request in &requests {
            for (access, kinds) in [(Access::Read, [0, 2]), (Access::Write, [1, 2])] {
                let is_allowed = |key: &Vec<u8>| {
                    model.iter().any(|((_, range), kind)| kinds.contains(kind) && holds(range, key))
                };
                let expected = keys.iter().filter(|key| holds(request, key)).all(is_allowed);
                let checked = auth.check_range(Some(&alice), access, &request.0, &request.1);
                prop_assert_eq!(checked.is_ok(), expected, "{:?} {:?}", access, request);
            }
        }
    }
}
