//! When the leader raises the application's version (ADR 16).
//!
//! This decides only when a rollback stops being free. A stale report cannot damage a state, because each feed checks its replica against the log.

use std::time::Duration;

use outrigger_core::status::{NodeStatus, ReplicaHealth, ReplicaReport, Role};
use outrigger_core::types::Term;
use outrigger_mutants::mutant;

/// What a rise waits for. Of several, the first in this order is reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Blocker {
    /// The member's replica supports at most this version.
    #[error("the replica of {0} supports only versions up to {1}: update it")]
    Older(String, u32),
    /// Nothing shows that any build supports the version.
    #[error("no replica is connected: start one that supports the version")]
    NoReplica,
    /// The member's replica may return with an older build.
    #[error(
        "the replica of {0} is absent or unhealthy: start it, or override it with `app raise-version --force`"
    )]
    Absent(String),
    /// The replica has just started or is busy, which does not restart the delay.
    #[error(
        "the replica of {0} is starting or busy: wait for it, or override it with `app raise-version --force`"
    )]
    Unsteady(String),
}

/// The next rise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Next {
    /// The version that it leads to.
    pub version: u32,
    /// When it happens.
    pub when: When,
}

/// When a rise happens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum When {
    /// Not until this has changed.
    Blocked(Blocker),
    /// When a person asks for it.
    OnCommand,
    /// After the rest of the delay.
    In(Duration),
    /// The leader proposes it.
    Now,
}

/// The replica of each member but the arbiters, and of each name that is yet to join.
fn replicas(status: &NodeStatus) -> impl Iterator<Item = (&String, ReplicaReport)> {
    let members = status
        .members
        .iter()
        .filter(|member| !member.arbiter || mutant!(ArbiterBlocksRise))
        .map(|member| (&member.route.name, member.progress.unwrap_or_default().replica));
    let joining = status
        .roster
        .iter()
        .filter(|entry| status.members.iter().all(|member| member.route.name != entry.name));
    members.chain(joining.map(|entry| (&entry.name, ReplicaReport::default())))
}

/// Checks on the leader that every replica supports a version. `force` overrides all but connected replicas that are older.
///
/// # Errors
/// The [`Blocker`].
pub fn check(status: &NodeStatus, version: u32, force: bool) -> Result<(), Blocker> {
    if replicas(status).all(|(_, replica)| replica.version.is_none()) {
        return Err(Blocker::NoReplica);
    }
    let blocker = |(name, replica): (&String, ReplicaReport)| match (replica.version, replica.health) {
        (Some(max), _) if max < version && !mutant!(AppRisesPastOlder) => {
            Some(Blocker::Older(name.clone(), max))
        }
        _ if force || mutant!(AppRisesWithoutAbsent) => None,
        (Some(_), ReplicaHealth::Live) => None,
        (Some(_), ReplicaHealth::Unsteady) => Some(Blocker::Unsteady(name.clone())),
        (None, _) | (_, ReplicaHealth::Down | ReplicaHealth::Unknown) => Some(Blocker::Absent(name.clone())),
    };
    replicas(status).filter_map(blocker).min().map_or(Ok(()), Err)
}

/// Measures for how long all replicas have supported a higher version.
#[derive(Debug)]
pub struct RiseTimer {
    delay: Option<Duration>,
    agreed: Option<Agreement>,
}

#[derive(Clone, Copy, Debug)]
struct Agreement {
    term: Term,
    version: u32,
    since: Duration,
}

impl RiseTimer {
    /// Without a delay, the version rises only on command.
    #[must_use]
    pub const fn new(delay: Option<Duration>) -> Self {
        Self { delay, agreed: None }
    }

    /// The next rise; `None` unless this member leads and a replica supports more than `current`. `now` is monotonic.
    pub fn observe(&mut self, now: Duration, status: &NodeStatus, current: u32) -> Option<Next> {
        let agreed = self.agreed.take();
        let higher = replicas(status).filter_map(|(_, replica)| replica.version).filter(|max| *max > current);
        let version = higher.min().filter(|_| status.role == Role::Leader)?;
        let unsteady = match check(status, version, false) {
            Ok(()) => None,
            Err(blocker @ Blocker::Unsteady(_)) => Some(blocker),
            Err(blocker) => return Some(Next { version, when: When::Blocked(blocker) }),
        };
        let agreed = agreed.filter(|agreed| agreed.term == status.term && agreed.version == version);
        let since =
            self.agreed.insert(agreed.unwrap_or(Agreement { term: status.term, version, since: now })).since;
        let when = match self.delay.map(|delay| (since + delay).saturating_sub(now)) {
            None => When::OnCommand,
            Some(left) if !left.is_zero() && !mutant!(AppRisesEarly) => When::In(left),
            Some(_) => unsteady.map_or(When::Now, When::Blocked),
        };
        Some(Next { version, when })
    }
}
