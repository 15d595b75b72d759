//! Lease requests, and their expiry on the leader.

pub(super) mod lease_calls;
pub(super) mod leases;
pub(super) mod lessor;
