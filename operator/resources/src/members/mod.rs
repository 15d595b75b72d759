//! Calls to members, for the operator and the local runner: asking for their state, tracking how long it lasts, and carrying out steps.

mod execute;

pub use self::execute::{Work, call};
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime};

pub use outrigger_plan::trackers::{LostNodes, Stuck, Topology, Unwell};

use crate::admin_client::{AdminClients, Callee};
use crate::cluster::facts::Answer;
use crate::cluster::report;

/// Asks a pod's member for its report; an answer that is rejected counts as silence, with the reason.
pub async fn ask(at: Callee, clients: &AdminClients) -> Answer {
    match clients.status(&at).await {
        Ok(status) => match report::read(&at.pod, status) {
            Ok(report) => Answer::Report(Box::new(report)),
            Err(unbelievable) => Answer::Silent(unbelievable.to_string()),
        },
        Err(error) => Answer::Silent(error.to_string()),
    }
}

/// The time for the trackers: how long ago this process first called this function.
#[must_use]
pub fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// The value of [`Facts::revision_floor`](crate::cluster::facts::Facts::revision_floor) by this machine's clock.
#[must_use]
pub fn revision_floor() -> i64 {
    outrigger_proto::restore::revision_floor(SystemTime::now()).unwrap_or(0)
}
