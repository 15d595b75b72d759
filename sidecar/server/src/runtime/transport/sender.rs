//! The outgoing stream to one peer: dial, handshake, wait for the stream's end, dial again.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_core::event::Event;
use outrigger_core::roster::Route;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{ExchangeResponse, Hello, PingRequest, exchange_response};
use outrigger_shell::admission::TooOld;
use outrigger_shell::peer_link::{DialFailure, PeerLink};
use outrigger_tls::Expected;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::claim::{check_level, removed_text};
use super::dial::{DialError, Dialer};
use super::outbox::Outbox;
use super::{Local, compare, handshake_of};

/// How long a peer that accepted the connection may take to answer the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the round trip time to the peer is measured.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// Further pings right after the first, which competes with the start of the stream.
const QUICK_PINGS: u32 = 3;

/// Why no stream was opened.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{address} did not answer the handshake within {HANDSHAKE_TIMEOUT:?}")]
    Silent { address: String },
    #[error("{address} refused the handshake: {text}")]
    Refused { address: String, code: Code, text: String },
    #[error("{address} is not the expected member: {reason}")]
    WrongPeer { address: String, reason: &'static str },
    #[error(transparent)]
    TooOld(#[from] TooOld),
}

/// Everything that the task of one peer needs.
#[derive(Debug)]
pub struct Sender {
    /// The peer and its address.
    pub route: Route,
    /// The messages that wait for the peer.
    pub outbox: Arc<Outbox>,
    /// This member.
    pub local: Local,
    /// Opens the connections.
    pub dialer: Dialer,
}

/// A verified stream.
struct Session {
    at: SocketAddr,
    boot_nonce: u64,
    answers: Streaming<ExchangeResponse>,
    client: PeerClient<Channel>,
}

impl Sender {
    /// Runs until it is aborted or the node is gone.
    pub async fn run(self) {
        let mut link = PeerLink::new(self.route.id);
        let mut was_at = None;
        let mut was_too_old = false;
        let poke = self.local.pokes.of(self.route.id);
        loop {
            match self.establish(was_at.filter(|_| link.was_just_there())).await {
                Ok(session) => {
                    (was_at, was_too_old) = (Some(session.at), false);
                    if self.keep(session, &mut link).await.is_none() {
                        return;
                    }
                }
                Err(error) => {
                    if matches!(error, SendError::TooOld(_)) && !std::mem::replace(&mut was_too_old, true) {
                        tracing::error!(peer = %self.route.id, %error, "a peer is refused");
                    }
                    let Some(wait) = self.report(&error, &mut link).await else { return };
                    tokio::select! {
                        () = tokio::time::sleep(wait) => {}
                        () = poke.notified() => {}
                    }
                }
            }
        }
    }

    /// Dials (without DNS if `was_at` is given) and completes the handshake; the outbox is open afterwards.
    async fn establish(&self, was_at: Option<SocketAddr>) -> Result<Session, SendError> {
        let address = &self.route.address;
        let expected = Expected::Member(&self.route.name);
        let (channel, at) = match was_at {
            Some(at) => (self.dialer.dial_at(address, at, expected).await?, at),
            None => self.dialer.dial(address, expected).await?,
        };
        let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, self.shake_hands(channel, at)).await;
        let result = result.unwrap_or_else(|_| Err(SendError::Silent { address: address.clone() }));
        if result.is_err() {
            self.close().await;
        }
        result
    }

    /// Ends the stream, tells the node which proposals never left, and returns how many messages were dropped.
    async fn close(&self) -> usize {
        let dropped = self.outbox.close();
        for attempt in dropped.attempts {
            // If the node is gone, so are the proposals.
            self.local.node.notify(Event::ProposalsNotSent { attempt }).await.ok();
        }
        dropped.messages
    }

    async fn shake_hands(&self, channel: Channel, at: SocketAddr) -> Result<Session, SendError> {
        let refused = |status: Status| SendError::Refused {
            address: self.route.address.clone(),
            code: status.code(),
            text: status.message().to_string(),
        };
        let frames = self.outbox.open(self.local.hello(self.route.id));
        let mut client = PeerClient::new(channel);
        let mut answers = client.exchange(frames).await.map_err(refused)?.into_inner();
        let first = answers.message().await.map_err(refused)?;
        let Some(ExchangeResponse { kind: Some(exchange_response::Kind::Hello(hello)) }) = first else {
            return Err(self.wrong_peer("its first response is not a hello"));
        };
        self.verify(&hello)?;
        check_level(&self.local, &hello)?;
        self.outbox.release();
        self.dialer.met(&self.route.address, at);
        if self.local.node.notify(handshake_of(&hello)).await.is_err() {
            return Err(self.wrong_peer("this member stops"));
        }
        Ok(Session { at, boot_nonce: hello.boot_nonce, answers, client })
    }

    fn verify(&self, hello: &Hello) -> Result<(), SendError> {
        if hello.cluster_id != self.local.cluster.0 {
            return Err(self.wrong_peer("it belongs to another cluster"));
        }
        if hello.from != self.route.id.0 {
            return Err(self.wrong_peer("another member runs there"));
        }
        if hello.to != self.local.own.id.0 {
            return Err(self.wrong_peer("its response is addressed to another member"));
        }
        Ok(())
    }

    fn wrong_peer(&self, reason: &'static str) -> SendError {
        SendError::WrongPeer { address: self.route.address.clone(), reason }
    }

    /// Waits until the stream ends; `None` if the node is gone.
    async fn keep(&self, mut session: Session, link: &mut PeerLink) -> Option<()> {
        if let Some(event) = link.opened(session.boot_nonce) {
            self.local.node.notify(event).await.ok()?;
        }
        self.local.metrics.peer_reached(self.route.id);
        tracing::debug!(peer = %self.route.id, at = %session.at, "stream stands");
        self.local.sources.connect(self.route.id, Some(session.client.clone()));
        let mut polls =
            std::pin::pin!(compare::poll_forever(&self.local, &self.route, session.client.clone()));
        let mut pings = std::pin::pin!(self.measure_round_trips(session.client));
        let reason = loop {
            let answer = tokio::select! {
                biased;
                answer = session.answers.message() => answer,
                never = &mut pings => match never {},
                never = &mut polls => match never {},
            };
            match answer {
                // This version answers only the hello; a newer one may send more.
                Ok(Some(_)) => {}
                Ok(None) => break "the peer ended the stream".to_string(),
                Err(status) => break outrigger_text::error_chain(&status),
            }
        };
        self.local.sources.connect(self.route.id, None);
        let dropped = self.close().await;
        self.local.metrics.send_failed(self.route.id, &reason);
        tracing::info!(peer = %self.route.id, name = %self.route.name, reason, dropped, "stream broke");
        let status = self.local.node.status();
        self.local.node.notify(link.broke((status.leader, status.term))).await.ok()
    }

    /// Pings the peer on the connection that carries its messages.
    async fn measure_round_trips(&self, mut client: PeerClient<Channel>) -> Infallible {
        let round_trips = self.local.metrics.etcd().round_trips_to(self.route.id);
        let mut shortest = Duration::MAX;
        let mut quick_pings = 0..QUICK_PINGS;
        loop {
            let sent = Instant::now();
            if let Ok(response) = client.ping(PingRequest {}).await {
                self.local.metrics.peer_clock(self.route.id, response.get_ref().time_millis);
                round_trips.observe(sent.elapsed().as_secs_f64());
                shortest = shortest.min(sent.elapsed());
                self.outbox.set_round_trip(shortest);
            }
            if quick_pings.next().is_none() {
                tokio::time::sleep(PING_INTERVAL).await;
            }
        }
    }

    /// Counts a failed dial, tells the node what it means, and returns the wait before the next dial; `None` if the node is gone.
    async fn report(&self, error: &SendError, link: &mut PeerLink) -> Option<Duration> {
        let why = match error {
            SendError::Dial(dial) if dial.is_refused() => DialFailure::NobodyListens,
            SendError::Refused { code: Code::PermissionDenied, text, .. }
                if *text == removed_text(self.local.cluster, self.local.own.id) =>
            {
                tracing::warn!(peer = %self.route.id, text, "refused as a removed member");
                DialFailure::Removed
            }
            SendError::Dial(_)
            | SendError::Silent { .. }
            | SendError::Refused { .. }
            | SendError::WrongPeer { .. }
            | SendError::TooOld(_) => DialFailure::Other,
        };
        tracing::debug!(peer = %self.route.id, %error, "no stream");
        self.local.metrics.send_failed(self.route.id, error);
        let (events, wait) = link.failed(why, rand::random());
        for event in events {
            self.local.node.notify(event).await.ok()?;
        }
        Some(wait)
    }
}
