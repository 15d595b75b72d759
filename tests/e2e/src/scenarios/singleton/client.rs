//! What a client sees: an HTTP request through a Service every 50 ms, each on a new connection.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::kubectl::Kubectl;
use crate::subject::CHANGE;

const INTERVAL: Duration = Duration::from_millis(50);
/// Shorter than the first retransmission of a lost SYN, which would hide a failure.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(900);
/// For a busy program or machine. A Service without an endpoint still fails, because it refuses connections.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(10);
/// The Service has recovered once every request has succeeded for this long.
const STEADY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
struct Request {
    sent: Instant,
    /// `None` while it is in flight.
    outcome: Option<Outcome>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Served(String),
    /// The program has responded with another status than 200.
    Rejected,
    Unreachable,
}

/// Sends requests until it is dropped. They pass through the kube-proxy of node-1.
pub(crate) struct Client {
    requests: Arc<Mutex<Vec<Request>>>,
    task: JoinHandle<()>,
}

impl Client {
    /// Returns once the Service is steady. `target` is as in `web-leader/hostname`, and the port is 8080.
    pub(crate) async fn start(kubectl: &Kubectl, target: &str, timeout: Duration) -> Result<Self> {
        let (service, path) = target.split_once('/').context("the target has no path")?;
        let address = kubectl.run(&["get", "service", service, "-o", "jsonpath={.spec.clusterIP}"]).await?;
        let address = SocketAddr::new(address.parse().context("the Service's address")?, 8080);
        let text = Arc::new(format!("GET /{path} HTTP/1.0\r\n\r\n"));
        let requests: Arc<Mutex<Vec<Request>>> = Arc::default();
        let log = Arc::clone(&requests);
        let task = tokio::spawn(async move {
            let mut ticks = tokio::time::interval(INTERVAL);
            ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            for index in 0.. {
                ticks.tick().await;
                lock(&log).push(Request { sent: Instant::now(), outcome: None });
                let log = Arc::clone(&log);
                let text = Arc::clone(&text);
                tokio::spawn(async move {
                    let response = tokio::time::timeout(timeout, get(address, &text)).await;
                    if let Some(request) = lock(&log).get_mut(index) {
                        request.outcome = Some(response.ok().flatten().unwrap_or(Outcome::Unreachable));
                    }
                });
            }
        });
        let client = Self { requests, task };
        client.recovered(Instant::now()).await?;
        Ok(client)
    }

    /// Waits until the Service is steady, and returns the body of its last response.
    pub(crate) async fn body(&self) -> Result<String> {
        let from = Instant::now();
        wait::until_ok("a steady Service", CHANGE, async || {
            let finished = self.finished(from);
            let is_served = |request: &&Request| matches!(request.outcome, Some(Outcome::Served(_)));
            let mut served = finished.iter().rev().take_while(is_served);
            let (Some(Request { sent, outcome: Some(Outcome::Served(body)) }), Some(first)) =
                (served.next(), served.last())
            else {
                anyhow::bail!("the last request has failed");
            };
            ensure!(*sent - first.sent >= STEADY, "it has only just recovered");
            Ok(body.trim().to_owned())
        })
        .await
    }

    /// Waits until the Service is steady, and returns [`Self::outage`].
    pub(crate) async fn recovered(&self, since: Instant) -> Result<Duration> {
        self.body().await?;
        Ok(self.outage(since))
    }

    /// The time without a successful request: the sum of the intervals before and after each failed one.
    pub(crate) fn outage(&self, since: Instant) -> Duration {
        let has_failed = |request: &Request| !matches!(request.outcome, Some(Outcome::Served(_)));
        let finished = self.finished(since);
        let pairs = finished.iter().zip(finished.iter().skip(1));
        pairs
            .filter(|(first, next)| has_failed(first) || has_failed(next))
            .map(|(first, next)| next.sent - first.sent)
            .sum()
    }

    /// How many requests have reached a program that responded with an error.
    pub(crate) fn rejected(&self, since: Instant) -> usize {
        self.finished(since).iter().filter(|request| request.outcome == Some(Outcome::Rejected)).count()
    }

    fn finished(&self, since: Instant) -> Vec<Request> {
        let requests = lock(&self.requests);
        let recent = requests.iter().skip(requests.partition_point(|request| request.sent < since));
        recent.take_while(|request| request.outcome.is_some()).cloned().collect()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn lock(requests: &Mutex<Vec<Request>>) -> MutexGuard<'_, Vec<Request>> {
    requests.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn get(address: SocketAddr, request: &str) -> Option<Outcome> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some(if head.split(' ').nth(1)? == "200" { Outcome::Served(body.to_owned()) } else { Outcome::Rejected })
}
