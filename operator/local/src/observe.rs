//! Gathers the facts of a local run: what the processes do, what their members say, what is written on the volumes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use outrigger_resources::admin_client::{AdminClients, Callee};
use outrigger_resources::cluster::facts::{Answer, Pod};
use outrigger_resources::cluster::ids::{ClusterName, PodId};
use outrigger_resources::members::{Unwell, ask, now};
use tokio::time::Instant;

use crate::loopback::{Loopback, PEER_PORT};
use crate::member::{State, Supervised};

/// Asks all members at the same time, so that several silent ones cost only one deadline.
pub async fn pods(
    name: &ClusterName,
    members: &BTreeMap<PodId, Supervised>,
    loopback: Loopback,
    clients: &AdminClients,
    unwell: &mut Unwell,
) -> BTreeMap<PodId, Pod> {
    let asked = members.iter().map(|(ordinal, member)| async move {
        let answer = match member.state() {
            State::Running { .. } => {
                let address = loopback.socket(*ordinal, PEER_PORT).to_string();
                ask(Callee { pod: name.pod(*ordinal), address }, clients).await
            }
            State::BackOff { until, why } => {
                let seconds = until.saturating_duration_since(Instant::now()).as_secs_f32();
                Answer::Silent(format!("{why}; starts again in {seconds:.1} s"))
            }
            State::Stopped => Answer::Silent("not started".to_owned()),
        };
        (*ordinal, answer, member.is_outdated())
    });
    let answers = join_all(asked).await;
    answers
        .into_iter()
        .map(|(ordinal, answer, outdated)| {
            let unhealthy_for = unwell.note(ordinal, &answer, now());
            // There is no readiness probe here, so only a healthy member counts as serving.
            let serves = matches!(answer, Answer::Report(_)) && unhealthy_for.is_zero();
            let (stuck_for, lost_node) = (Duration::ZERO, None);
            // The application's processes are nobody's but the person's who started them.
            let containers_ready = true;
            (ordinal, Pod { answer, outdated, unhealthy_for, stuck_for, serves, containers_ready, lost_node })
        })
        .collect()
}
