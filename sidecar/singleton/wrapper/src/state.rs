//! What the campaign, the supervisor and the hooks share, and the decisions that follow from it. Pure: times are those of [`super::now`].

#[cfg(test)]
mod tests;

use std::time::Duration;

use outrigger_gate::Entrance;
use outrigger_settings::singleton::{Container, Directive, Phase};
use serde::{Deserialize, Serialize};

use super::probes::Kind;
use super::seconds;
use crate::options::Request;

/// The longest *hold*: a planned restart of the sidecar, including an image pull. Without relays, no lease can be renewed meanwhile, so
/// this is the TTL too.
pub(super) const HOLD: Duration = Duration::from_secs(120);
/// The grace period outside a pod.
const GRACE: Duration = Duration::from_secs(10);
/// How long a standby that was told to stop waits to see whether the leader is stopping too.
const STOP_SKEW: Duration = Duration::from_secs(3);
const OUTDATED: &str =
    "a Secret, a ConfigMap or an image has changed since this pod started, so it must be recreated";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It is no candidate, for this reason.
    Outside(String),
    Standby,
    Leading(Leadership),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) key: String,
    /// The key's create revision.
    pub(super) token: i64,
    /// The earliest time at which the lease can expire.
    pub(super) expires: Duration,
}

/// Who takes the clients that this candidate's program does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Successor {
    /// This candidate leads, or the leader's program is not ready.
    Awaited,
    /// Another candidate's gate.
    Serving(Vec<Entrance>),
    /// This candidate has resigned, and knows of no other.
    Nobody,
}

/// A program that has processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Running {
    pub(super) since: Duration,
    /// The first probe that it has not passed yet.
    pub(super) awaited: Option<Kind>,
    /// The wrapper is stopping it, or its main process has exited.
    pub(super) is_ending: bool,
    /// The gate's connections must get their time before it is told to stop.
    pub(super) has_clients: bool,
    /// When the watchdog kills it, even if the wrapper freezes now.
    pub(super) guarded_until: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Deadlines {
    pub(super) terminate: Duration,
    pub(super) kill: Duration,
}

/// What a hook does with its command.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    Run,
    Skip,
    /// The hook asks again. Only the preStop hooks get this.
    Wait,
    Fail(String),
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) ttl: Duration,
    /// Without it, the operator directs nothing and the candidate's value has no phase.
    pub(super) container: Option<Container>,
    pub(super) standing: Standing,
    /// The create revision of this candidate's key.
    pub(super) token: Option<i64>,
    /// The phase of the other candidate that leads, if it reports one.
    pub(super) other_leader: Option<Phase>,
    pub(super) successor: Successor,
    pub(super) program: Option<Running>,
    /// This process works on the files before or after the program's run, and shows this phase.
    pub(super) files_phase: Option<Phase>,
    /// Why this node could not serve the files. A leader has this only once it gives way.
    pub(super) unfit: Option<String>,
    /// See [`Directive::Outdated`].
    is_outdated: bool,
    /// This process was told to stop, and starts no program any more.
    pub(super) is_stopping: bool,
    /// The token that the operator has sent to the back of the queue.
    pub(super) requeued: Option<i64>,
    /// When the kubelet began to stop the sidecar or this container.
    pub(super) shutdown_at: Option<Duration>,
    /// Whether other members can renew the lease during this hold; `None` until they were looked for.
    pub(super) has_relays: Option<bool>,
    restart_expected_until: Duration,
    held_until: Duration,
}

impl State {
    pub(super) fn new(ttl: Duration, container: Option<Container>) -> Self {
        Self {
            ttl,
            container,
            standing: Standing::Outside("it has just started".to_owned()),
            token: None,
            other_leader: None,
            successor: Successor::Awaited,
            program: None,
            files_phase: None,
            unfit: None,
            is_outdated: false,
            is_stopping: false,
            requeued: None,
            shutdown_at: None,
            has_relays: None,
            restart_expected_until: Duration::ZERO,
            held_until: Duration::ZERO,
        }
    }

    pub(super) const fn leadership(&self) -> Option<&Leadership> {
        if let Standing::Leading(leadership) = &self.standing { Some(leadership) } else { None }
    }

    /// When the program that got `token` must be stopped. The last tenth of the TTL is for clock drift, and for the kill to take effect.
    pub(super) fn deadlines(&self, token: i64) -> Deadlines {
        let held = self.leadership().filter(|leadership| leadership.token == token && self.unfit.is_none());
        held.map_or_else(Deadlines::default, |Leadership { expires, .. }| Deadlines {
            terminate: expires.saturating_sub(self.ttl * 3 / 10),
            kill: expires.saturating_sub(self.ttl / 10),
        })
    }

    pub(super) fn grace(&self) -> Duration {
        self.container.as_ref().map_or(GRACE, |container| seconds(container.grace_seconds))
    }

    pub(super) fn wanted_ttl(&self, now: Duration) -> Duration {
        let long = self.ttl.max(HOLD);
        match self.has_relays {
            _ if now >= self.held_until || !self.keeps_running() => self.ttl,
            Some(true) => long.min(2 * self.ttl),
            Some(false) | None => long,
        }
    }

    /// Whether the program runs, and is not being stopped.
    pub(super) fn keeps_running(&self) -> bool {
        self.program.is_some_and(|program| !program.is_ending) && !self.is_stopping
    }

    /// Whether the longer lease of a hold is wanted and not confirmed yet.
    pub(super) fn awaits_hold(&self, now: Duration) -> bool {
        self.wanted_ttl(now) > self.ttl
            && self.leadership().is_some_and(|held| held.expires <= now + self.ttl)
    }

    /// The value of this candidate's key.
    pub(super) fn value(&self, name: &str, now: Duration) -> String {
        if self.container.is_none() {
            return name.to_owned();
        }
        let Some(program) = self.program else {
            return self.files_phase.unwrap_or(Phase::Standby).value(name, false);
        };
        let progress = match program.awaited {
            Some(Kind::Startup | Kind::Readiness) => Phase::Starting,
            Some(Kind::Liveness) => Phase::Ready,
            None => Phase::Verified,
        };
        let phase = if self.is_stopping || program.is_ending {
            Phase::Stopping
        } else if self.wanted_ttl(now) > self.ttl {
            Phase::Held
        } else {
            progress
        };
        // A program that shuts down still serves, and no other pod can.
        phase.value(name, progress != Phase::Starting)
    }

    /// Whether this pod's sidecar should stay, although the kubelet is stopping the pod.
    ///
    /// In a hibernation or a deletion of the cluster, all pods stop at once. If the standbys left first, the leader would lose its
    /// quorum, and its program would be killed within the grace period.
    pub(super) fn keeps_quorum(&self, now: Duration) -> bool {
        let (Some(container), Some(since)) = (&self.container, self.shutdown_at) else { return false };
        match self.other_leader {
            None => false,
            Some(Phase::Stopping) => now < since + STOP_SKEW + seconds(container.grace_seconds),
            Some(_) => now < since + STOP_SKEW,
        }
    }

    pub(super) fn direct(&mut self, directive: Directive, now: Duration) {
        match directive {
            Directive::Requeue(token) if self.token == Some(token) => self.requeued = Some(token),
            Directive::Requeue(_) | Directive::ReportFiles => {}
            Directive::ExpectRestart => self.restart_expected_until = now + HOLD,
            Directive::Outdated(is_outdated) => {
                self.is_outdated = is_outdated;
                self.leave_if_outdated();
            }
        }
    }

    /// Gives up the place in the queue if the pod is outdated, unless its program runs already.
    pub(super) fn leave_if_outdated(&mut self) {
        if self.is_outdated && self.program.is_none() {
            self.requeued = self.token;
        }
    }

    /// Why this process must not join the election.
    pub(super) fn exclusion(&self) -> Option<&str> {
        self.unfit.as_deref().or(self.is_outdated.then_some(OUTDATED))
    }

    /// `delay` is a probe's initial delay, which counts from the start of the program.
    pub(super) fn respond(&mut self, request: Request, delay: Duration, now: Duration) -> Response {
        let program = self.program.filter(|program| !program.is_ending);
        let has_passed = |kind: Kind| {
            let is_due = |program: Running| now >= program.since + delay;
            program.is_some_and(|program| is_due(program) && program.awaited.is_none_or(|next| next > kind))
        };
        match request {
            Request::Candidate => match &self.standing {
                Standing::Outside(reason) => {
                    Response::Fail(format!("not a candidate of the election: {reason}"))
                }
                Standing::Standby | Standing::Leading(_) => Response::Skip,
            },
            Request::Live if has_passed(Kind::Startup) => Response::Run,
            Request::Ready if has_passed(Kind::Readiness) => Response::Run,
            // The label keeps traffic away. An unready pod would have to wait for the kubelet's next probe.
            Request::Live | Request::Ready => Response::Skip,
            Request::Stop => {
                self.is_stopping = true;
                self.shutdown_at.get_or_insert(now);
                program
                    .map_or(Response::Skip, |it| if it.has_clients { Response::Wait } else { Response::Run })
            }
            Request::Hold => {
                // The kubelet runs the same hook when the pod is deleted. Only the operator knows that the sidecar will be back.
                if now < self.restart_expected_until {
                    (self.held_until, self.has_relays) = (now + HOLD, None);
                    return Response::Run;
                }
                self.shutdown_at.get_or_insert(now);
                if self.keeps_quorum(now) { Response::Wait } else { Response::Run }
            }
            Request::Release => {
                self.held_until = Duration::ZERO;
                self.restart_expected_until = Duration::ZERO;
                self.shutdown_at = None;
                Response::Run
            }
        }
    }
}
