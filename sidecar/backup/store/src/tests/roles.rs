//! The sources of credentials.

use std::path::Path;

use super::server::{Reply, Server};
use super::{config, file, get, key, settings};
use crate::{Credentials, Proxies, S3, Store, StoreConfig};

const STS: &str = "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>temporary</AccessKeyId>\
    <SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></Response>";
const AGENT: &str = r#"{"AccessKeyId": "temporary", "SecretAccessKey": "secret", "Token": "session", "Expiration": "2999-01-01T00:00:00Z"}"#;

fn web_identity(sts: &Server, token: &Path) -> Credentials {
    let token_file = token.display().to_string();
    Credentials::WebIdentity { token_file, role: "backups".to_owned(), service: Some(sts.url()) }
}

fn pod_identity(agent: &Server, token: &Path) -> Credentials {
    Credentials::PodIdentity {
        token_file: token.display().to_string(),
        agent: format!("{}/v1/credentials", agent.url()),
    }
}

fn assert_signed_by_role(s3: &Server) {
    let request = &s3.requests()[0];
    assert!(request.header("authorization").contains("Credential=temporary/"), "{request:?}");
    assert_eq!(request.header("x-amz-security-token"), "session");
}

#[tokio::test]
async fn web_identity_gets_credentials_from_sts_once() {
    let (s3, token) = (Server::start(|_| Reply::Ok(Vec::new())).await, file(b"jwt"));
    let sts = Server::start(|_| Reply::Ok(STS.into())).await;
    let store = Store::bucket(&settings(s3.url()), web_identity(&sts, token.path())).unwrap();
    store.put("a.db", token.path()).await.unwrap();
    store.delete("a.db").await.unwrap();
    assert_signed_by_role(&s3);
    let requests = sts.requests();
    assert!(requests.len() == 1 && requests[0].target.contains("WebIdentityToken=jwt"), "{requests:?}");
}

#[tokio::test]
async fn pod_identity_gets_credentials_from_the_agent_without_the_proxy() {
    let (s3, token) = (Server::start(|_| Reply::Ok(Vec::new())).await, file(b"jwt"));
    let agent = Server::start(|_| Reply::Ok(AGENT.into())).await;
    let proxies = Proxies { http: Some(s3.url()), ..Proxies::default() };
    get(&super::s3(StoreConfig { proxies, ..config(s3.url()) }), pod_identity(&agent, token.path()))
        .await
        .unwrap();
    assert_signed_by_role(&s3);
    assert_eq!(agent.requests()[0].header("authorization"), "jwt");
}

#[tokio::test]
async fn an_error_of_the_credential_service_is_not_blamed_on_the_bucket() {
    let (s3, token) = (Server::start(|_| Reply::Ok(Vec::new())).await, file(b"jwt"));
    let with_newline = Reply::Ok(AGENT.replace("session", "session\\n").into());
    for (reply, is_sts, words, is_temporary) in [
        (
            Reply::Error(403, "AccessDenied"),
            true,
            ["STS at 127.0.0.1", "AccessDenied", "trust policy"],
            false,
        ),
        (Reply::Error(400, "IDPCommunicationError"), true, ["STS", "IDPCommunicationError", "later"], true),
        (Reply::Error(404, ""), false, ["Pod Identity Agent", "HTTP 404", "association"], false),
        (with_newline, false, ["Pod Identity Agent", "invalid response", "check"], false),
    ] {
        let service = Server::start(move |_| reply.clone()).await;
        let source = if is_sts { web_identity } else { pod_identity };
        let error = get(&settings(s3.url()), source(&service, token.path())).await.unwrap_err();
        let text = error.to_string();
        assert!(words.iter().all(|word| text.contains(word)) && !text.contains("jwt"), "{text}");
        assert_eq!(error.is_temporary(), is_temporary, "{text}");
    }
    assert!(s3.requests().is_empty());
}

#[tokio::test]
async fn unusable_settings_are_named_before_any_request() {
    let (server, token) = (Server::start(|_| Reply::Ok(Vec::new())).await, file(b"jwt\n"));
    let (good, missing) = (settings(server.url()), token.path().with_extension("missing"));
    let with = |id: &str, token: &str| Credentials::Key {
        id: id.into(),
        secret: "s".into(),
        token: Some(token.into()),
    };
    let tls_only =
        super::s3(StoreConfig { allow_plaintext: false, ..config(format!("https://{}", server.address)) });
    for (settings, credentials, words) in [
        (good.clone(), with("i\nd", "t"), "AWS_ACCESS_KEY_ID contains a line break"),
        (good.clone(), with("id", "t\nt"), "AWS_SESSION_TOKEN contains a line break"),
        (S3 { region: "eu-1\n".to_owned(), ..good.clone() }, key(), "--s3-region"),
        (
            super::s3(StoreConfig { bucket: "my bucket".to_owned(), ..good.config.clone() }),
            key(),
            "--s3-bucket",
        ),
        (good.clone(), web_identity(&server, &missing), "cannot read AWS_WEB_IDENTITY_TOKEN_FILE"),
        (tls_only, web_identity(&server, token.path()), "AWS_ENDPOINT_URL_STS has no TLS"),
        (good.clone(), pod_identity(&server, token.path()), "contains a line break"),
    ] {
        let error = get(&settings, credentials).await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
    assert!(server.requests().is_empty());
}
