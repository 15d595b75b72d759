//! The JSON rules, the framing of streams, and the port over HTTP/2.

use bytes::Bytes;
use futures::FutureExt as _;
use http_body_util::BodyExt as _;
use outrigger_core::error::Refusal;
use outrigger_core::status::{NodeStatus, Role};
use outrigger_proto::{etcdserverpb as pb, mvccpb};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message;
use prost_reflect::{DynamicMessage, SerializeOptions};
use serde_json::{Value, json};
use tonic::Code;
use tower::ServiceExt as _;

use super::decode::decode;
use super::encode::SMALL_BYTES;
use super::*;
use crate::api::etcd::tests::{Port, refusing, serve};
use crate::api::testing;

fn route(path: &str) -> &'static Route {
    routes::get(path).unwrap()
}

fn framed(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).unwrap();
    [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat()
}

/// A request in its canonical JSON, or the error's text.
fn canonical(path: &str, json: &str) -> Result<String, String> {
    let descriptor = &route(path).request;
    let message = decode(descriptor, json.as_bytes(), 100).map_err(|status| {
        assert_eq!(status.code(), Code::InvalidArgument);
        status.message().to_owned()
    })?;
    Ok(String::from_utf8(fuzz::encode(descriptor, &message, 7).unwrap()).unwrap())
}

#[test]
fn what_etcd_accepts_is_accepted() {
    for (path, json, expected) in [
        ("kv/range", " \n", "{}"),
        ("kv/range", r#"{"key":"Pz8\/","rangeEnd":"Pz8_"} text"#, r#"{"key":"Pz8/","range_end":"Pz8/"}"#),
        ("kv/range", r#"{"key":"YQ","range_end":"YW\r\nI=\n"}"#, r#"{"key":"YQ==","range_end":"YWI="}"#),
        ("kv/range", r#"{"limit":1e+02,"revision":2.0}"#, r#"{"limit":"100","revision":"2"}"#),
        ("kv/range", r#"{"limit":"1e2","revision":"-2.0"}"#, r#"{"limit":"100","revision":"-2"}"#),
        (
            "kv/range",
            r#"{"sort_order":2,"sort_target":"MOD"}"#,
            r#"{"sort_order":"DESCEND","sort_target":"MOD"}"#,
        ),
        ("kv/range", r#"{"sort_order":"SIDEWAYS","sort_target":9}"#, r#"{"sort_target":9}"#),
        ("kv/range", r#"{"key":null,"unknown":[{"a":1,"a":2}],"keys_only":false}"#, "{}"),
        ("lease/grant", r#"{"ttl":90,"ID":9223372036854775807}"#, r#"{"ID":"9223372036854775807"}"#),
        ("lease/grant", r#"{"ID":7.587e18}"#, r#"{"ID":"7587000000000000000"}"#),
        ("cluster/member/remove", r#"{"ID":"18446744073709551615"}"#, r#"{"ID":"18446744073709551615"}"#),
        (
            "kv/txn",
            r#"{"compare":[{"version":0,"lease":null}],"success":null}"#,
            r#"{"compare":[{"version":"0"}]}"#,
        ),
        (
            "watch",
            r#"{"create_request":{"filters":["NOPUT",1,"X"]}}"#,
            r#"{"create_request":{"filters":["NOPUT","NODELETE"]}}"#,
        ),
    ] {
        assert_eq!(canonical(path, json).as_deref(), Ok(expected), "{json}");
    }
}

#[test]
fn an_invalid_request_is_refused_with_its_cause() {
    let deep = r#"{"success":[{"request_txn":"#.repeat(10_000);
    let long = format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(100));
    for (path, json, expected) in [
        ("kv/range", "null", "expected a map"),
        ("kv/range", "[]", "the request must be an object"),
        ("kv/range", r#"{"key":"YQ==""#, "EOF while parsing"),
        ("kv/range", r#"{"range_end":"","rangeEnd":null}"#, "duplicate field range_end"),
        ("kv/range", r#"{"keys_only":"true"}"#, "keys_only must be true or false"),
        ("kv/range", r#"{"key":"not base64"}"#, "invalid base64"),
        ("kv/range", r#"{"key":1}"#, "key must be a base64 string"),
        ("kv/range", r#"{"limit":""}"#, "limit must be a 64-bit integer"),
        ("kv/range", r#"{"limit":"+1"}"#, "limit must be a 64-bit integer"),
        ("kv/range", r#"{"limit":1.5}"#, "limit must be a 64-bit integer"),
        ("kv/range", r#"{"limit":9223372036854775808}"#, "limit must be a 64-bit integer"),
        ("cluster/member/remove", r#"{"ID":-1}"#, "ID must be an unsigned"),
        ("auth/authenticate", r#"{"password":123456}"#, "request: password must be a string at line"),
        ("kv/txn", r#"{"success":{}}"#, "success must be an array"),
        ("kv/txn", r#"{"compare":[{"version":0,"lease":1}]}"#, "oneof"),
        ("kv/txn", &*deep, "nested more than 127 levels"),
        ("kv/txn", &*long, "etcdserver: too many operations in txn request"),
    ] {
        let error = canonical(path, json).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

/// Checks that a response is converted in pieces as the library converts it whole.
fn assert_converted(path: &str, message: &impl Message, piece_bytes: usize) {
    let descriptor = &route(path).response;
    let whole = DynamicMessage::decode(descriptor.clone(), &*message.encode_to_vec()).unwrap();
    let options = SerializeOptions::new().use_proto_field_name(true);
    let expected = whole.serialize_with_options(serde_json::value::Serializer, &options).unwrap();
    let json = fuzz::encode(descriptor, &framed(message), piece_bytes).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&json).unwrap(), expected);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn objects_are_found_in_any_split(
        objects in proptest::collection::vec((r#"[{}\[\]"\\aé ]{0,12}"#, "[ \r\n\t]{0,2}"), 0..6),
        piece_bytes in 1_usize..40,
    ) {
        let texts: Vec<String> = objects.iter().map(|(text, _)| json!({ text: [{ "a": text }] }).to_string()).collect();
        let body: String = texts.iter().zip(&objects).map(|(text, (_, gap))| format!("{gap}{text}{gap}")).collect();
        let found = fuzz::split(format!("{body}]{{}}").as_bytes(), piece_bytes);
        prop_assert_eq!(found, texts.into_iter().map(String::into_bytes).collect::<Vec<_>>());
        fuzz::json_stream(body.as_bytes(), piece_bytes);
    }

    #[test]
    fn a_large_response_is_converted_in_any_split(
        sizes in proptest::collection::vec(prop_oneof![0_usize..4, SMALL_BYTES - 12..SMALL_BYTES + 4, Just(2 * SMALL_BYTES)], 0..4),
        piece_bytes in prop_oneof![5_usize..20, 1000_usize..9000],
    ) {
        let keys: Vec<Bytes> = sizes.iter().map(|size| vec![0xfb; *size].into()).collect();
        let pair = |value: &Bytes| mvccpb::KeyValue { value: value.clone(), lease: -1, ..Default::default() };
        let header = Some(pb::ResponseHeader { revision: 3, ..Default::default() });
        let range = pb::RangeResponse { header, kvs: keys.iter().map(pair).collect(), more: true, count: 300 };
        let responses = vec![pb::ResponseOp { response: Some(pb::response_op::Response::ResponseRange(range)) }, pb::ResponseOp::default()];
        assert_converted("kv/txn", &pb::TxnResponse { header, succeeded: true, responses }, piece_bytes);
        assert_converted("lease/timetolive", &pb::LeaseTimeToLiveResponse { keys, ttl: 5, ..Default::default() }, piece_bytes);
        let users = sizes.iter().map(|size| "\"".repeat(*size)).collect();
        assert_converted("auth/user/list", &pb::AuthUserListResponse { header, users }, piece_bytes);
    }
}

/// A body that sends these frames and then nothing.
fn stalled(frames: Vec<Bytes>) -> Body {
    let frames =
        futures::stream::iter(frames.into_iter().map(|data| Ok::<_, Status>(http_body::Frame::data(data))));
    Body::new(http_body_util::StreamBody::new(futures::StreamExt::chain(frames, futures::stream::pending())))
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_body_has_the_budgets_limits_on_memory_and_time() {
    let mut context = testing::client_context();
    context.capacity.buffers.partial_bytes = 300 << 10;
    let limits = PortLimits::without_port(&context);
    let grpc = Grpc::new(tower::service_fn(|_| std::future::pending()));
    let mut gateway = Gateway::new(grpc, context, limits);
    let mut post = || {
        let request = Request::post("/v3/kv/put").body(stalled(vec![vec![b' '; 200 << 10].into()]));
        gateway.call(request.unwrap())
    };
    let mut first = post();
    assert!((&mut first).now_or_never().is_none());
    assert_eq!(post().await.unwrap().status(), 429);
    assert_eq!(first.await.unwrap().status(), 504);
    assert_eq!(post().await.unwrap().status(), 504, "the first one has released its memory");
}

#[tokio::test]
async fn a_chunk_is_one_message_and_keeps_its_frame_until_it_is_written() {
    let response = |watch_id| framed(&pb::WatchResponse { watch_id, ..Default::default() });
    let frame = Bytes::from([response(1), response(0)].concat());
    let grpc = Response::new(stalled(vec![frame.clone()]));
    let mut body =
        Responses::new(route("watch"), Version::HTTP_11, None).start(grpc).await.unwrap().into_body();
    let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
    assert_eq!(first, "{\"result\":{\"watch_id\":\"1\"}}\n");
    assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "{\"result\":{}}\n");
    assert!(!frame.is_unique());
    drop(first);
    assert!(frame.is_unique());
}

/// Sends a request such as `GET /version` over HTTP/2, and returns the response's status and body.
async fn ask(port: &Port, request: &str, body: &str) -> (u16, String) {
    let (method, path) = request.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).body(Body::new(body.to_owned())).unwrap();
    let response = port.channel.clone().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    (status, String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().into()).unwrap())
}

#[tokio::test]
async fn a_healthy_member_answers_over_http2_as_etcd_does() {
    let port = serve(testing::applying(testing::leader_status()), 1024).await;
    let value = |bytes: usize| format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat(bytes / 3));
    let verbose = "[+]serializable_read ok\n[+]linearizable_read ok\nok\n";
    for (request, body, status, expected) in [
        ("POST /v3/kv/put", &*value(3), 200, r#""revision":"2""#),
        ("POST /v3beta/kv/range", r#"{"key":"YQ=="}"#, 200, r#""value":"AAAA"}],"count":"1"}"#),
        ("POST /v3/kv/range", "", 400, r#"{"code":3,"message":"etcdserver: key is not provided"}"#),
        ("POST /v3/kv/put", &*value(2000), 400, "etcdserver: request is too large"),
        ("POST /v3/kv/put", &*value(600_000), 429, "larger than max"),
        ("POST /v3/lease/keepalive", "[]", 400, r#"{"error":{"code":3,"#),
        ("GET /v3/kv/range", "", 501, r#"{"code":12,"message":"Method Not Allowed"}"#),
        ("POST /v3/kv/none", "", 404, r#"{"code":5,"message":"Not Found"}"#),
        ("OPTIONS /v3/kv/put", "", 200, ""),
        ("GET /v2/keys", "", 404, "404 page not found\n"),
        ("GET /version", "", 200, r#""etcdserver":"3.7.3""#),
        ("POST /version", "", 405, "Method Not Allowed\n"),
        ("GET /health", "", 200, r#"{"health":"true","reason":""}"#),
        ("GET /readyz?verbose&exclude=data_corruption&exclude=non_learner", "", 200, verbose),
        ("GET /livez/linearizable_read", "", 404, "404 page not found\n"),
        ("GET /metrics", "", 200, "# TYPE outrigger_grpc_requests_total counter\n"),
    ] {
        let found = ask(&port, request, body).await;
        assert!(found.0 == status && found.1.contains(expected), "{request}: {found:?}");
    }
    assert_eq!(port.metrics.grpc_counter("Put", "Ok").get(), 1);
}

#[tokio::test]
async fn the_probes_name_what_is_wrong() {
    let mut status = NodeStatus { leader: None, role: Role::Learner, ..testing::leader_status() };
    status.shortage.quota = true;
    let port = serve(testing::scripted(status, refusing(Refusal::NoLeader)), 1024).await;
    let readyz = "[+]data_corruption ok\n[+]serializable_read ok\n[-]linearizable_read failed: etcdserver: no leader\n\
                  [-]non_learner failed: not supported for learner\n\n";
    for (path, status, expected) in [
        ("/health", 503, "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n"),
        ("/health?exclude=NOSPACE", 503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n"),
        ("/health?exclude=NOSPACE&serializable=true", 200, r#"{"health":"true","reason":""}"#),
        ("/livez", 200, "ok\n"),
        ("/readyz", 503, readyz),
        ("/readyz/serializable_read", 200, "ok\n"),
    ] {
        assert_eq!(ask(&port, &format!("GET {path}"), "").await, (status, expected.to_owned()), "{path}");
    }
}
