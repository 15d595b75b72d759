//! The HTTP handlers, called through the router, in front of a scripted node.

use axum::body::{Body, to_bytes};
use axum::http::Request as HttpRequest;
use bytes::Bytes;
use outrigger_core::admin::{AdminReply, AdminRequest, MemberSelector};
use outrigger_core::error::MembershipRefusal;
use outrigger_core::roster::RosterEntry;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::{Index, MemberId};
use serde_json::Value;
use tower::ServiceExt;

use super::*;
use crate::api::testing;
use crate::handle::inbox::Input;
use crate::handle::process_state::ProcessState;

fn shared(member: ProcessHandle) -> Shared {
    let metrics = Arc::new(Metrics::new());
    let context = HttpContext {
        member,
        identity: testing::identity(),
        metrics,
        access: Arc::default(),
        audit: <_>::default(),
    };
    Shared { context, readiness: Arc::default() }
}

/// What the admin socket serves.
fn socket(member: ProcessHandle) -> Router {
    let Shared { context, .. } = shared(member);
    let (lifecycle, _) = tokio::sync::mpsc::channel(1);
    let HttpContext { member, identity, metrics, .. } = context.clone();
    admin_routes(context, AdminContext { member, identity, metrics, lifecycle, application: <_>::default() })
}

fn app(member: ProcessHandle) -> Router {
    router(shared(member))
}

/// An app whose readiness was updated once, as the port's own task does.
async fn looked_at(member: ProcessHandle) -> Router {
    let shared = shared(member);
    shared.readiness.look(&shared.context).await;
    router(shared)
}

/// A node that lets every read through and answers every admin request the same way.
fn answering(status: NodeStatus, answer: Result<AdminReply, Refusal>) -> ProcessHandle {
    testing::scripted(status, move |input| match input {
        Input::Read { caller: reply } => reply.send(Ok(Index(100))).unwrap(),
        Input::Admin { caller: reply, .. } => reply.send(answer.clone()).unwrap(),
        Input::Propose { .. } | Input::Lease { .. } | Input::Event(_) => panic!("not asked for"),
    })
}

async fn call_with(app: &Router, headers: &[(&str, &str)], asked: [&str; 3]) -> (u16, String) {
    let [method, path, body] = asked;
    let mut request = HttpRequest::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Body::from(body.to_owned())).unwrap();
    let response = app.clone().oneshot(request).await.unwrap();
    let code = response.status().as_u16();
    let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (code, String::from_utf8(bytes.to_vec()).unwrap())
}

async fn call(app: &Router, method: &str, path: &str, body: &str) -> (u16, String) {
    call_with(app, &[("host", "127.0.0.1:2381")], [method, path, body]).await
}

#[tokio::test]
async fn an_empty_disk_is_alive_and_not_ready_and_says_why() {
    let standing = ProcessState { waiting_for: "waiting for bootstrap".into(), ..ProcessState::default() };
    let app = app(testing::nodeless(standing));
    assert_eq!(call(&app, "GET", "/livez", "").await.0, 200);
    let (code, text) = call(&app, "GET", "/readyz", "").await;
    assert_eq!((code, text.as_str()), (503, "not ready: waiting for bootstrap\n"));
}

#[tokio::test]
async fn a_formed_member_is_ready_once_a_read_has_gone_through() {
    let refused = testing::scripted(testing::leader_status(), |input| match input {
        Input::Read { caller: reply } => reply.send(Err(Refusal::NoLeader)).unwrap(),
        Input::Propose { .. } | Input::Lease { .. } | Input::Admin { .. } | Input::Event(_) => {
            panic!("not asked for")
        }
    });
    let (code, text) = call(&looked_at(refused).await, "GET", "/readyz", "").await;
    assert_eq!(code, 503);
    assert!(text.contains("no linearizable read has succeeded"), "{text}");

    let app = looked_at(answering(testing::leader_status(), Ok(AdminReply::Done))).await;
    assert_eq!(call(&app, "GET", "/readyz", "").await, (200, "ready\n".to_owned()));
    assert_eq!(call(&app, "GET", "/livez", "").await.0, 200);
}

#[tokio::test]
async fn a_lost_leader_counts_after_its_time_whoever_asked_before() {
    let with = |leaderless_ticks: u64, readiness: &Arc<Readiness>| {
        let leader = (leaderless_ticks == 0).then_some(MemberId(1));
        let status = NodeStatus { leader, leaderless_ticks, ..testing::leader_status() };
        Shared { readiness: Arc::clone(readiness), ..shared(answering(status, Ok(AdminReply::Done))) }
    };
    let asked = async |shared: Shared| call(&router(shared), "GET", "/readyz", "").await;
    let readiness = Arc::default();
    // No probe comes while there is a leader, but the port's own task updates readiness.
    let led = with(0, &readiness);
    readiness.look(&led.context).await;
    // Ticks of 100 ms.
    assert_eq!(asked(with(300, &readiness)).await.0, 200);
    let expected = (503, "not ready: no leader for 31 s\n".to_owned());
    assert_eq!(asked(with(310, &readiness)).await, expected);
    // Once it is not ready, a leader is not enough: it must prove that it has caught up.
    readiness.look(&with(310, &readiness).context).await;
    let (code, text) = asked(with(0, &readiness)).await;
    assert!(code == 503 && text.contains("no linearizable read has succeeded"), "{code} {text}");
    readiness.look(&led.context).await;
    assert_eq!(asked(with(0, &readiness)).await.0, 200);
}

#[tokio::test]
async fn a_learner_is_ready_only_where_the_roster_wants_a_learner() {
    let mut status = testing::leader_status();
    status.conf_state.voters = vec![MemberId(2), MemberId(3)];
    let (code, text) =
        call(&looked_at(answering(status.clone(), Ok(AdminReply::Done))).await, "GET", "/readyz", "").await;
    assert_eq!(code, 503);
    assert!(text.contains("still a learner"), "{text}");
    status.roster = vec![RosterEntry::learner("orders-0")];
    let (code, _) =
        call(&looked_at(answering(status, Ok(AdminReply::Done))).await, "GET", "/readyz", "").await;
    assert_eq!(code, 200);
}

#[tokio::test]
async fn metrics_are_served_in_every_phase() {
    let (code, text) = call(&app(testing::nodeless(ProcessState::default())), "GET", "/metrics", "").await;
    assert_eq!(code, 200);
    assert!(text.ends_with("# EOF\n"), "{text}");
    let app = app(answering(testing::leader_status(), Ok(AdminReply::Done)));
    let (_, text) = call(&app, "GET", "/metrics", "").await;
    assert!(text.contains("outrigger_raft_term 7\n"), "{text}");
    assert!(text.contains("outrigger_kv_revision 1\n"), "{text}");
}

#[tokio::test]
async fn the_cluster_shows_what_there_is_no_space_in_and_the_quota() {
    let shown = async |status| {
        let app = app(answering(status, Ok(AdminReply::Done)));
        let (_, text) = call(&app, "GET", "/cluster", "").await;
        serde_json::from_str::<Value>(&text).unwrap()
    };
    let calm = shown(testing::leader_status()).await;
    assert_eq!((&calm["alarms"], &calm["db_quota_bytes"]), (&json!([]), &json!(2_u64 << 30)));
    let mut status = testing::leader_status();
    status.shortage.quota = true;
    status.members[1].progress.as_mut().unwrap().disk_full = true;
    let alarmed = shown(status).await;
    let alarms = alarmed["alarms"].as_array().unwrap();
    let told: Vec<_> = alarms.iter().map(|it| (&it["alarm"], &it["member_id"], &it["cause"])).collect();
    let (own, peer) = (json!("0000000000000001"), json!("0000000000000002"));
    assert_eq!(
        told,
        [(&json!("NOSPACE"), &own, &json!("quota")), (&json!("NOSPACE"), &peer, &json!("disk"))]
    );
}

#[tokio::test]
async fn the_cluster_is_shown_with_every_members_lag_and_failures() {
    let member = answering(testing::leader_status(), Ok(AdminReply::Done));
    let metrics = Arc::new(Metrics::new());
    metrics.send_failed(MemberId(3), &"connection refused");
    let app = router(Shared {
        context: HttpContext {
            member,
            identity: testing::identity(),
            metrics,
            access: Arc::default(),
            audit: <_>::default(),
        },
        readiness: Arc::default(),
    });
    let (code, text) = call(&app, "GET", "/cluster", "").await;
    let shown: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(code, 200);
    assert_eq!(shown["cluster_id"], "00000000000000c1");
    assert_eq!(shown["leader"], json!({ "id": "0000000000000001", "name": "orders-0" }));
    assert_eq!((&shown["term"], &shown["role"]), (&json!(7), &json!("leader")));
    assert_eq!(shown["quorum"], 2);
    assert_eq!(shown["members"][1]["lag"], 10);
    assert_eq!(shown["members"][1]["last_contact_ms"], 200);
    assert_eq!(shown["members"][2]["send_failures"], 1);
    assert_eq!(shown["members"][2]["last_send_error"]["text"], "connection refused");
    assert_eq!(shown["members"][0]["lag"], 0, "the leader has all that it committed");
}

#[tokio::test]
async fn a_peer_is_removed_by_id_or_name_and_refusals_keep_their_reason() {
    let removed = |input| match input {
        Input::Admin { request, caller: reply } => {
            let AdminRequest::Remove { target, expected: None, .. } = request else { panic!("{request:?}") };
            let answer = match target {
                MemberSelector::Id(MemberId(0x2a)) | MemberSelector::Name(_) => {
                    Ok(AdminReply::Configuration { index: Index(9) })
                }
                MemberSelector::Id(_) => Err(MembershipRefusal::MemberNotFound.into()),
            };
            reply.send(answer).unwrap();
        }
        Input::Propose { .. } | Input::Read { .. } | Input::Lease { .. } | Input::Event(_) => {
            panic!("not asked for")
        }
    };
    let app = socket(testing::scripted(testing::leader_status(), removed));
    for given in ["2a", "0x2a", "orders-1"] {
        let (code, text) = call(&app, "DELETE", &format!("/cluster/peer/{given}"), "").await;
        assert_eq!(code, 200, "{given}: {text}");
        assert!(text.contains("\"configuration_index\":9"), "{text}");
    }
    assert_eq!(call(&app, "DELETE", "/cluster/peer/ff", "").await.0, 404);
    let (code, text) = call(&app, "DELETE", "/cluster/peer/nobody", "").await;
    assert_eq!(code, 400);
    assert!(text.contains("nobody"), "{text}");
}

const CHANGES: [[&str; 3]; 3] = [
    ["DELETE", "/cluster/peer/2a", ""],
    ["PUT", "/cluster/metadata/keys/color", "\"blue\""],
    ["DELETE", "/cluster/metadata/keys/color", ""],
];

#[tokio::test]
async fn changes_on_the_port_are_refused_with_what_to_use_instead_and_looking_is_not() {
    let member = testing::scripted(testing::leader_status(), |input| panic!("not asked for: {input:?}"));
    let mut shared = shared(member);
    shared.context.access = Arc::new(HttpAccess {
        token_file: None,
        socket: "/data/admin.sock".into(),
        other_hosts_may_read: false,
    });
    let app = router(shared);
    for change in CHANGES {
        for headers in [&[][..], &[("host", "localhost")], &[("authorization", "Bearer 0123456789abcdef")]] {
            let (code, text) = call_with(&app, headers, change).await;
            assert_eq!(code, 403, "{change:?}");
            assert!(text.contains("/data/admin.sock") && text.contains("kubectl exec"), "{text}");
        }
    }
    assert_eq!(call(&app, "GET", "/cluster", "").await.0, 200);
}

#[tokio::test]
async fn changes_on_the_port_are_taken_with_the_token_that_stands_in_its_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    let mut shared = shared(answering(testing::leader_status(), Ok(AdminReply::Done)));
    shared.context.access = Arc::new(HttpAccess {
        token_file: Some(file.clone()),
        socket: "/s".into(),
        other_hosts_may_read: false,
    });
    let app = router(shared);
    let change = CHANGES[1];
    let with = async |token: &str| call_with(&app, &[("authorization", token)], change).await.0;
    assert_eq!(with("Bearer 0123456789abcdef").await, 403, "there is no file yet");
    for (written, code) in
        [("", 403), ("short\n", 403), ("0123456789abcdef\n", 200), ("another0another0", 401)]
    {
        std::fs::write(&file, written).unwrap();
        assert_eq!(with("Bearer 0123456789abcdef").await, code, "{written:?}");
    }
    assert_eq!(with("bearer another0another0").await, 200);
    for wrong in
        ["", "Bearer", "Bearer ", "Basic another0another0", "Bearer another0another", "another0another0"]
    {
        assert_eq!(with(wrong).await, 401, "{wrong:?}");
    }
    assert_eq!(call_with(&app, &[], change).await.0, 401);
}

#[tokio::test]
async fn a_page_that_gave_its_own_name_this_address_reads_nothing() {
    let app = app(answering(testing::leader_status(), Ok(AdminReply::Done)));
    for path in ["/cluster", "/cluster/metadata/keys"] {
        let (code, text) = call_with(&app, &[("host", "evil.example:2381")], ["GET", path, ""]).await;
        assert_eq!(code, 421, "{path}: {text}");
        assert!(text.contains("orders-0.orders-peers"), "{text}");
    }
    // A service's name, under which metrics may be scraped.
    assert_eq!(call_with(&app, &[("host", "metrics.shop.svc")], ["GET", "/metrics", ""]).await.0, 200);
}

#[tokio::test]
async fn metadata_is_listed_read_written_and_deleted_as_json() {
    let mut status = testing::leader_status();
    status.metadata.insert("color".into(), Bytes::from_static(b"{\"name\":\"blue\"}"));
    let (told, mut asked) = tokio::sync::mpsc::unbounded_channel();
    let app = socket(testing::scripted(status, move |input| match input {
        Input::Admin { request, caller: reply } => {
            told.send(request).unwrap();
            // A caller that does not wait may be gone.
            drop(reply.send(Ok(AdminReply::Done)));
        }
        Input::Propose { .. } | Input::Read { .. } | Input::Lease { .. } | Input::Event(_) => {
            panic!("not asked for")
        }
    }));
    let keys = "/cluster/metadata/keys";
    assert_eq!(call(&app, "GET", keys, "").await, (200, "{\"keys\":[\"color\"]}".to_owned()));
    let color = format!("{keys}/color");
    assert_eq!(call(&app, "GET", &color, "").await, (200, "{\"name\":\"blue\"}".to_owned()));
    assert_eq!(call(&app, "GET", &format!("{keys}/size"), "").await.0, 404);

    assert_eq!(call(&app, "PUT", &color, "[1, 2]").await.0, 200);
    let written =
        AdminRequest::SetMetadata { key: "color".into(), value: Some(Bytes::from_static(b"[1, 2]")) };
    assert_eq!(asked.recv().await, Some(written));

    assert_eq!(call(&app, "DELETE", &format!("{color}?wait=false"), "").await.0, 202);
    let deleted = AdminRequest::SetMetadata { key: "color".into(), value: None };
    assert_eq!(asked.recv().await, Some(deleted));
}

#[tokio::test]
async fn metadata_that_is_not_json_or_too_large_never_reaches_the_node() {
    let member = testing::scripted(testing::leader_status(), |input| panic!("not asked for: {input:?}"));
    let app = socket(member);
    let keys = "/cluster/metadata/keys";
    let (code, text) = call(&app, "PUT", &format!("{keys}/color"), "blue").await;
    assert_eq!(code, 400);
    assert!(text.contains("is not JSON"), "{text}");
    let large = format!("\"{}\"", "x".repeat(64 * 1024));
    assert_eq!(call(&app, "PUT", &format!("{keys}/color"), &large).await.0, 413);
    let long = "k".repeat(257);
    assert_eq!(call(&app, "PUT", &format!("{keys}/{long}"), "1").await.0, 400);
    assert_eq!(call(&app, "PUT", &format!("{keys}/color?wait=maybe"), "1").await.0, 400);
}
