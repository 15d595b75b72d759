//! Tells the node about this member's replica, and raises the application's version while this member leads.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use outrigger_core::error::Refusal;
use outrigger_core::event::Event;
use outrigger_core::mvcc::SetAppVersion;
use outrigger_core::status::ReplicaReport;
use outrigger_proto::v1;
use outrigger_shell::app::health::HealthMeter;
use outrigger_shell::app::lag::LagMeter;
use outrigger_shell::app::rise::{Next, RiseTimer, When};

use crate::handle::inbox::NodeHandle;
use crate::handle::process_state::ProcessHandle;
use crate::metrics::Metrics;

const INTERVAL: Duration = Duration::from_millis(200);

/// Reports the replica's health and version for as long as the process runs.
pub async fn report(member: ProcessHandle, metrics: Arc<Metrics>) {
    let (started, mut meter) = (Instant::now(), HealthMeter::default());
    let mut lag = LagMeter::default();
    let (mut told_node, mut told) = (Weak::new(), ReplicaReport::default());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = member.node() else { continue };
        metrics.application().measure_lag(&node.app_log().borrow(), &mut lag, started.elapsed());
        let report = metrics.application().report(&node.app_log().borrow(), &mut meter, started.elapsed());
        let is_known = report == told && told_node.as_ptr() == Arc::as_ptr(&node);
        if !is_known && node.notify(Event::Replica(report)).await.is_ok() {
            (told_node, told) = (Arc::downgrade(&node), report);
        }
    }
}

/// Raises the version once all replicas have supported it for `delay`, for as long as the process runs.
pub async fn raise_when_due(member: ProcessHandle, metrics: Arc<Metrics>, delay: Option<Duration>) {
    let (started, mut timer) = (Instant::now(), RiseTimer::new(delay));
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = member.node() else { continue };
        let current = node.app_log().borrow().versions().current();
        let next = timer.observe(started.elapsed(), &node.status(), current);
        metrics.application().set_next_version(next.as_ref().map(describe));
        if let Some(Next { version, when: When::Now }) = next
            && let Err(refusal) = raise(&node, version).await
        {
            tracing::debug!(%refusal, "the application's version was not raised");
        }
    }
}

/// Proposes a rise that the caller has checked.
///
/// # Errors
/// Why the node did not apply it.
pub async fn raise(node: &NodeHandle, version: u32) -> Result<(), Refusal> {
    node.propose(SetAppVersion::raise(version)).await?;
    tracing::info!(version, "raised the application's version; older replicas are refused from now on");
    Ok(())
}

fn describe(Next { version, when }: &Next) -> v1::NextVersion {
    const DELAYED: &str = "all replicas support it; a rollback is possible until the delay is over";
    let (message, in_ms) = match when {
        When::Blocked(blocker) => (blocker.to_string(), None),
        When::OnCommand => (
            "all replicas support it; a rollback is possible until you run `app raise-version`".to_owned(),
            None,
        ),
        When::In(left) => (DELAYED.to_owned(), u64::try_from(left.as_millis()).ok()),
        When::Now => (DELAYED.to_owned(), Some(0)),
    };
    v1::NextVersion { version: *version, message, in_ms }
}
