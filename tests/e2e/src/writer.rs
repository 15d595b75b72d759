//! The load of the scenarios, through the client Service, and the checks at its end.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use outrigger_tests::etcd_wire::Client;
use outrigger_tests::history::{Operation, Outcome};
use outrigger_tests::workload::{self, Plan, Workload};
use outrigger_tests::{verdict, wait};

use crate::subject::CHANGE;

/// Number of clients; they share two cores with three nodes.
const CLIENTS: u32 = 4;
/// Pause between two calls of a client: the load is there to notice an outage, and leaves the two cores to what is tested.
const PAUSE: Duration = Duration::from_millis(40);
/// A call without an answer after this long has an unknown outcome.
const DEADLINE: Duration = Duration::from_secs(1);
/// How long the Service may still route to pods that have left.
const READ_BACK: Duration = Duration::from_secs(30);

/// A running load.
#[derive(Debug)]
pub(crate) struct Writer {
    workload: Workload,
    started: Timestamp,
    service: SocketAddr,
}

/// The result of a load.
#[derive(Debug)]
pub(crate) struct Proof {
    /// Writes that were acknowledged, looked for, and found.
    pub(crate) acknowledged: usize,
    /// The longest time without an acknowledged write.
    pub(crate) outage: Duration,
    /// When that time began, and the errors that the clients got during it.
    pub(crate) outage_details: String,
}

impl Writer {
    /// Starts it against a Service.
    ///
    /// # Errors
    /// The address is invalid.
    pub(crate) fn start(service: SocketAddr) -> Result<Self> {
        let plan = Plan {
            // The Service routes several connections to several members.
            endpoints: vec![service; 3],
            clients: CLIENTS,
            keys: 16,
            value_size_bytes: 64,
            deadline: DEADLINE,
            pause: PAUSE,
            seed: 1,
        };
        Ok(Self { workload: Workload::start(&plan)?, started: Timestamp::now(), service })
    }

    /// Writes that were acknowledged so far.
    #[must_use]
    pub(crate) fn acknowledged(&self) -> u64 {
        self.workload.acknowledged()
    }

    /// Waits for further writes, stops the load, and checks that every acknowledged write is there and that the history is linearizable.
    ///
    /// # Errors
    /// The violation.
    pub(crate) async fn finish(self) -> Result<Proof> {
        // Each client may have had one write in flight.
        let earlier = self.acknowledged() + u64::from(CLIENTS);
        wait::until("further writes", CHANGE, async || (self.acknowledged() > earlier).then_some(())).await?;
        let errors = self.workload.errors();
        let history = self.workload.finish().await?;
        let (start, outage) = longest_gap(&history);
        let errors = errors.between(start, start + outage);
        let outage_details = format!("it began at {:.3}, with the errors {errors:?}", self.started + start);
        // The Service may still route to a pod that has just left, so a refused read is retried on a new connection.
        let state = wait::until_ok("reading everything back", READ_BACK, async || {
            workload::final_state(&mut Client::lazy(self.service)?).await
        })
        .await?;
        let verdict = verdict::judge(&history, &state)?;
        ensure!(verdict.acknowledged > 0, "nothing was written, so nothing was proven");
        Ok(Proof { acknowledged: verdict.acknowledged, outage, outage_details })
    }
}

/// The start and the length of the longest time without an acknowledged write.
fn longest_gap(history: &[Operation]) -> (Duration, Duration) {
    let is_write = |operation: &&Operation| matches!(operation.outcome, Outcome::Written { .. });
    let mut times: Vec<u64> = history.iter().filter(is_write).map(|operation| operation.returned).collect();
    // The time between the last acknowledged write and the end counts too.
    times.extend(history.iter().map(|operation| operation.returned).max());
    times.sort_unstable();
    let gaps = times.windows(2).filter_map(|pair| Some((pair.last()? - pair.first()?, *pair.first()?)));
    let (length, start) = gaps.max().unwrap_or_default();
    (Duration::from_nanos(start), Duration::from_nanos(length))
}
