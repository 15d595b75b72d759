//! Endpoints and proxies.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use outrigger_tls::{Authority, Cluster, Identity, Leaf, Who, Window};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::server::{Reply, Server};
use super::{config, file, get, key, settings};
use crate::{Proxies, S3, Store, StoreConfig};

/// `me:pw`
const BASIC: &str = "Basic bWU6cHc=";

/// A server's TLS for 127.0.0.1, and the file with its CA.
fn tls() -> (TlsAcceptor, NamedTempFile) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let window = Window { now: now.cast_signed(), lifetime: 3_600 };
    let cluster = Cluster { namespace: "tests".to_owned(), name: "s3".to_owned() };
    let ca = Authority::mint(&cluster, window).unwrap();
    let leaf =
        Leaf { identity: Identity { cluster, who: Who::Operator }, dns_names: vec!["127.0.0.1".to_owned()] };
    let issued = ca.issue(&leaf, window).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap()];
    let config =
        rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap())
            .unwrap();
    (TlsAcceptor::from(Arc::new(config)), file(ca.issued().certificate.as_bytes()))
}

#[tokio::test]
async fn an_ip_address_gets_the_bucket_in_the_path() {
    let store = Server::start(|_| Reply::Ok(b"found".to_vec())).await;
    let settings = S3 { is_path_style: false, ..settings(store.url()) };
    assert_eq!(get(&settings, key()).await.unwrap(), b"found");
    assert_eq!(store.requests()[0].target, "/b/a.db");
}

#[test]
fn a_bucket_that_cannot_be_part_of_a_host_name_is_rejected() {
    for bucket in ["a/b", "a:b", "a@b", "100%", "[a]"] {
        let endpoint = "https://localhost".to_owned();
        let settings = S3 {
            is_path_style: false,
            ..super::s3(StoreConfig { bucket: bucket.to_owned(), ..config(endpoint) })
        };
        let error = Store::bucket(&settings, key()).unwrap_err().to_string();
        assert!(error.contains(bucket) && error.contains("--s3-path-style"), "{error}");
    }
}

#[tokio::test]
async fn https_goes_through_a_tunnel_and_only_the_proxy_sees_its_password() {
    let (direct, (tls, ca)) = (Server::start(|_| Reply::Close).await, tls());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = Server::on(listener, Some(tls), |_| Reply::Ok(b"proxied".to_vec()));
    let settings = super::s3(StoreConfig {
        authorities: Some(ca.path().to_owned()),
        proxies: Proxies { https: Some(format!("http://me:pw@{}", proxy.address)), ..Proxies::default() },
        ..config(format!("https://{}", direct.address))
    });
    assert_eq!(get(&settings, key()).await.unwrap(), b"proxied");
    let requests = proxy.requests();
    let seen = requests.iter().map(|seen| (&*seen.method, &*seen.target, seen.header("proxy-authorization")));
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [("CONNECT", &*direct.address.to_string(), BASIC), ("GET", "/b/a.db", "")]
    );
}

#[tokio::test]
async fn plain_http_is_forwarded_unless_no_proxy_names_the_store() {
    let direct = Server::start(|_| Reply::Ok(b"direct".to_vec())).await;
    let proxy = Server::start(|_| Reply::Ok(b"proxied".to_vec())).await;
    for (no_proxy, expected) in [("", "proxied"), ("127.0.0.0/8", "direct")] {
        let http = Some(format!("me:pw@{}", proxy.address));
        let proxies = Proxies { http, no_proxy: no_proxy.to_owned(), ..Proxies::default() };
        assert_eq!(
            get(&super::s3(StoreConfig { proxies, ..config(direct.url()) }), key()).await.unwrap(),
            expected.as_bytes()
        );
    }
    let request = &proxy.requests()[0];
    assert_eq!(request.target, format!("{}/b/a.db", direct.url()));
    assert_eq!(request.header("proxy-authorization"), BASIC);
    assert_eq!(direct.requests()[0].header("proxy-authorization"), "");
}

#[tokio::test]
async fn a_proxy_that_refuses_the_tunnel_is_named() {
    let direct = Server::start(|_| Reply::Close).await;
    let proxy = Server::start(|_| Reply::Error(407, "")).await;
    let proxies = Proxies { https: Some(proxy.url()), ..Proxies::default() };
    let settings = super::s3(StoreConfig { proxies, ..config(format!("https://{}", direct.address)) });
    let error = get(&settings, key()).await.unwrap_err().to_string();
    assert!(
        error.contains(&format!("proxy {}", proxy.address)) && error.contains("authorization"),
        "{error}"
    );
}
