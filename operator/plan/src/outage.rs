//! When a missing leader of the application counts as an outage, during which the phase is never `Healthy`.

use std::time::Duration;

use outrigger_mutants::mutant;

use crate::facts::Facts;

/// How long a leader Service that had a leader may be without an endpoint. A failover normally takes less.
pub const NO_LEADER_AFTER: Duration = Duration::from_secs(30);

/// Whether the leader Service had a leader, and has had no endpoint for [`NO_LEADER_AFTER`].
#[must_use]
pub fn has_lost_leader(facts: &Facts) -> bool {
    facts.rollout.no_endpoint_for.is_some_and(|time| time >= NO_LEADER_AFTER)
        && !mutant!(ApplicationOutageHidden)
}
