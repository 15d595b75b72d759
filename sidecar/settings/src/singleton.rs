//! What the operator, the sidecar and `outrigger elect` exchange for `spec.singleton`.
//!
//! A pod keeps its wrapper until it is recreated, so the three can be of different releases. Fields are only added, and have defaults.

use serde::{Deserialize, Serialize};

/// The name is fixed, because a rolling update from one name to another would elect two leaders.
pub const ELECTION: &str = "outrigger.dev/singleton";
/// A candidate's key ends with this if its wrapper reads format 2 of a singleton's files.
pub const KEY_SUFFIX: &str = "-2";
/// Where the wrapper listens, on a volume that it shares with the sidecar.
pub const SOCKET: &str = "/outrigger-elect/socket";
/// The variable that holds [`Container`] as JSON. An older wrapper ignores a variable, but would reject a flag.
pub const VARIABLE: &str = "OUTRIGGER_SINGLETON";

/// The parts of the container's spec that the wrapper needs to start and stop the program without the kubelet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    /// `terminationGracePeriodSeconds`.
    pub grace_seconds: u32,
    /// The spec sets no TTL, so the wrapper may raise it to fit the CPU limit.
    pub is_ttl_default: bool,
    /// The `timeoutSeconds` of the startup probe, whose other settings are flags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub startup_timeout: Option<u32>,
    /// The readiness probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readiness: Option<Probe>,
    /// The liveness probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub liveness: Option<Probe>,
    /// The preStop hook, as a command.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pre_stop: Vec<String>,
}

/// A probe as a command. Times are in seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Probe {
    /// It passes if this exits with 0.
    pub command: Vec<String>,
    /// `initialDelaySeconds`.
    pub delay: u32,
    /// `periodSeconds`.
    pub period: u32,
    /// `timeoutSeconds`.
    pub timeout: u32,
    /// `successThreshold`.
    pub successes: u32,
}

/// A request from the operator, which the sidecar passes on to the wrapper in its pod. The wrapper responds with [`ACCEPTED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Directive {
    /// The candidate with this token stops its program gracefully, and goes to the back of the queue. Any other ignores it.
    Requeue(i64),
    /// The sidecar's next stop is an update in place, which the program should outlast.
    ExpectRestart,
    /// Whether the pod has started with an older Secret, ConfigMap or image than a new pod would get. While it has, it starts no run,
    /// also after a restart of its container. A program that is running keeps running.
    Outdated(bool),
    /// The wrapper responds with a [`Report`](crate::files::Report) as JSON, instead of [`ACCEPTED`].
    ReportFiles,
}

/// The response to a [`Directive`].
pub const ACCEPTED: &[u8] = b"\"Run\"";

/// The state of a candidate's program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It does not run.
    Standby,
    /// It has not passed its startup and readiness probes yet.
    Starting,
    /// It has passed them.
    Ready,
    /// It has also passed its liveness probe, or has none.
    Verified,
    /// It runs on the long lease that covers a restart of its sidecar.
    Held,
    /// It was told to stop, or its main process has exited.
    Stopping,
}

impl Phase {
    const ALL: [Self; 6] =
        [Self::Standby, Self::Starting, Self::Ready, Self::Verified, Self::Held, Self::Stopping];

    /// The word in a candidate's value.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Verified => "verified",
            Self::Held => "held",
            Self::Stopping => "stopping",
        }
    }

    /// The inverse of [`Self::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|phase| phase.name() == name)
    }

    /// The value of a candidate's key, such as `web-0 ready` or `(web-1) standby`.
    ///
    /// The leader Service selects the pod whose name begins the winner's value. The parentheses keep a pod out of it.
    #[must_use]
    pub fn value(self, pod: &str, gets_traffic: bool) -> String {
        if gets_traffic { format!("{pod} {}", self.name()) } else { format!("({pod}) {}", self.name()) }
    }

    /// The pod and the phase in a value. A wrapper without a [`Container`] writes only the pod's name.
    #[must_use]
    pub fn of_value(value: &str) -> (&str, Option<Self>) {
        let known = value.rsplit_once(' ').and_then(|(pod, name)| Some((pod, Self::named(name)?)));
        known.map_or((value, None), |(pod, phase)| (pod.trim_matches(['(', ')']), Some(phase)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_begins_with_the_pod_only_while_it_gets_traffic() {
        assert_eq!(Phase::Ready.value("web-0", true), "web-0 ready");
        assert_eq!(Phase::Starting.value("web-0", false), "(web-0) starting");
        for phase in Phase::ALL {
            for gets_traffic in [false, true] {
                assert_eq!(Phase::of_value(&phase.value("web-0", gets_traffic)), ("web-0", Some(phase)));
            }
        }
        assert_eq!(Phase::of_value("web-0"), ("web-0", None));
    }
}
