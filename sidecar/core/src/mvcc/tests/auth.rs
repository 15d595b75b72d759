//! Permission checks at apply, and auth state in snapshots.

use bytes::Bytes;

use super::build::*;
use crate::auth::tests::{SETUP, op as auth_op};
use crate::auth::{AuthRefusal, Principal};
use crate::mvcc::*;
use crate::state_machine::StateMachine;

fn run(store: &mut KeySpace, op: KvOp, who: Option<Principal>) -> Result<(), KvRefusal> {
    let command = Command::from_bytes(&Command::by(op, who).encode_to_bytes()).unwrap();
    store.apply_command(&command).result.map(drop)
}

fn change(store: &mut KeySpace, line: &str) {
    run(store, auth_op(line).into(), Some(Principal::internal())).unwrap();
}

/// Alice can read `r…`, write `w…`, and do both on `b…`. Lease 1 has only keys that she can write; lease 2 also has another.
fn store() -> KeySpace {
    let mut store = KeySpace::default();
    for (lease, keys) in [(1, ["b1", "b2", "w1"]), (2, ["b3", "r1", "w2"])] {
        store.ok(grant(lease));
        for key in keys {
            store.ok(KvOp::Put(Put { lease, ..put(key, "") }));
        }
    }
    for line in SETUP.iter().chain(&["grant one r r s", "grant one w w x", "grant one rw b c"]) {
        change(&mut store, line);
    }
    store
}

fn chunks(store: &KeySpace) -> Vec<Bytes> {
    KeySpace::snapshot_chunks(&store.now()).collect()
}

fn restore(chunks: &[Bytes]) -> Option<KeySpace> {
    KeySpace::restore(&mut chunks.iter().cloned().map(Ok)).ok()
}

#[test]
fn a_command_needs_every_permission_that_it_could_use() {
    let write = |key, lease, prev_kv| KvOp::Put(Put { lease, prev_kv, ..put(key, "") });
    let remove = |key, end, prev_kv| KvOp::DeleteRange(DeleteRange { prev_kv, ..delete(key, end) });
    let nested = |op| KvOp::Txn(txn(vec![], vec![], vec![TxnOp::Txn(txn(vec![], vec![op], vec![]))]));
    let guard = |key| {
        KvOp::Txn(txn(
            vec![compare(key, "", CompareResult::Equal, CompareTarget::Version(0))],
            vec![],
            vec![],
        ))
    };
    let revoke = |id| KvOp::LeaseRevoke(LeaseRevoke { id });
    for (op, is_allowed) in [
        (write("w", 0, false), true),
        (write("r", 0, false), false),
        (write("w", 0, true), false),
        (write("b", 0, true), true),
        (write("w", 1, false), true),
        (write("w", 2, false), false),
        (remove("w", "x", false), true),
        (remove("w", "x", true), false),
        (remove("w", "\0", false), false),
        (guard("r"), true),
        (guard("w"), false),
        (nested(TxnOp::Range(get("r", "s"))), true),
        (nested(TxnOp::Range(get("w", ""))), false),
        (nested(TxnOp::Put(put("r", ""))), false),
        (nested(TxnOp::DeleteRange(delete("r", ""))), false),
        (grant(3), true),
        (revoke(1), true),
        (revoke(2), false),
        (compact(2), false),
        (KvOp::SetAlarm(SetAlarm { kind: 0, member: 1, is_raised: true }), false),
        (auth_op("disable").into(), false),
    ] {
        let mut store = store();
        let before = KeySpace::digest(&store.now());
        assert_eq!(run(&mut store, op.clone(), None), Err(AuthRefusal::UserEmpty.into()), "{op:?}");
        let result = run(&mut store, op.clone(), Some(Principal::user("alice", 6)));
        if is_allowed {
            assert_eq!(result, Ok(()), "{op:?}");
        } else {
            assert_eq!(result, Err(AuthRefusal::PermissionDenied.into()), "{op:?}");
            assert_eq!(KeySpace::digest(&store.now()), before, "{op:?}");
            assert_eq!(run(&mut store, op.clone(), Some(Principal::user("root", 6))), Ok(()), "{op:?}");
        }
    }
}

#[test]
fn a_write_that_was_authorized_when_proposed_is_refused_after_a_revocation() {
    let (write, alice) = (KvOp::Put(put("w", "")), Principal::user("alice", 9));
    for line in [
        "revoke one w w x",
        "grant one r w x",
        "revoke-role alice one",
        "delete-role one",
        "delete-user alice",
    ] {
        let mut store = store();
        assert_eq!(store.now().authorize(Some(&alice), &write), Ok(()));
        change(&mut store, line);
        let result = run(&mut store, write.clone(), Some(alice.clone()));
        assert_eq!(result, Err(AuthRefusal::PermissionDenied.into()), "{line}");
    }
}

#[test]
fn the_clusters_own_commands_need_no_user_and_sign_in_works_during_an_alarm() {
    let mut store = store();
    let compaction = store.now().auto_compaction(3, MAX_SUMMARY_BYTES);
    store.apply_command(&compaction).result.unwrap();
    store.ok(KvOp::SetAppLimit(SetAppLimit { bytes: 1 << 20 }));
    let grants: Vec<_> = store.now().leases().iter().map(|lease| lease.grant()).collect();
    store.expire(&grants);
    assert!(store.now().is_empty());
    for kind in [0, 1] {
        let alarm = KvOp::SetAlarm(SetAlarm { kind, member: 1, is_raised: true });
        run(&mut store, alarm, Some(Principal::internal())).unwrap();
        store.ok(auth_op("token root 9").into());
    }
}

#[test]
fn the_digest_covers_users_and_roles_but_not_tokens() {
    let digest = |line| {
        let mut store = store();
        change(&mut store, line);
        let restored = restore(&chunks(&store)).unwrap();
        assert_eq!(KeySpace::digest(&restored.now()), KeySpace::digest(&store.now()), "{line}");
        KeySpace::digest(&store.now())
    };
    let lines =
        ["enable", "disable", "passwd root", "passwd alice", "grant one r z", "grant one w z", "add-role z"];
    assert_eq!(std::collections::BTreeSet::from(lines.map(digest)).len(), lines.len());
    assert_eq!(digest("token root 9"), digest("enable"));
}

#[test]
fn the_stored_entries_and_snapshot_with_auth_open_and_damage_is_refused() {
    let records = hex_records(include_str!("auth.hex"));
    let (commands, whole) = records.split_at(8);
    let mut replayed = KeySpace::default();
    for command in commands {
        replayed.apply_command(&Command::from_bytes(command).unwrap()).result.unwrap();
    }
    let mut restored = restore(whole).unwrap();
    assert_eq!(chunks(&restored), chunks(&replayed));
    let mut write = |key| run(&mut restored, KvOp::Put(put(key, "")), Some(Principal::pinned("u", 7)));
    assert_eq!([write("a1"), write("b")], [Ok(()), Err(AuthRefusal::PermissionDenied.into())]);
    for (at, chunk) in whole.iter().enumerate() {
        let with = |instead: &[Bytes]| restore(&[&whole[..at], instead, &whole[at + 1..]].concat());
        assert!(with(&[]).is_none(), "without chunk {at}");
        assert!(with(&[chunk.clone(), chunk.clone()]).is_none(), "chunk {at} twice");
        assert!((0..chunk.len()).all(|len| with(&[chunk.slice(..len)]).is_none()), "chunk {at} truncated");
    }
}
