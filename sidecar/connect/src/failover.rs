//! Picks the first of several endpoints that responds.

use std::error::Error as _;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use outrigger_text::error_chain;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::error::ConnectError;

/// How long an endpoint has before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to one of `addresses`, preferring earlier ones. The command's request is sent only afterwards, so it is never repeated.
pub(super) async fn connect<'a, F: Future<Output = Result<Channel, ConnectError>>>(
    addresses: &'a [String],
    within: Duration,
    open: impl Fn(&'a str) -> F,
) -> Result<(&'a str, Channel), ConnectError> {
    if let [only] = addresses {
        return Ok((only.as_str(), open(only.as_str()).await?));
    }
    let (mut waiting, mut attempts, mut problems) = (addresses.iter(), FuturesUnordered::new(), Vec::new());
    loop {
        attempts.extend(waiting.next().map(|address| probe(address, open(address.as_str()), within)));
        match timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(Err(error))) if error.is_local() => return Err(error),
            Ok(Some(Err(ConnectError::Unreachable { endpoint, source, .. }))) => {
                problems.push(format!("{endpoint}: {}", error_chain(&source)));
            }
            Ok(Some(Err(error))) => problems.push(error_chain(&error)),
            Ok(None) => return Err(ConnectError::NoEndpoint { problems }),
            Err(_) => {}
        }
    }
}

/// Waits for any gRPC response, because the kernel still accepts connections for a frozen process.
async fn probe(
    address: &str,
    channel: impl Future<Output = Result<Channel, ConnectError>>,
    within: Duration,
) -> Result<(&str, Channel), ConnectError> {
    let channel = channel.await?;
    let mut health = HealthClient::new(channel.clone());
    let problem = match timeout(within, health.check(HealthCheckRequest::default())).await {
        // Only a status that the transport made has a source.
        Ok(Err(status)) if status.source().is_some() => status.message().to_owned(),
        Ok(_) => return Ok((address, channel)),
        Err(_) => format!("no response within {within:?}"),
    };
    Err(ConnectError::Silent { endpoint: address.to_owned(), problem })
}
