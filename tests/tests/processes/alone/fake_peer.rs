//! A forged peer: each of its messages to the peer port is well framed, and wrong in one respect.
//!
//! raft's message is declared here with its public names and field numbers, because core's encoder makes no wrong one.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{ExchangeRequest, Frame, Hello, exchange_request, exchange_response};
use outrigger_tests::etcd_wire::lazy_channel;
use prost::Message as _;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Deadline of an exchange; generous, so that a loaded machine does not fail a test.
const WITHIN: Duration = Duration::from_secs(20);

/// The first byte of a peer's message that contains a raft message.
const RAFT: u8 = 3;
/// The first byte of a peer's message that contains one of Outrigger's own messages.
const CORE: u8 = 4;
/// The first byte of an entry that holds a command.
const COMMAND: u8 = 1;

/// The boots of sender and receiver, which precede every message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Boots {
    /// How often the sender has started.
    pub(crate) count: u64,
    /// The sender's nonce.
    pub(crate) nonce: u64,
    /// The receiver's nonce.
    pub(crate) to_nonce: u64,
}

/// The values of `eraftpb.MessageType` that tests send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Kind {
    /// A member's message to itself that starts an election.
    Hup = 0,
    /// A proposal.
    Propose = 2,
    /// The leader's entries.
    Append = 3,
    /// The answer to [`Kind::Append`].
    AppendResponse = 4,
    /// A candidate asks for a vote.
    RequestVote = 5,
    /// The leader announces a snapshot.
    Snapshot = 7,
    /// The leader's heartbeat.
    Heartbeat = 8,
    /// The answer to [`Kind::Heartbeat`].
    HeartbeatResponse = 9,
    /// The leader transfers its leadership: the receiver starts an election at once.
    TimeoutNow = 14,
    /// A request for the index of a linearizable read.
    ReadIndex = 15,
    /// A member asks whether it would win an election, before it raises its term.
    RequestPreVote = 17,
}

/// `eraftpb.Entry`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Entry {
    /// Its term.
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// Its index.
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    /// Its payload.
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

/// `eraftpb.Message`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RaftMessage {
    /// Its [`Kind`].
    #[prost(enumeration = "Kind", tag = "1")]
    pub(crate) kind: i32,
    /// The receiver.
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    /// The sender.
    #[prost(uint64, tag = "3")]
    pub(crate) from: u64,
    /// The sender's term.
    #[prost(uint64, tag = "4")]
    pub(crate) term: u64,
    /// The term at `index`.
    #[prost(uint64, tag = "5")]
    pub(crate) log_term: u64,
    /// The index before the entries.
    #[prost(uint64, tag = "6")]
    pub(crate) index: u64,
    /// The entries after `index`.
    #[prost(message, repeated, tag = "7")]
    pub(crate) entries: Vec<Entry>,
    /// The sender's commit index.
    #[prost(uint64, tag = "8")]
    pub(crate) commit: u64,
    /// Whether the sender rejects an append.
    #[prost(bool, tag = "10")]
    pub(crate) reject: bool,
    /// An index from which an append might be accepted.
    #[prost(uint64, tag = "11")]
    pub(crate) reject_hint: u64,
    /// The index from which the sender requests a snapshot.
    #[prost(uint64, tag = "13")]
    pub(crate) request_snapshot: u64,
}

impl RaftMessage {
    /// Encodes the message for a [`Frame`].
    #[must_use]
    pub(crate) fn framed(&self, boots: Boots) -> Bytes {
        framed(RAFT, boots, &self.encode_to_vec())
    }
}

/// `bytes` in the place of a raft message (`is_raft`) or of one of Outrigger's own messages.
#[must_use]
pub(crate) fn garbage(is_raft: bool, boots: Boots, bytes: &[u8]) -> Bytes {
    framed(if is_raft { RAFT } else { CORE }, boots, bytes)
}

/// A proposal with a command of the client API, forwarded to the leader of `term` in the name of `member`.
#[must_use]
pub(crate) fn forwarded(term: u64, member: u64, boots: Boots, command: &[u8]) -> Bytes {
    // Id of the proposal: member, boot, nonce, sequence.
    let id = [member, 1, 1, 1].map(u64::to_le_bytes).concat();
    let entry = [&[COMMAND][..], &id, command].concat();
    let forward = Forward { term, entries: vec![entry.into()], attempt: 1 };
    framed(CORE, boots, &PeerMessage { forward: Some(forward) }.encode_to_vec())
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Forward {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    entries: Vec<Bytes>,
    #[prost(uint64, tag = "3")]
    attempt: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct PeerMessage {
    #[prost(message, optional, tag = "1")]
    forward: Option<Forward>,
}

fn framed(kind: u8, boots: Boots, message: &[u8]) -> Bytes {
    let boots = [boots.count, boots.nonce, boots.to_nonce].map(u64::to_le_bytes).concat();
    [&[kind][..], &boots, message].concat().into()
}

/// A stream's first message.
#[must_use]
pub(crate) fn hello(hello: Hello) -> ExchangeRequest {
    ExchangeRequest { kind: Some(exchange_request::Kind::Hello(hello)) }
}

/// A later message of a stream.
#[must_use]
pub(crate) fn frame(messages: Vec<Bytes>) -> ExchangeRequest {
    ExchangeRequest { kind: Some(exchange_request::Kind::Frame(Frame { messages })) }
}

/// A client of the peer service at `address`.
///
/// # Errors
/// Never for an address of this form.
pub(crate) fn client(address: SocketAddr) -> Result<PeerClient<Channel>> {
    Ok(PeerClient::new(lazy_channel(address).context("making a channel")?))
}

/// Sends `requests` on one stream, and waits until the member has read them; returns the member's hello.
///
/// # Errors
/// The member's refusal.
pub(crate) async fn speak(address: SocketAddr, requests: Vec<ExchangeRequest>) -> Result<Hello, Status> {
    let spoken = async {
        let mut client = client(address).map_err(|error| Status::internal(error.to_string()))?;
        let mut request = Request::new(futures::stream::iter(requests));
        request.set_timeout(WITHIN);
        let mut answers = client.exchange(request).await?.into_inner();
        let mut theirs = None;
        // The member ends the stream once it has read ours to its end.
        while let Some(answer) = answers.message().await? {
            let exchange_response::Kind::Hello(hello) =
                answer.kind.ok_or_else(|| Status::internal("an answer of no kind"))?;
            theirs = Some(hello);
        }
        theirs.ok_or_else(|| Status::internal("a stream without a hello"))
    };
    tokio::time::timeout(WITHIN, spoken).await.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}
