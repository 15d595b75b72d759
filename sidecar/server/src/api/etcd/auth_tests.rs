//! `--require-auth`, the operator's Auth service, and gzip requests, over a real connection.

use std::sync::Arc;

use bytes::Bytes;
use outrigger_proto::etcdserverpb as pb;
use pb::auth_client::AuthClient;
use pb::kv_client::KvClient;
use pb::watch_client::WatchClient;
use tokio::net::TcpListener;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::{ClientContext, operator_auth, serve_clients};
use crate::api::auth::{AuthSettings, Authenticator};
use crate::api::testing;
use crate::net::listener::Limits;

async fn serve(settings: &AuthSettings) -> (ClientContext, Channel) {
    let context = ClientContext {
        member: testing::watched_and_applying().0,
        auth: Authenticator::new(settings, Arc::default()).unwrap(),
        max_request_bytes: 256 << 10,
        ..testing::client_context()
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
    tokio::spawn(serve_clients(listener, Limits::default(), context.clone(), std::future::pending()));
    (context, channel.connect().await.unwrap())
}

fn put(bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() }
}

fn root(password: &str) -> pb::AuthenticateRequest {
    pb::AuthenticateRequest { name: "root".into(), password: password.into() }
}

#[tokio::test]
async fn under_require_auth_only_the_operator_enables_and_disables_auth() {
    let (context, channel) =
        serve(&AuthSettings { require_auth: true, bcrypt_cost: 4, ..Default::default() }).await;
    let (mut kv, mut client) = (KvClient::new(channel.clone()), AuthClient::new(channel.clone()));
    let mut operator = AuthClient::new(operator_auth(context));
    let add = pb::AuthUserAddRequest { name: "root".into(), password: "secret".into(), ..Default::default() };
    let watch = WatchClient::new(channel).watch(futures::stream::pending::<pb::WatchRequest>()).await;
    for refused in [
        kv.put(put(1)).await.unwrap_err(),
        client.user_add(add.clone()).await.unwrap_err(),
        watch.unwrap_err(),
    ] {
        assert!(
            refused.code() == Code::Unavailable && refused.message().contains("--require-auth"),
            "{refused}"
        );
    }
    assert!(!client.auth_status(pb::AuthStatusRequest {}).await.unwrap().into_inner().enabled);

    operator.user_add(add).await.unwrap();
    assert_eq!(operator.authenticate(root("secret")).await.unwrap().into_inner().token, "");
    assert_eq!(operator.authenticate(root("other")).await.unwrap_err().code(), Code::InvalidArgument);
    operator
        .user_grant_role(pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() })
        .await
        .unwrap();
    operator.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
    assert_eq!(operator.user_list(pb::AuthUserListRequest {}).await.unwrap().into_inner().users, ["root"]);

    let token = client.authenticate(root("secret")).await.unwrap().into_inner().token;
    let (mut write, mut disable) = (Request::new(put(1)), Request::new(pb::AuthDisableRequest {}));
    write.metadata_mut().insert("token", token.parse().unwrap());
    disable.metadata_mut().insert("token", token.parse().unwrap());
    kv.put(write).await.unwrap();
    assert_eq!(client.auth_disable(disable).await.unwrap_err().code(), Code::FailedPrecondition);
    operator.auth_disable(pb::AuthDisableRequest {}).await.unwrap();
    assert_eq!(kv.put(put(1)).await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_maintenance_request_that_was_admitted_before_auth_was_enabled_is_refused() {
    use pb::maintenance_server::Maintenance as _;

    let (context, _) = serve(&AuthSettings { bcrypt_cost: 4, ..Default::default() }).await;
    let mut operator = AuthClient::new(operator_auth(context.clone()));
    operator.user_add(pb::AuthUserAddRequest { name: "root".into(), ..Default::default() }).await.unwrap();
    let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    operator.user_grant_role(grant).await.unwrap();
    operator.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
    // The service is called directly, as when the body arrives after the dispatcher has admitted the headers.
    let service = super::maintenance::MaintenanceService::new(context);
    for refused in [
        service.snapshot(Request::new(Default::default())).await.err(),
        service.hash(Request::new(Default::default())).await.err(),
        service.hash_kv(Request::new(Default::default())).await.err(),
        service.move_leader(Request::new(Default::default())).await.err(),
    ] {
        assert_eq!(refused.unwrap().message(), "etcdserver: user name is empty");
    }
}

#[tokio::test]
async fn gzip_requests_are_served_and_never_inflated_beyond_the_limit() {
    let (_, channel) = serve(&AuthSettings::default()).await;
    let mut kv = KvClient::new(channel.clone()).send_compressed(Gzip);
    kv.put(put(100_000)).await.unwrap();
    let found = kv.range(pb::RangeRequest { key: "k".into(), ..Default::default() }).await.unwrap();
    assert_eq!(found.into_inner().kvs[0].value.len(), 100_000);
    let refused = kv.put(put(1 << 20)).await.unwrap_err();
    assert!(
        refused.code() == Code::ResourceExhausted && refused.message().contains("size limit"),
        "{refused}"
    );

    let mut watches = WatchClient::new(channel).send_compressed(Gzip);
    for (key_bytes, expected) in [(1000, Ok(true)), (100_000, Err(Code::ResourceExhausted))] {
        let create = pb::WatchCreateRequest { key: Bytes::from(vec![1; key_bytes]), ..Default::default() };
        let request =
            pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
        let mut responses = watches.watch(futures::stream::iter([request])).await.unwrap().into_inner();
        let first = responses.message().await;
        assert_eq!(first.map(|first| first.unwrap().created).map_err(|status| status.code()), expected);
    }
}
