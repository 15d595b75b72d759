//! How much memory a member needs, and how many clients fit into a memory limit.

/// The sidecar's variable for `--max-client-connections`.
pub const CONNECTIONS_VARIABLE: &str = "OUTRIGGER_MAX_CLIENT_CONNECTIONS";
/// The sidecar's variable for `--max-watch-streams`.
pub const WATCH_STREAMS_VARIABLE: &str = "OUTRIGGER_MAX_WATCH_STREAMS";

const CONNECTION_BYTES: u64 = 64 << 10;
/// A watch stream and a keepalive stream, because the limit applies to each kind.
const STREAM_PAIR_BYTES: u64 = 2 * (24 << 10);
/// What nine members need more than three. It is always reserved, because scaling must not change the pod template.
const MORE_MEMBERS_BYTES: u64 = 6 * (48 << 20);

/// The lowest memory limit that a spec may have.
pub const MIN_LIMIT_BYTES: u64 = 128 << 20;

/// The most memory that a member of three needs with its buffers at full size, whatever its keys and its version.
///
/// The whole quota may be in memory, twice while a snapshot is installed. The pod template depends on this formula, so it must not change.
#[must_use]
pub fn needed_bytes(quota_bytes: u64, application_bytes: Option<u64>) -> u64 {
    quota_bytes.saturating_mul(2).saturating_add(776 << 20).saturating_add(of_application(application_bytes))
}

/// The limit that a member needs from feature level 2, when its keyspace takes `keyspace_bytes` of memory.
///
/// Such a member keeps its values on disk and sizes its buffers to its limit.
#[must_use]
pub fn budgeted_bytes(keyspace_bytes: u64, application_bytes: Option<u64>) -> u64 {
    let own = keyspace_bytes.saturating_mul(2).saturating_add(120 << 20).max(MIN_LIMIT_BYTES);
    own.saturating_add(of_application(application_bytes))
}

/// Whether the operator derives client limits from this memory limit. Otherwise the sidecar does, and may go lower.
///
/// These are the limits that 696bd0b accepted; their pod templates must not change.
#[must_use]
pub fn sets_client_limits(limit_bytes: u64, quota_bytes: u64) -> bool {
    limit_bytes >= quota_bytes.saturating_mul(2).saturating_add(MIN_LIMIT_BYTES)
}

fn of_application(limit_bytes: Option<u64>) -> u64 {
    limit_bytes.map_or(0, |bytes| bytes.saturating_mul(7).saturating_add(80 << 20))
}

/// The limits of the client port that a member's memory depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLimits {
    /// The most client connections.
    pub connections: u64,
    /// The most watch streams.
    pub watch_streams: u64,
}

impl ClientLimits {
    /// What [`needed_bytes`] covers. Sidecars of feature level 1 have these limits.
    pub const COVERED: Self = Self { connections: 1024, watch_streams: 3072 };
    /// The sidecar's defaults.
    pub const DEFAULT: Self = Self { connections: 16_384, watch_streams: 40_000 };

    /// What a member with these limits needs in addition to [`needed_bytes`].
    #[must_use]
    pub fn extra_bytes(self) -> u64 {
        let connections = self.connections.saturating_sub(Self::COVERED.connections);
        let streams = self.watch_streams.saturating_sub(Self::COVERED.watch_streams);
        connections.saturating_mul(CONNECTION_BYTES).saturating_add(streams.saturating_mul(STREAM_PAIR_BYTES))
    }

    /// The limits for a member whose memory limit is `spare_bytes` above [`needed_bytes`].
    ///
    /// A limit that is given is kept. The others share the rest: each gets the same fraction of the range from [`Self::COVERED`] to
    /// [`Self::DEFAULT`].
    #[must_use]
    pub fn fitting(spare_bytes: u64, connections: Option<u64>, watch_streams: Option<u64>) -> Self {
        let or = |other: Self| Self {
            connections: connections.unwrap_or(other.connections),
            watch_streams: watch_streams.unwrap_or(other.watch_streams),
        };
        let (least, most) = (or(Self::COVERED), or(Self::DEFAULT));
        let range = most.extra_bytes().saturating_sub(least.extra_bytes());
        let room = spare_bytes.saturating_sub(MORE_MEMBERS_BYTES).saturating_sub(least.extra_bytes());
        if room >= range {
            return most;
        }
        let between = |least: u64, most: u64| least + (most - least) * room / range;
        Self {
            connections: between(least.connections, most.connections),
            watch_streams: between(least.watch_streams, most.watch_streams),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_limits_fit_and_stay_between_the_covered_ones_and_the_defaults() {
        let (covered, default) = (ClientLimits::COVERED, ClientLimits::DEFAULT);
        for spare in (0..4096_u64).map(|mebibytes| mebibytes << 20) {
            let limits = ClientLimits::fitting(spare, None, None);
            let room = spare.saturating_sub(MORE_MEMBERS_BYTES);
            assert!(limits.extra_bytes() <= room, "{spare}: {limits:?}");
            assert!(limits == default || room - limits.extra_bytes() < 1 << 20, "{spare}: {limits:?}");
            assert!((covered.connections..=default.connections).contains(&limits.connections));
            assert!((covered.watch_streams..=default.watch_streams).contains(&limits.watch_streams));
        }
    }

    #[test]
    fn a_given_limit_is_kept_and_the_other_gets_the_rest() {
        let spare = MORE_MEMBERS_BYTES + (112 << 20);
        for (given, connections, watch_streams) in [
            ((Some(2048), None), 2048, 4096),
            ((None, Some(10)), 2816, 10),
            ((Some(1_000_000), None), 1_000_000, 3072),
            ((Some(7), Some(50_000)), 7, 50_000),
        ] {
            let limits = ClientLimits::fitting(spare, given.0, given.1);
            assert_eq!(limits, ClientLimits { connections, watch_streams }, "{given:?}");
        }
    }
}
