//! The kubelet's network probes, as a command.
//!
//! It has a timeout of its own, because some kubelets, such as GKE's before 1.35, do not enforce that of a command.

use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONNECTION, HOST, HeaderName, HeaderValue, LOCATION, USER_AGENT};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use outrigger_tls::{Connector, ServerTrust};
use tokio::net::TcpStream;
use tokio_util::either::Either;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use url::{Position, Url};

use crate::error::ProbeError;
use crate::options::{Check, Protocol};

const MAX_REDIRECTS: usize = 10;

pub(super) async fn check(args: &Check) -> Result<(), ProbeError> {
    let checked = tokio::time::timeout(super::seconds(args.probe_timeout), connect(args)).await;
    checked.map_err(|_| ProbeError::Timeout(args.probe_timeout))?
}

async fn connect(
    Check { protocol, host, port, path, header, probe_timeout: _ }: &Check,
) -> Result<(), ProbeError> {
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let url = |scheme: &str| {
        Url::parse(&format!("{scheme}://{address}/{}", path.strip_prefix('/').unwrap_or(path)))
    };
    match protocol {
        Protocol::Tcp => Ok(TcpStream::connect(&address).await.map(drop)?),
        Protocol::Http => http(url("http")?, header).await,
        Protocol::Https => http(url("https")?, header).await,
        Protocol::Grpc => {
            let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
            let response =
                HealthClient::new(channel).check(HealthCheckRequest { service: path.clone() }).await?;
            let status = response.into_inner().status();
            if status != ServingStatus::Serving {
                return Err(ProbeError::NotServing(status.as_str_name()));
            }
            Ok(())
        }
    }
}

/// Follows redirects to the same host. One to another host is a success.
async fn http(mut url: Url, headers: &[String]) -> Result<(), ProbeError> {
    for _ in 0..MAX_REDIRECTS {
        let response = get(&url, headers).await?;
        let status = response.status();
        if !status.is_success() && !status.is_redirection() {
            return Err(ProbeError::HttpStatus(status));
        }
        let location = response.headers().get(LOCATION).filter(|_| status.is_redirection());
        match location.and_then(|location| url.join(location.to_str().ok()?).ok()) {
            Some(next) if next.host() == url.host() => url = next,
            Some(_) | None => return Ok(()),
        }
    }
    Err(ProbeError::Redirects(MAX_REDIRECTS))
}

pub(super) async fn get(url: &Url, headers: &[String]) -> Result<Response<Incoming>, ProbeError> {
    let socket = TcpStream::connect(url.socket_addrs(|| None)?.as_slice()).await?;
    let stream = if url.scheme() == "https" {
        let connector = Connector::new(ServerTrust::SkipVerification, None)?.for_http1();
        Either::Left(connector.connect(url.host_str().unwrap_or_default(), socket).await?)
    } else {
        Either::Right(socket)
    };
    let mut request = Request::get(&url[Position::BeforePath..Position::AfterQuery]).body(String::new())?;
    for header in headers {
        let (name, value) = header.split_once(':').ok_or(ProbeError::Header)?;
        request.headers_mut().append(HeaderName::try_from(name)?, HeaderValue::try_from(value)?);
    }
    let defaults = [
        (HOST, url.authority()),
        (USER_AGENT, "kube-probe/outrigger"),
        (ACCEPT, "*/*"),
        (CONNECTION, "close"),
    ];
    for (name, value) in defaults {
        request.headers_mut().entry(name).or_insert(HeaderValue::try_from(value)?);
    }
    let handshake =
        hyper::client::conn::http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}
