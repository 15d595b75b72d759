//! `/livez`, `/readyz` and `/appz`.
//!
//! A member is alive while its driver runs. It is ready when it has caught up, knows a leader and is not stalled.
//! Hysteresis keeps an election or a burst of writes from removing every pod from the Service. Its state is updated by
//! a task of its own, so that the answer does not depend on earlier probes.

use std::convert::Infallible;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::http::{Extensions, StatusCode};
use axum::response::{IntoResponse, Response};
use outrigger_core::status::{NodeStatus, Stall};
use outrigger_core::types::MemberId;
use outrigger_proto::v1::application_status::State as Application;
use tokio::time::MissedTickBehavior;

use super::{HttpContext, Shared, redact};
use crate::api::alarms;
use crate::handle::process_state::Phase;

/// An election takes a second or two; without a leader for longer, something is wrong with the cluster.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(30);
/// Entries behind the commit index at which a ready member stops being ready: seconds of work for the applier.
const LAG_LIMIT: u64 = 10_000;
/// Entries behind the commit index at which a member becomes ready: fewer, so that readiness does not flap.
const LAG_CAUGHT_UP: u64 = 1_000;
/// Time limit of the read which proves that a member has caught up.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often readiness is updated: more often than probes ask for it.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// The id of the member that became ready, if it still is.
///
/// A member becomes ready by a linearizable read, which proves that it has every write that was acknowledged before.
/// Its own indexes cannot prove that while a leader still sends it old entries. Once it is not ready any more, it must
/// prove that again.
#[derive(Debug, Default)]
pub(super) struct Readiness(Mutex<Option<MemberId>>);

/// The facts that readiness depends on, beside [`Readiness`].
#[derive(Clone, Debug, PartialEq, Eq)]
struct ReadyFacts {
    phase: Phase,
    waiting_for: String,
    fault: String,
    /// `None` without a node.
    node: Option<NodeFacts>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct NodeFacts {
    is_served: bool,
    published: bool,
    leaderless: Duration,
    lag: u64,
    stall: Stall,
    /// A learner that is to become a voter.
    learner_to_promote: bool,
}

/// How [`Readiness`] must change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The member is ready and stays ready.
    Hold,
    /// The member is not ready, or not any more.
    Release,
    /// Only a linearizable read is missing.
    Prove,
}

pub(super) async fn livez(State(shared): State<Shared>) -> Response {
    // The driver owns the sender of the status: if the sender is dropped, the driver has ended while the process still
    // runs.
    let node = shared.context.member.node();
    if node.is_some_and(|node| node.status_changes().has_changed().is_err()) {
        let text = "the driver has stopped: the process must be restarted\n";
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    }
    (StatusCode::OK, "alive\n").into_response()
}

pub(super) async fn readyz(State(shared): State<Shared>) -> Response {
    let is_held = shared.readiness.is_held_by(shared.context.member.standing().member);
    match verdict(&facts(&shared.context), is_held) {
        Ok(()) => (StatusCode::OK, ready(&shared.context).await).into_response(),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")).into_response(),
    }
}

/// For the application's own readiness probe: whether it has, but for a moment, every command.
pub(super) async fn appz(State(shared): State<Shared>, extensions: Extensions) -> Response {
    let context = &shared.context;
    let why = match context.member.node() {
        None => format!("no node runs here: {}", context.member.standing().why_no_node()),
        Some(node) => match context.metrics.application().status(&node.app_log().borrow()) {
            None => {
                "this member feeds no application: start it with --listen-app (spec.application)".to_owned()
            }
            // That it cannot save its state is no reason to take it away from its callers.
            Some(status) if matches!(status.state(), Application::Live | Application::NotSaved) => {
                return (StatusCode::OK, "live\n").into_response();
            }
            Some(status) => redact::application(status, &extensions).message,
        },
    };
    (StatusCode::SERVICE_UNAVAILABLE, format!("not live: {why}\n")).into_response()
}

/// A member that refuses writes is ready all the same: reads, and the deletes that end a shortage, are served.
async fn ready(context: &HttpContext) -> String {
    let Some(node) = context.member.node() else { return "ready\n".to_owned() };
    match (alarms::writes_refused(&node).await, stall_reason(node.status().stall)) {
        (Some(why), _) => format!("ready, but writes are refused: {why}\n"),
        (None, Some(why)) => format!("ready, but {why}\n"),
        (None, None) => "ready\n".to_owned(),
    }
}

fn stall_reason(stall: Stall) -> Option<&'static str> {
    if stall.wal {
        Some("the WAL is stalled: disk writes do not complete in time; check the volume")
    } else if stall.reads {
        Some("the disk is stalled: reads of value files do not complete; check the volume")
    } else {
        stall.applier.then_some("the applier is stalled: committed entries are not applied")
    }
}

/// Keeps [`Readiness`] up to date as long as the port is served.
pub(super) async fn watch(shared: Shared) -> Infallible {
    let mut looks = tokio::time::interval(LOOK_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        shared.readiness.look(&shared.context).await;
    }
}

fn facts(context: &HttpContext) -> ReadyFacts {
    let standing = context.member.standing();
    let node = context.member.node().map(|node| {
        let status = node.status();
        NodeFacts {
            is_served: status.unserved().is_none(),
            published: node.summary().is_some(),
            leaderless: Duration::from_millis(context.identity.ticks_to_ms(status.leaderless_ticks)),
            lag: status.commit.0.saturating_sub(status.applied.0),
            stall: status.stall,
            learner_to_promote: learner_to_promote(&status, &context.identity.name),
        }
    });
    ReadyFacts { phase: standing.phase, waiting_for: standing.waiting_for, fault: standing.fault, node }
}

impl Readiness {
    fn is_held_by(&self, member: MemberId) -> bool {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) == Some(member)
    }

    fn set(&self, held_by: Option<MemberId>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = held_by;
    }

    /// Updates readiness once, by a linearizable read if only that is missing.
    pub(super) async fn look(&self, context: &HttpContext) {
        let member = context.member.standing().member;
        match step(&facts(context), self.is_held_by(member)) {
            Step::Hold => {}
            Step::Release => self.set(None),
            Step::Prove => {
                let Some(node) = context.member.node() else { return };
                let read = tokio::time::timeout(BARRIER_TIMEOUT, node.read_barrier()).await;
                self.set(matches!(read, Ok(Ok(_))).then_some(member));
            }
        }
    }
}

fn learner_to_promote(status: &NodeStatus, name: &str) -> bool {
    !status.conf_state.is_voter(status.member) && !status.is_permanent_learner(name)
}

/// How [`Readiness`] must change; `is_held` says whether the member was ready.
fn step(facts: &ReadyFacts, is_held: bool) -> Step {
    match (obstacle(facts, is_held), is_held) {
        (Ok(()), true) => Step::Hold,
        (Ok(()), false) => Step::Prove,
        (Err(_), _) => Step::Release,
    }
}

/// Fails with the reason why the member is not ready.
fn verdict(facts: &ReadyFacts, is_held: bool) -> Result<(), String> {
    obstacle(facts, is_held)?;
    if is_held { Ok(()) } else { Err("catching up: no linearizable read has succeeded yet".to_owned()) }
}

/// Fails with the reason why the member is not ready, apart from the read.
///
/// The limits are wider for a member that was ready.
fn obstacle(facts: &ReadyFacts, is_held: bool) -> Result<(), String> {
    let waiting = |otherwise: &str| {
        let text = if facts.waiting_for.is_empty() { otherwise } else { &facts.waiting_for };
        Err(text.to_owned())
    };
    match facts.phase {
        Phase::Empty => return waiting("waiting for bootstrap, or for a member to join through"),
        Phase::Joining => return waiting("waiting to be admitted"),
        Phase::Removed => return waiting("removed from the cluster; waiting to be admitted again"),
        Phase::Faulted => return Err(format!("faulted: {}", facts.fault)),
        Phase::Member => {}
    }
    let Some(node) = &facts.node else { return waiting("the node is starting") };
    if !node.is_served {
        return waiting("the cluster is not formed yet");
    }
    if !node.published {
        return Err("the key space is being loaded".to_owned());
    }
    if let Some(why) = stall_reason(node.stall).filter(|_| node.stall.is_unhealthy) {
        return Err(why.to_owned());
    }
    if node.learner_to_promote {
        return Err("still a learner: catching up until the leader promotes it".to_owned());
    }
    if node.leaderless > if is_held { LEADERLESS_LIMIT } else { Duration::ZERO } {
        return Err(format!("no leader for {} s", node.leaderless.as_secs()));
    }
    let limit = if is_held { LAG_LIMIT } else { LAG_CAUGHT_UP };
    if node.lag > limit {
        return Err(format!("{} committed entries are not applied yet; the limit is {limit}", node.lag));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready() -> NodeFacts {
        NodeFacts {
            is_served: true,
            published: true,
            leaderless: Duration::ZERO,
            lag: 0,
            stall: Stall::default(),
            learner_to_promote: false,
        }
    }

    fn member(node: Option<NodeFacts>) -> ReadyFacts {
        ReadyFacts { phase: Phase::Member, waiting_for: String::new(), fault: String::new(), node }
    }

    fn leaderless(seconds: u64, millis: u64) -> ReadyFacts {
        let leaderless = Duration::from_millis(seconds * 1000 + millis);
        member(Some(NodeFacts { leaderless, ..ready() }))
    }

    fn stalled(stall: Stall) -> ReadyFacts {
        member(Some(NodeFacts { stall, ..ready() }))
    }

    #[test]
    fn each_thing_that_is_waited_for_is_named() {
        let in_phase = |phase| ReadyFacts { phase, ..member(None) };
        let table = [
            (in_phase(Phase::Empty), "waiting for bootstrap, or for a member to join through"),
            (
                ReadyFacts { waiting_for: "2 of 3 seeds answer".into(), ..in_phase(Phase::Empty) },
                "2 of 3 seeds answer",
            ),
            (in_phase(Phase::Joining), "waiting to be admitted"),
            (in_phase(Phase::Removed), "removed from the cluster; waiting to be admitted again"),
            (
                ReadyFacts { fault: "segment 3 at 4096".into(), ..in_phase(Phase::Faulted) },
                "faulted: segment 3 at 4096",
            ),
            (member(None), "the node is starting"),
            (member(Some(NodeFacts { is_served: false, ..ready() })), "the cluster is not formed yet"),
            (member(Some(NodeFacts { published: false, ..ready() })), "the key space is being loaded"),
            (
                member(Some(NodeFacts { learner_to_promote: true, ..ready() })),
                "still a learner: catching up until the leader promotes it",
            ),
            (leaderless(31, 0), "no leader for 31 s"),
            (
                stalled(Stall { wal: true, applier: false, reads: false, is_unhealthy: true }),
                "the WAL is stalled: disk writes do not complete in time; check the volume",
            ),
            (
                stalled(Stall { wal: false, applier: true, reads: false, is_unhealthy: true }),
                "the applier is stalled: committed entries are not applied",
            ),
        ];
        for (facts, text) in table {
            for is_held in [true, false] {
                assert_eq!(verdict(&facts, is_held), Err(text.to_owned()), "{facts:?}");
                assert_eq!(step(&facts, is_held), Step::Release, "{facts:?}");
            }
        }
        assert_eq!(verdict(&member(Some(ready())), true), Ok(()));
    }

    #[test]
    fn a_ready_member_is_given_room_and_one_that_is_not_must_prove_that_it_caught_up() {
        let lagging = |lag| member(Some(NodeFacts { lag, ..ready() }));
        let table = [
            // Facts, was ready, is ready, next step.
            (member(Some(ready())), true, true, Step::Hold),
            (member(Some(ready())), false, false, Step::Prove),
            // An election does not make a member unready; it does not make one ready either.
            (leaderless(0, 100), true, true, Step::Hold),
            (leaderless(30, 0), true, true, Step::Hold),
            (leaderless(30, 1), true, false, Step::Release),
            (leaderless(0, 100), false, false, Step::Release),
            // The other members are slow too.
            (
                stalled(Stall { wal: true, applier: true, reads: false, is_unhealthy: false }),
                true,
                true,
                Step::Hold,
            ),
            (lagging(LAG_LIMIT), true, true, Step::Hold),
            (lagging(LAG_LIMIT + 1), true, false, Step::Release),
            (lagging(LAG_LIMIT), false, false, Step::Release),
            (lagging(LAG_CAUGHT_UP + 1), false, false, Step::Release),
            (lagging(LAG_CAUGHT_UP), false, false, Step::Prove),
        ];
        for (facts, is_held, is_ready, next) in table {
            assert_eq!(verdict(&facts, is_held).is_ok(), is_ready, "{is_held} {facts:?}");
            assert_eq!(step(&facts, is_held), next, "{is_held} {facts:?}");
        }
    }
}
