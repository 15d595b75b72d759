//! What a reconcile has found, and the one ranking of it into the conditions and the phase. Nothing edits a condition after the ranking.

use super::Context;
use crate::crd::conditions::{self, DEGRADED, READY, RECONCILING, Reason, STALLED, Verdict};
use crate::crd::{MemberStatus, Phase, RaftClusterStatus};

/// Why a cluster is not `Ready`. The last one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Work outside the plan is in progress. A client that waits for `Ready` waits for it too.
    Changing,
    /// The application crashes in every pod, or is locked out.
    Crashing,
    /// Data is lost, or may be wrong. This ranks below the plan and does not set `Stalled`, so that a fix can roll out.
    WrongData,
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

/// How bad a verdict is in a condition that several features share. The last one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Concern {
    Fine,
    /// Nothing has failed, and there is no result yet.
    Pending,
    Problem,
}

impl Concern {
    /// The reason is a string, because a stored condition may have one that this operator does not know.
    fn of(kind: &str, holds: bool, reason: &str) -> Self {
        let is_fine = if kind == DEGRADED { !holds } else { holds };
        if is_fine {
            Self::Fine
        } else if reason == Reason::NoBackupYet.as_str() {
            Self::Pending
        } else {
            Self::Problem
        }
    }
}

/// The findings of all features. Of two with the same severity, the first one wins.
#[derive(Debug, Default)]
pub struct Findings {
    conditions: Vec<(&'static str, Option<Verdict>)>,
    shared: Vec<(&'static str, Verdict)>,
    worst: Option<(Severity, Verdict)>,
    is_degraded: bool,
    /// The type of a condition, and the text to append while it is true.
    advice: Vec<(&'static str, String)>,
    /// A text, and what replaces it in every condition's message.
    rewordings: Vec<(String, String)>,
    /// The name of a member, and the text to add to its message.
    member_problems: Vec<(String, String)>,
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

    /// Adds a verdict to a condition that several features share: `Degraded`, or one that is true while all is well.
    ///
    /// It counts only if it is worse than the earlier ones, starting with the one from [`Self::set`], or else the stored one.
    pub fn merge(&mut self, kind: &'static str, verdict: Option<Verdict>) {
        self.shared.extend(verdict.map(|verdict| (kind, verdict)));
    }

    /// Adds a reason why the cluster is `Degraded`. It does not hide one that the plan has found.
    pub fn degrade(&mut self, verdict: Option<Verdict>) {
        self.is_degraded |= verdict.is_some();
        self.merge(DEGRADED, verdict);
    }

    /// Turns the phase `Healthy` into `Degraded`, without changing the condition `Degraded`.
    pub fn degrade_phase(&mut self) {
        self.is_degraded = true;
    }

    /// Appends `advice` to the message of a condition if it is set to true.
    pub fn advise(&mut self, kind: &'static str, advice: String) {
        self.advice.push((kind, advice));
    }

    /// Replaces a text in the messages of all conditions.
    pub fn reword(&mut self, text: String, replacement: String) {
        self.rewordings.push((text, replacement));
    }

    /// Adds a problem to the message of a member's row.
    pub fn add_member_problem(&mut self, member: String, problem: String) {
        self.member_problems.push((member, problem));
    }

    /// Writes the conditions, and lets the worst finding override what the plan has written.
    pub fn write(self, status: &mut RaftClusterStatus, context: Context<'_>) {
        let Self { conditions, shared, worst, is_degraded, advice, rewordings, member_problems } = self;
        for (kind, mut verdict) in conditions {
            if let Some(verdict) = verdict.as_mut().filter(|verdict| verdict.holds) {
                for (_, advice) in advice.iter().filter(|(advised, _)| *advised == kind) {
                    verdict.message = format!("{}; {advice}", verdict.message);
                }
            }
            set_condition(status, kind, verdict, context);
        }
        for (kind, verdict) in shared {
            let current = status.conditions.iter().find(|found| found.type_ == kind);
            let current = current.map(|found| Concern::of(kind, found.status == "True", &found.reason));
            if current < Some(Concern::of(kind, verdict.holds, verdict.reason.as_str())) {
                set_condition(status, kind, Some(verdict), context);
            }
        }
        if is_degraded && status.phase == Some(Phase::Healthy) {
            status.phase = Some(Phase::Degraded);
        }
        if let Some((severity, verdict)) = worst {
            rank(status, severity, &verdict, context);
        }
        for (text, replacement) in &rewordings {
            for condition in &mut status.conditions {
                condition.message = condition.message.replace(text.as_str(), replacement);
            }
        }
        for (name, problem) in member_problems {
            if let Some(member) = status.members.iter_mut().find(|member| member.name == name) {
                add_problem(member, problem);
            }
        }
        conditions::keep_times(&mut status.conditions, &context.previous.conditions);
    }
}

/// Sets a condition, or removes it if there is no verdict.
fn set_condition(status: &mut RaftClusterStatus, kind: &str, verdict: Option<Verdict>, context: Context<'_>) {
    match verdict {
        Some(verdict) => {
            conditions::upsert(&mut status.conditions, kind, verdict, context.generation, context.now);
        }
        None => conditions::remove(&mut status.conditions, kind),
    }
}

fn add_problem(member: &mut MemberStatus, problem: String) {
    let message = member.message.take().unwrap_or_default();
    // The message of an unreachable member may be this text already.
    member.message = Some(if message.is_empty() {
        problem
    } else if message.contains(&problem) {
        message
    } else {
        format!("{message}; {problem}")
    });
}

fn rank(status: &mut RaftClusterStatus, severity: Severity, verdict: &Verdict, context: Context<'_>) {
    use Severity::{Blocked, Changing, Crashing, Paused, PlanStalled, Planned, Refused, Stopped, WrongData};
    let overrides: &[(&str, bool)] = match severity {
        Planned | PlanStalled => &[],
        Crashing | WrongData | Paused => &[(READY, false)],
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

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
    use k8s_openapi::jiff::Timestamp;

    use super::*;
    use crate::crd::conditions::{BACKED_UP, QUORUM_LOST, WaitReason};

    fn written(findings: Findings, previous: &RaftClusterStatus) -> RaftClusterStatus {
        let mut status = previous.clone();
        findings
            .write(&mut status, Context { previous, generation: Some(2), now: &Time(Timestamp::UNIX_EPOCH) });
        status
    }

    #[test]
    fn backed_up_has_the_first_problem_or_else_the_reason_of_the_schedule() {
        use Reason::{
            ArchiveBehind, Archiving, BackupComplete, BackupFailed, NoBackupYet, VerificationFailed,
        };
        let verdict = |reason: Reason| Verdict {
            holds: [Archiving, BackupComplete].contains(&reason),
            reason,
            message: String::new(),
        };
        for (schedule, others, expected) in [
            (None, vec![Archiving], Archiving),
            (None, vec![Archiving, VerificationFailed], VerificationFailed),
            (Some(BackupComplete), vec![Archiving], BackupComplete),
            (Some(BackupComplete), vec![ArchiveBehind, VerificationFailed], ArchiveBehind),
            (Some(NoBackupYet), vec![Archiving], NoBackupYet),
            (Some(NoBackupYet), vec![ArchiveBehind], ArchiveBehind),
            (Some(BackupFailed), vec![ArchiveBehind], BackupFailed),
        ] {
            let mut findings = Findings::default();
            findings.set(BACKED_UP, schedule.map(verdict));
            for reason in &others {
                findings.merge(BACKED_UP, Some(verdict(*reason)));
            }
            let status = written(findings, &RaftClusterStatus::default());
            assert_eq!(status.conditions[0].reason, expected.as_str(), "{schedule:?} {others:?}");
        }
    }

    #[test]
    fn a_stored_problem_with_an_unknown_reason_stays_until_the_condition_is_set() {
        let stored = Condition {
            last_transition_time: Time(Timestamp::UNIX_EPOCH),
            message: String::new(),
            observed_generation: Some(1),
            reason: "FromANewerOperator".to_owned(),
            status: "False".to_owned(),
            type_: BACKED_UP.to_owned(),
        };
        let previous = RaftClusterStatus { conditions: vec![stored], ..RaftClusterStatus::default() };
        let mut findings = Findings::default();
        findings.merge(BACKED_UP, Some(Verdict::no(Reason::ArchiveBehind, "")));
        assert_eq!(written(findings, &previous), previous);

        let mut findings = Findings::default();
        findings.set(BACKED_UP, Some(Verdict::yes(Reason::BackupComplete, "")));
        assert_eq!(written(findings, &previous).conditions[0].reason, "BackupComplete");
    }

    #[test]
    fn advice_is_appended_only_to_a_true_condition_and_is_reworded_with_it() {
        for (holds, expected) in [(true, "no quorum; run this"), (false, "no quorum")] {
            let mut findings = Findings::default();
            findings.advise(QUORUM_LOST, "run that".to_owned());
            findings.reword("that".to_owned(), "this".to_owned());
            let reason = Reason::Wait(WaitReason::QuorumSilent);
            findings.set(QUORUM_LOST, Some(Verdict { holds, reason, message: "no quorum".to_owned() }));
            assert_eq!(written(findings, &RaftClusterStatus::default()).conditions[0].message, expected);
        }
    }
}
