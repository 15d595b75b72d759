//! Whether the application is down in every pod while the members serve.

use crate::cluster::facts::{Application, Facts};
use crate::cluster::ids::Pool;
use crate::cluster::rollout::Down;
use crate::crd::conditions::{Reason, Verdict};

/// Why the application works in no pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    /// No pod is ready, and some have containers that have not started.
    Starting,
    /// No pod passes its readiness probe.
    NotReady,
    /// Every pod has a container that exits.
    Crashing,
    /// State machines crash, hang or are refused, and the others are not connected.
    StateMachines,
}

impl Outage {
    pub(super) fn of(facts: &Facts) -> Option<Self> {
        // A sidecar without an application is the pod's only container, so such a cluster never has an outage.
        let serves = facts.pods_in(Pool::Main).any(|(_, pod)| pod.serves && pod.report().is_some());
        if !serves || facts.all_application_pods().any(|(_, pod)| pod.containers_ready) {
            return state_machines_fail(facts).then_some(Self::StateMachines);
        }
        let count = |wanted: Down| {
            facts.rollout.down.iter().filter(|(pod, down)| pod.pool == Pool::Main && **down == wanted).count()
        };
        Some(if count(Down::Starting) > 0 {
            Self::Starting
        } else if count(Down::Crashing) == facts.pods_in(Pool::Main).count() {
            Self::Crashing
        } else {
            Self::NotReady
        })
    }

    /// The condition `ApplicationUnavailable`.
    pub(super) fn verdict(self) -> Verdict {
        match self {
            Self::Starting | Self::NotReady => Verdict::yes(
                Reason::NoReadyPod,
                "the application is not ready in any pod; check its logs and its readiness probe",
            ),
            Self::Crashing => Verdict::yes(
                Reason::ApplicationCrashing,
                "the application crashes in every pod; check its logs with `kubectl logs --previous`",
            ),
            Self::StateMachines => Verdict::yes(
                Reason::StateMachinesFailing,
                "no state machine applies commands; see the condition StateMachineNotReady",
            ),
        }
    }
}

fn state_machines_fail(facts: &Facts) -> bool {
    let states = || facts.all_reports().filter_map(|(_, report)| report.replica());
    let fails = |state: Application| {
        matches!(state, Application::Hung(_) | Application::Crashing(_) | Application::UnsupportedVersion)
    };
    states().any(fails) && states().all(|state| fails(state) || state == Application::Absent)
}
