//! The condition `LeaderServiceReady`.

use super::reports::Leader;
use crate::crd::conditions::{Reason, Verdict};
use crate::crd::leader_service::LeaderServiceStatus;

/// What the condition is derived from.
#[derive(Clone, Copy, Debug)]
pub struct Routing<'a> {
    /// The Service, and the pod that it selects.
    pub service: &'a LeaderServiceStatus,
    /// Whether that pod is ready.
    pub is_ready: bool,
    /// What the members report.
    pub leader: &'a Leader,
    /// Why the last change of labels failed.
    pub label_error: Option<&'a str>,
}

/// The condition, or `None` while no member has answered yet.
#[must_use]
pub fn verdict(routing: Routing<'_>) -> Option<Verdict> {
    let Routing { service, is_ready, leader, label_error } = routing;
    let (name, source) = (&service.name, service.source());
    let unchanged = match &service.pod {
        Some(pod) => format!("Service {name} still selects {pod}"),
        None => format!("Service {name} has no endpoint"),
    };
    Some(match (leader, label_error) {
        (Leader::Pending, _) => return None,
        (Leader::Unconfirmed, _) => Verdict::no(
            Reason::LeaderUnconfirmed,
            format!("no voter is reachable and has a quorum; {unchanged}"),
        ),
        (Leader::Pod(_) | Leader::Arbiter | Leader::Nobody | Leader::Unknown, Some(error)) => {
            Verdict::no(Reason::LabelFailed, format!("{error}; {unchanged}"))
        }
        (Leader::Arbiter, None) => Verdict::no(
            Reason::LeaderNotReady,
            format!(
                "Service {name} has no endpoint: it follows {source}, which is the arbiter until another voter can lead"
            ),
        ),
        (Leader::Nobody, None) => Verdict::no(
            Reason::NoLeaderKey,
            format!("Service {name} has no endpoint: {source} does not exist"),
        ),
        (Leader::Unknown, None) => Verdict::no(
            Reason::LeaderNotAPod,
            format!(
                "Service {name} has no endpoint: the value of {source} must begin with the name of a pod of this cluster"
            ),
        ),
        (Leader::Pod(pod), None) if service.pod.as_ref() == Some(pod) && is_ready => Verdict::yes(
            Reason::LeaderSelected,
            format!("Service {name} follows {source} and routes to {pod}"),
        ),
        (Leader::Pod(pod), None) => Verdict::no(
            Reason::LeaderNotReady,
            format!("Service {name} follows {source} and waits for pod {pod} to be ready"),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_condition_is_true_only_if_the_confirmed_leader_is_selected_and_ready() {
        let service =
            LeaderServiceStatus { name: "pg".into(), pod: Some("pg-0".into()), ..Default::default() };
        let pod = |name: &str| Leader::Pod(name.to_owned());
        for (leader, is_ready, label_error, reason) in [
            (pod("pg-0"), true, None, "LeaderSelected"),
            (pod("pg-0"), false, None, "LeaderNotReady"),
            (pod("pg-1"), true, None, "LeaderNotReady"),
            (pod("pg-1"), true, Some("forbidden"), "LabelFailed"),
            (Leader::Nobody, true, None, "NoLeaderKey"),
            (Leader::Unknown, true, None, "LeaderNotAPod"),
            (Leader::Unconfirmed, true, None, "LeaderUnconfirmed"),
        ] {
            let verdict =
                verdict(Routing { service: &service, is_ready, leader: &leader, label_error }).unwrap();
            assert_eq!((verdict.reason.as_str(), verdict.holds), (reason, reason == "LeaderSelected"));
        }
    }
}
