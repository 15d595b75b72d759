//! What the emulators of `make test-stores` lack: Microsoft Entra ID, and the conditional and multipart uploads of GCS.

use std::time::Duration;

use object_store::client::{HttpConnector as _, HttpRequestBody};

use super::file;
use super::server::{Reply, Server};
use crate::connection::Connector;
use crate::dial::Dialer;
use crate::{Cloud, ConnectRetry, Provider, Store, StoreError};

const GCS: Provider = Provider::Gcs { workload_identity: false };
const GOOGLE_KEY: (&str, &str) = (
    "GOOGLE_SERVICE_ACCOUNT_KEY",
    r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#,
);

fn azure() -> Provider {
    Provider::Azure { account: "account".to_owned() }
}

fn open(provider: Provider, server: &Server, variables: &[(&str, &str)]) -> Result<Store, StoreError> {
    let settings = Cloud { provider, config: super::config(server.url()) };
    Store::cloud(&settings, |name| {
        variables.iter().find(|(set, _)| *set == name).map(|(_, value)| (*value).to_owned())
    })
}

#[tokio::test]
async fn missing_or_invalid_credentials_fail_without_a_request() {
    let server = Server::start(|_| Reply::Close).await;
    for (provider, name) in [(azure(), "AZURE_STORAGE_ACCOUNT_KEY"), (GCS, GOOGLE_KEY.0)] {
        for variables in [&[][..], &[(name, "\"hunter2\"")]] {
            let error = open(provider.clone(), &server, variables).unwrap_err().to_string();
            assert!(error.contains(name) && !error.contains("hunter2"), "{error}");
        }
    }
    assert!(server.requests().is_empty());
}

#[tokio::test]
async fn azure_exchanges_the_service_accounts_token() {
    let mut replies = vec![
        Reply::Ok(br#"{"access_token":"issued","expires_in":3600}"#.to_vec()),
        Reply::Error(401, "Denied"),
    ];
    let entra = Server::start(move |_| replies.pop().unwrap()).await;
    let (server, token, authority) =
        (Server::start(|_| Reply::Ok(Vec::new())).await, file(b"federated"), entra.url() + "/");
    let variables = [
        ("AZURE_FEDERATED_TOKEN_FILE", token.path().to_str().unwrap()),
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_AUTHORITY_HOST", &authority),
    ];
    let store = open(azure(), &server, &variables).unwrap();
    assert!(store.read("a", |_| Ok(())).await.unwrap_err().to_string().contains("federated credential"));
    store.put("a", file(b"data").path()).await.unwrap();
    let (exchange, put) = (&entra.requests()[1], &server.requests()[0]);
    assert_eq!(exchange.target, "/tenant/oauth2/v2.0/token");
    assert!(String::from_utf8_lossy(&exchange.body).contains("client_assertion=federated"));
    assert_eq!((put.header("authorization"), put.header("if-none-match")), ("Bearer issued", "*"));
}

#[tokio::test]
async fn gcs_overwrites_nothing_and_takes_large_files_in_parts() {
    let server = Server::start(|request| match (request.method.as_str(), request.target.contains("taken")) {
        ("PUT", true) => Reply::Error(412, "PreconditionFailed"),
        ("GET", false) => Reply::Error(404, "NoSuchKey"),
        _ => Reply::Ok(b"<Result><UploadId>1</UploadId><ETag>1</ETag></Result>".to_vec()),
    })
    .await;
    let store = open(GCS, &server, &[GOOGLE_KEY]).unwrap();
    assert!(matches!(store.put("taken", file(b"data").path()).await, Err(StoreError::Exists(_))));
    assert_eq!(server.requests()[0].header("x-goog-if-generation-match"), "0");
    store.put("large", file(&vec![7; 9 << 20]).path()).await.unwrap();
    let parts = server.requests().into_iter().filter(|request| request.target.contains("partNumber"));
    assert_eq!(Vec::from_iter(parts.map(|part| part.body.len())), [8 << 20, 1 << 20]);
    store.ensure_missing("large").await.unwrap();
}

#[tokio::test]
async fn a_credential_client_dials_no_fallback_host() {
    let fallback = Server::start(|_| Reply::Ok(Vec::new())).await;
    let dialer = Dialer {
        tls: crate::config::tls(None).unwrap(),
        proxy: None,
        retry: ConnectRetry::within(Duration::ZERO),
        patience: Duration::from_secs(60),
    };
    let connector =
        Connector { dialer, uploads: None, only: Some("http://configured.invalid".parse().unwrap()) };
    let request = http::Request::get(fallback.url()).body(HttpRequestBody::empty()).unwrap();
    assert!(connector.connect(&<_>::default()).unwrap().execute(request).await.is_err());
    assert!(fallback.requests().is_empty());
}
