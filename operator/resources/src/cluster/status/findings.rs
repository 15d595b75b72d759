//! What a reconcile has found, and the one ranking of it into `Ready`, `Reconciling`, `Stalled` and the phase.

use super::{Context, set_condition};
use crate::crd::conditions::{self, DEGRADED, READY, RECONCILING, STALLED, Verdict};
use crate::crd::{Phase, RaftClusterStatus};

/// Why a cluster is not `Ready`. The last one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Work outside the plan is in progress. A client that waits for `Ready` waits for it too.
    Changing,
    /// The application crashes in every pod, or is locked out.
    Crashing,
    /// The plan takes a step, or waits.
    Planned,
    /// Objects differ from the spec while nothing may be changed.
    Paused,
    /// A part of the spec cannot take effect. This ranks low, because a typo must not hide a more serious reason.
    Blocked,
    /// The plan waits for a person.
    PlanStalled,
    /// An object cannot be applied.
    Refused,
    /// Nothing is changed, because the spec or the bootstrap state is invalid.
    Stopped,
}

/// The findings of all features. Of two with the same severity, the first one wins.
#[derive(Debug, Default)]
pub struct Findings {
    conditions: Vec<(&'static str, Option<Verdict>)>,
    worst: Option<(Severity, Verdict)>,
    degraded: Option<Verdict>,
}

impl Findings {
    /// Sets a condition, or removes it if there is no verdict.
    pub fn set(&mut self, kind: &'static str, verdict: Option<Verdict>) {
        self.conditions.push((kind, verdict));
    }

    /// Adds a reason why the cluster is not `Ready`.
    pub fn raise(&mut self, severity: Severity, verdict: Option<Verdict>) {
        if let Some(verdict) = verdict
            && self.worst.as_ref().is_none_or(|(worst, _)| severity > *worst)
        {
            self.worst = Some((severity, verdict));
        }
    }

    /// Sets a condition that is also a reason why the cluster is not `Ready`.
    pub fn set_and_raise(&mut self, kind: &'static str, severity: Severity, verdict: Option<Verdict>) {
        self.set(kind, verdict.clone());
        self.raise(severity, verdict);
    }

    /// Adds a reason why the cluster is `Degraded`. It does not hide one that the plan has found.
    pub fn degrade(&mut self, verdict: Option<Verdict>) {
        self.degraded = self.degraded.take().or(verdict);
    }

    /// Writes the conditions, and lets the worst finding override what the plan has written.
    pub fn write(self, status: &mut RaftClusterStatus, context: Context<'_>) {
        for (kind, verdict) in self.conditions {
            set_condition(status, kind, verdict, context);
        }
        if self.degraded.is_some() {
            if !status.conditions.iter().any(|found| found.type_ == DEGRADED && found.status == "True") {
                set_condition(status, DEGRADED, self.degraded, context);
            }
            if status.phase == Some(Phase::Healthy) {
                status.phase = Some(Phase::Degraded);
            }
        }
        if let Some((severity, verdict)) = self.worst {
            rank(status, severity, &verdict, context);
        }
        conditions::keep_times(&mut status.conditions, &context.previous.conditions);
    }
}

fn rank(status: &mut RaftClusterStatus, severity: Severity, verdict: &Verdict, context: Context<'_>) {
    use Severity::{Blocked, Changing, Crashing, Paused, PlanStalled, Planned, Refused, Stopped};
    let overrides: &[(&str, bool)] = match severity {
        Planned | PlanStalled => &[],
        Crashing | Paused => &[(READY, false)],
        Changing => &[(READY, false), (RECONCILING, true)],
        Blocked | Refused | Stopped => &[(READY, false), (RECONCILING, false), (STALLED, true)],
    };
    for &(kind, holds) in overrides {
        set_condition(status, kind, Some(Verdict { holds, ..verdict.clone() }), context);
    }
    status.phase = match (severity, status.phase) {
        (Changing, Some(Phase::Healthy)) => Some(Phase::Reconciling),
        (Blocked | Refused | Stopped, Some(Phase::Healthy | Phase::Reconciling | Phase::Founding))
        | (PlanStalled, Some(Phase::Founding)) => Some(Phase::Stalled),
        (_, phase) => phase,
    };
    if severity == Stopped {
        status.observed_generation = context.generation;
        // No step is taken, so no operation begins. One that has begun is not over.
        status.operation = status.operation.take().and(context.previous.operation.clone());
        status.rollout = status.rollout.take().filter(|_| context.previous.rollout.is_some());
    }
}
