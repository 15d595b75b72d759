//! What becomes of leases at this member.

use outrigger_core::lease::LeaseChange;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics of leases.
#[derive(Debug, Default)]
pub(super) struct LeaseMetrics {
    /// Set at a scrape.
    pub(super) standing: Gauge,
    pub(super) renewed: Counter,
    granted: Counter,
    revoked: Counter,
    expired: Counter,
}

impl LeaseMetrics {
    pub(super) fn register_etcd_names(&self, to: &mut Registry) {
        to.register(
            "etcd_debugging_lease_granted",
            "Same as `outrigger_lease_granted_total`",
            self.granted.clone(),
        );
        to.register(
            "etcd_debugging_lease_renewed",
            "Same as `outrigger_lease_renewed_total`",
            self.renewed.clone(),
        );
        to.register(
            "etcd_debugging_server_lease_expired",
            "Same as `outrigger_lease_expired_total`; every member counts, in etcd only the leader",
            self.expired.clone(),
        );
    }

    pub(super) fn register(&self, to: &mut Registry) {
        to.register("leases", "Active leases", self.standing.clone());
        to.register("lease_granted", "Leases granted", self.granted.clone());
        to.register("lease_revoked", "Leases revoked by clients", self.revoked.clone());
        to.register("lease_expired", "Leases that expired", self.expired.clone());
        to.register("lease_renewed", "Leases kept alive by this member's clients", self.renewed.clone());
    }

    /// Counts what was applied; all members apply the same.
    pub(super) fn changed(&self, changes: &[LeaseChange]) {
        for change in changes {
            match change {
                LeaseChange::Granted(_) => self.granted.inc(),
                LeaseChange::Revoked(_) => self.revoked.inc(),
                LeaseChange::Expired(_) => self.expired.inc(),
            };
        }
    }
}
