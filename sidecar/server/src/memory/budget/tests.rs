//! The budget over all limits, for several quotas and request sizes.

use super::*;
use crate::memory::needed_for_keyspace;

const DEFAULT: Demand = Demand {
    quota_bytes: 512 << 20,
    app_limit_bytes: None,
    request_bytes: 1536 * KIB,
    operations_bytes: 640 * KIB,
};

fn demands() -> impl Iterator<Item = Demand> {
    [32 << 10, 16 << 20, 512 << 20, 8 << 30].into_iter().flat_map(|quota_bytes| {
        [None, Some(16 << 20)].map(|app_limit_bytes| Demand { quota_bytes, app_limit_bytes, ..DEFAULT })
    })
}

fn limits() -> impl Iterator<Item = u64> {
    (128..20_000).step_by(7).map(|mebibytes| mebibytes << 20)
}

/// The budget without the fields that follow the limit itself.
fn buffers(limit: Option<u64>, demand: &Demand) -> Budget {
    let budget = Budget::new(limit, demand);
    let clients = ClientBuffers { held_value_bytes: 0, ..budget.clients };
    Budget { limit_bytes: None, value_cache_bytes: 0, clients, ..budget }
}

#[test]
fn without_a_limit_every_buffer_has_its_full_size() {
    let budget = Budget::new(None, &DEFAULT);
    let expected = Budget {
        limit_bytes: None,
        value_cache_bytes: 64 * MIB,
        client_connections: 16_384,
        watch_streams: 40_000,
        other_connections: 1024,
        clients: ClientBuffers::FULL,
        node: Buffers::FULL,
        peers: PeerBuffers::FULL,
        watches: WatchBuffers::FULL,
    };
    assert_eq!(budget, expected);
    assert_eq!((budget.buffers_bytes(), budget.shortfall()), (FULL_BUFFERS_BYTES, None));
}

#[test]
fn a_limit_that_covers_the_worst_case_changes_no_buffer() {
    for demand in demands() {
        let application = demand.app_limit_bytes.map_or(0, |limit| 7 * limit + (80 << 20));
        let worst_case = 2 * demand.quota_bytes + (776 << 20) + application;
        for limit in [worst_case, worst_case + 1, u64::MAX] {
            assert_eq!(buffers(Some(limit), &demand), buffers(None, &demand), "{limit}: {demand:?}");
        }
    }
}

#[test]
fn the_buffers_fit_grow_with_the_limit_and_leave_room_for_the_data() {
    for demand in demands() {
        let mut previous = Budget::new(Some(MIN_LIMIT_BYTES), &demand);
        for limit in limits() {
            let budget = Budget::new(Some(limit), &demand);
            let data =
                data_bytes(demand.quota_bytes, demand.app_limit_bytes).min((limit - MIN_LIMIT_BYTES) / 2);
            // The sum is rounded up to a whole MiB.
            assert!(budget.buffers_bytes() + data < limit + (1 << 20), "{limit}: {demand:?}");
            assert!(budget.buffers_bytes() >= previous.buffers_bytes(), "{limit}: {demand:?}");
            assert!(budget.client_connections >= previous.client_connections, "{limit}: {demand:?}");
            assert!(budget.node.forwarded_bytes < budget.peers.outgoing_bytes);
            assert_eq!(budget.shortfall(), None);
            previous = budget;
        }
    }
}

#[test]
fn the_keys_of_the_documented_examples_fit() {
    for (limit, quota_bytes, keys) in [(128 << 20, 512 << 20, 25_000), (512 << 20, 9 << 30, 860_000)] {
        let budget = Budget::new(Some(limit), &Demand { quota_bytes, ..DEFAULT });
        let needed = budget.buffers_bytes() + budget.value_cache_bytes as u64 + keys * 170;
        assert!(needed <= limit, "{needed} of {limit}");
        assert!(needed_for_keyspace(keys * 165) <= limit);
    }
}

#[test]
fn a_large_quota_with_a_large_limit_gets_more_clients() {
    let at = |limit: u64| Budget::new(Some(limit), &Demand { quota_bytes: 8 << 30, ..DEFAULT });
    assert_eq!((at(1424 << 20).client_connections, at(1424 << 20).watch_streams), (1024, 3072));
    assert!((2048..16_384).contains(&at(4 << 30).client_connections));
    assert_eq!((at(8 << 30).client_connections, at(8 << 30).watch_streams), (16_384, 40_000));
}

#[test]
fn the_largest_request_fits_whatever_the_limit() {
    for request_bytes in [4 * KIB, 1536 * KIB, 5 * MIB, 16 * MIB] {
        let Budget { clients, node, peers, .. } = Budget::new(Some(1), &Demand { request_bytes, ..DEFAULT });
        let json = (2 * request_bytes + MIB).min(24 * MIB);
        assert!(clients.partial_bytes > json && clients.partial_bytes / 2 >= request_bytes, "{clients:?}");
        assert!(clients.call_bytes > json + request_bytes + DEFAULT.operations_bytes, "{clients:?}");
        assert!(node.pending_bytes.min(peers.outgoing_bytes) >= 2 * request_bytes, "{node:?} {peers:?}");
        assert!(node.uncommitted_bytes >= 1 << 20, "raft-rs rejects less than one append");
    }
}

#[test]
fn a_limit_that_is_too_small_keeps_the_minimum_sizes_and_says_what_is_needed() {
    let small = Budget::new(Some(32 << 20), &DEFAULT);
    assert_eq!(buffers(small.limit_bytes, &DEFAULT), buffers(Some(MIN_LIMIT_BYTES), &DEFAULT));
    assert_eq!(small.shortfall(), Some(MIN_LIMIT_BYTES));
    let large_requests = Budget::new(Some(MIN_LIMIT_BYTES), &Demand { request_bytes: 16 * MIB, ..DEFAULT });
    assert!(large_requests.shortfall() > Some(256 << 20));
}

#[test]
fn the_value_cache_is_a_sixteenth_within_bounds() {
    for (limit, cache) in [(1, 2), (128, 8), (512, 32), (4096, 256), (65_536, 256)] {
        assert_eq!(Budget::new(Some(limit << 20), &DEFAULT).value_cache_bytes, cache * MIB);
    }
}
