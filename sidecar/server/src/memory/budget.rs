//! Divides a memory limit among the buffers.
//!
//! Every buffer has a minimum size, which it has up to [`MIN_LIMIT_BYTES`], and a full size. Memory above that limit goes half to the
//! data and half to the buffers, until either has all it can use. All buffers grow by the same fraction of their range.

use outrigger_core::node::Buffers;
use outrigger_settings::memory::{
    ClientLimits, FULL_BUFFERS_BYTES, MIN_LIMIT_BYTES, data_bytes, needed_bytes,
};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The memory above [`MIN_LIMIT_BYTES`] at which the buffers reach their full sizes.
const GROWTH_BYTES: u64 = FULL_BUFFERS_BYTES - MIN_LIMIT_BYTES;
const COVERED_CONNECTIONS: usize = ClientLimits::COVERED.connections as usize;
const COVERED_STREAMS: usize = ClientLimits::COVERED.watch_streams as usize;

/// The settings that the budget depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The keyspace's quota.
    pub quota_bytes: u64,
    /// The limit of the application's state, if the member serves an application.
    pub app_limit_bytes: Option<u64>,
    /// The size of the largest request.
    pub request_bytes: usize,
    /// What the operations of the longest transaction count in addition to its size.
    pub operations_bytes: usize,
}

/// The sizes of a member's buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The limit that was divided, if there is one.
    pub limit_bytes: Option<u64>,
    /// The cache of values that are stored on disk, including [`ClientBuffers::held_value_bytes`].
    pub value_cache_bytes: usize,
    /// The default of `--max-client-connections`.
    pub client_connections: usize,
    /// The default of `--max-watch-streams`.
    pub watch_streams: usize,
    /// The connections of the peer port, and as many of the HTTP port.
    pub other_connections: usize,
    /// The buffers of the client port.
    pub clients: ClientBuffers,
    /// The buffers of Raft entries.
    pub node: Buffers,
    /// The buffers for each peer.
    pub peers: PeerBuffers,
    /// The buffers of the watch thread.
    pub watches: WatchBuffers,
}

/// The buffers of the client port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientBuffers {
    /// Partially received requests.
    pub partial_bytes: usize,
    /// Requests in flight and unread small responses.
    pub call_bytes: usize,
    /// Large responses in flight. Each may hold three pieces of up to 80 KiB, and 400 KiB in the HTTP/2 transport.
    pub large_responses: usize,
    /// Encoded watch responses that clients have not read, beyond which each stream sends only small pieces.
    pub unread_watch_bytes: usize,
    /// Large values that responses hold whole while they are sent; others are read in parts. It is taken from the value cache.
    pub held_value_bytes: usize,
}

/// The buffers for each peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerBuffers {
    /// Messages that wait to be sent.
    pub outgoing_bytes: usize,
    /// What the peer may send before this member has read it: the HTTP/2 window of its connection.
    pub incoming_bytes: usize,
}

/// The buffers of the watch thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchBuffers {
    /// Watchers on all streams.
    pub watchers: usize,
    /// The keys of all watched ranges.
    pub ranges_bytes: usize,
    /// Events that are queued for all streams.
    pub queues_bytes: usize,
    /// Writes that wait for the watch thread.
    pub feed_bytes: usize,
    /// Responses that streams have not encoded yet, beyond which each stream is handed only a few.
    pub handed_over_bytes: usize,
}

impl ClientBuffers {
    /// The sizes without a memory limit.
    pub const FULL: Self = Self {
        partial_bytes: 32 * MIB,
        call_bytes: 64 * MIB,
        large_responses: 64,
        unread_watch_bytes: 16 * MIB,
        held_value_bytes: 8 * MIB,
    };

    /// How many calls of one kind may wait for a long time. At 8 KiB each, they take an eighth of [`Self::call_bytes`].
    #[must_use]
    pub const fn waiting_calls(&self) -> usize {
        self.call_bytes / (64 * KIB)
    }
}

impl PeerBuffers {
    /// The sizes without a memory limit.
    pub const FULL: Self = Self { outgoing_bytes: 32 * MIB, incoming_bytes: 16 * MIB };
}

impl WatchBuffers {
    /// The sizes without a memory limit.
    pub const FULL: Self = Self {
        watchers: 100_000,
        ranges_bytes: 8 * MIB,
        queues_bytes: 64 * MIB,
        feed_bytes: 16 * MIB,
        handed_over_bytes: 8 * MIB,
    };
}

/// A fraction of a range, at most 1.
#[derive(Clone, Copy, Debug)]
struct Fraction {
    part: u64,
    whole: u64,
}

impl Fraction {
    /// The size at this fraction between `least` and `full`; never more than `full`.
    fn between(self, least: usize, full: usize) -> usize {
        let range = full.saturating_sub(least) as u128;
        let missing =
            range * u128::from(self.whole.saturating_sub(self.part)) / u128::from(self.whole.max(1));
        full - usize::try_from(missing).unwrap_or(0)
    }
}

impl Budget {
    /// The budget of a member with this memory limit. Below [`MIN_LIMIT_BYTES`] the buffers keep their minimum sizes.
    #[must_use]
    pub fn new(limit_bytes: Option<u64>, demand: &Demand) -> Self {
        let limit = limit_bytes.unwrap_or(u64::MAX);
        let excess = limit.saturating_sub(MIN_LIMIT_BYTES);
        let growth = excess - data_bytes(demand.quota_bytes, demand.app_limit_bytes).min(excess / 2);
        let size = |least, full| Fraction { part: growth, whole: GROWTH_BYTES }.between(least, full);

        // What the full buffers leave goes to further clients. A limit that holds the data at its worst lowers no default.
        let more_connections = ClientLimits::DEFAULT.connections as usize - COVERED_CONNECTIONS;
        let more_streams = ClientLimits::DEFAULT.watch_streams as usize - COVERED_STREAMS;
        let whole = ClientLimits::DEFAULT.extra_bytes();
        let is_ample = limit >= needed_bytes(demand.quota_bytes, demand.app_limit_bytes);
        let surplus =
            Fraction { part: if is_ample { whole } else { growth.saturating_sub(GROWTH_BYTES) }, whole };

        // The minimum sizes hold the largest request, also as JSON, which may have twice its size and 1 MiB more.
        let request = demand.request_bytes;
        let entries = (2 * request + MIB).max(4 * MIB);
        let (clients, node) = (ClientBuffers::FULL, Buffers::FULL);
        let (peers, watches) = (PeerBuffers::FULL, WatchBuffers::FULL);
        let entries_up_to = |full: u64| size(entries, usize::try_from(full).unwrap_or(usize::MAX)) as u64;
        let outgoing_bytes = size(entries, peers.outgoing_bytes);
        let sixteenth = |limit: u64| usize::try_from(limit / 16).unwrap_or(usize::MAX);
        let value_cache_bytes = limit_bytes.map_or(64 * MIB, sixteenth).clamp(2 * MIB, 256 * MIB);
        Self {
            limit_bytes,
            value_cache_bytes,
            client_connections: size(512, COVERED_CONNECTIONS) + surplus.between(0, more_connections),
            watch_streams: size(768, COVERED_STREAMS) + surplus.between(0, more_streams),
            other_connections: size(128, COVERED_CONNECTIONS),
            clients: ClientBuffers {
                partial_bytes: size(3 * request + 1536 * KIB, clients.partial_bytes),
                call_bytes: size(
                    (3 * request + 2 * MIB + demand.operations_bytes).max(8 * MIB),
                    clients.call_bytes,
                ),
                large_responses: size(8, clients.large_responses),
                unread_watch_bytes: size(2 * MIB, clients.unread_watch_bytes),
                held_value_bytes: (value_cache_bytes / 4).min(clients.held_value_bytes),
            },
            node: Buffers {
                pending_bytes: size(entries, node.pending_bytes),
                forwarded_bytes: outgoing_bytes / 4 * 3,
                uncommitted_bytes: entries_up_to(node.uncommitted_bytes),
                backlog_bytes: entries_up_to(node.backlog_bytes),
                cache_bytes: size(MIB, node.cache_bytes),
            },
            peers: PeerBuffers { outgoing_bytes, incoming_bytes: size(2 * MIB, peers.incoming_bytes) },
            watches: WatchBuffers {
                watchers: size(8192, watches.watchers),
                ranges_bytes: size(request.max(MIB), watches.ranges_bytes),
                queues_bytes: size(2 * MIB, watches.queues_bytes),
                feed_bytes: size(MIB, watches.feed_bytes),
                handed_over_bytes: size(MIB, watches.handed_over_bytes),
            },
        }
    }

    /// The memory of the process with two peers while every buffer is full, without the data, the value cache, and clients beyond
    /// 1,024 connections and 3,072 streams.
    #[must_use]
    pub fn buffers_bytes(&self) -> u64 {
        const PROCESS_BYTES: usize = 20 * MIB;
        const IDLE_CONNECTION_BYTES: usize = 20 * KIB;
        const STREAM_BYTES: usize = 24 * KIB;
        const LARGE_RESPONSE_BYTES: usize = 640 * KIB;
        const WATCHER_BYTES: usize = 584;
        let Self { clients, node, peers, watches, .. } = self;
        let sizes = [
            PROCESS_BYTES,
            (self.client_connections.min(COVERED_CONNECTIONS) + 2 * self.other_connections)
                * IDLE_CONNECTION_BYTES,
            self.watch_streams.min(COVERED_STREAMS) * STREAM_BYTES,
            clients.partial_bytes + clients.call_bytes + clients.unread_watch_bytes,
            clients.large_responses * LARGE_RESPONSE_BYTES,
            node.pending_bytes + node.cache_bytes,
            2 * (peers.outgoing_bytes + peers.incoming_bytes),
            watches.watchers * WATCHER_BYTES,
            watches.ranges_bytes + watches.queues_bytes + watches.feed_bytes + watches.handed_over_bytes,
        ];
        let sum = sizes.iter().sum::<usize>() as u64 + node.uncommitted_bytes + node.backlog_bytes;
        // The allocator's overhead.
        (sum + sum / 32).next_multiple_of(1 << 20)
    }

    /// The limit that this budget needs at least, if its own is lower.
    #[must_use]
    pub fn shortfall(&self) -> Option<u64> {
        let needed = self.buffers_bytes().max(MIN_LIMIT_BYTES);
        (self.limit_bytes? < needed).then_some(needed)
    }
}

#[cfg(test)]
mod tests;
