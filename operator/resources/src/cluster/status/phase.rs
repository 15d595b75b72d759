//! One word for people: where the cluster stands.

use outrigger_plan::outage::has_lost_leader;

use super::counts::Counts;
use super::outage::Outage;
use super::quorum::Quorum;
use crate::cluster::facts::{Application, Facts};
use crate::cluster::founding::Founding;
use crate::cluster::ids::Pool;
use crate::cluster::plan::{Decision, Step, Wait};
use crate::crd::Phase;

pub(super) fn phase(facts: &Facts, decision: &Decision, counts: &Counts<'_>, quorum: Quorum) -> Phase {
    let phase = match quorum {
        _ if facts.paused => Phase::Paused,
        _ if facts.recovery.is_active() => Phase::Recovering,
        Quorum::Lost => Phase::QuorumLost,
        Quorum::Unconfirmed => Phase::Degraded,
        Quorum::WakingUp => Phase::Reconciling,
        Quorum::Hibernated => Phase::Hibernated,
        Quorum::NotLost => of_decision(facts, decision, counts),
    };
    if matches!(phase, Phase::Healthy | Phase::Degraded) && counts.writes_refused().is_some() {
        return Phase::ReadOnly;
    }
    let is_refused =
        facts.all_reports().any(|(_, report)| report.replica() == Some(Application::UnsupportedVersion));
    if matches!(phase, Phase::Healthy | Phase::Reconciling) && (has_lost_leader(facts) || is_refused) {
        return Phase::Degraded;
    }
    if phase != Phase::Healthy {
        return phase;
    }
    if super::divergence::verdict(facts).is_some() || super::integrity::verdict(facts).is_some() {
        return Phase::Degraded;
    }
    match Outage::of(facts) {
        Some(Outage::NotReady | Outage::Crashing | Outage::StateMachines) => Phase::Degraded,
        Some(Outage::Starting) => Phase::Reconciling,
        None if facts.pools[Pool::Main].template_pending => Phase::Reconciling,
        None => Phase::Healthy,
    }
}

fn of_decision(facts: &Facts, decision: &Decision, counts: &Counts<'_>) -> Phase {
    match (&facts.founding, decision) {
        (Founding::None | Founding::Staging | Founding::Permitted(_) | Founding::Abandoning(_), _) => {
            Phase::Founding
        }
        (Founding::Latched(_), Decision::Wait(Wait::NoLeader { .. } | Wait::AllDrained { .. })) => {
            Phase::Electing
        }
        (Founding::Latched(_), Decision::Act(Step::Form { .. })) => Phase::Founding,
        (Founding::Latched(_), Decision::Act(_)) => Phase::Reconciling,
        (Founding::Latched(_), Decision::Settled) => Phase::Healthy,
        (Founding::Latched(_), Decision::Wait(wait)) => of_wait(wait, counts),
    }
}

fn of_wait(wait: &Wait, counts: &Counts<'_>) -> Phase {
    match wait {
        Wait::ConfigurationChanging
        | Wait::ConfigurationNotDurable { .. }
        | Wait::ArchiverCatchingUp
        | Wait::Recovering { .. }
        | Wait::Joining { .. }
        | Wait::Leaving { .. }
        | Wait::UnknownMember { .. }
        | Wait::RestartedNotReady { .. }
        | Wait::RestartedStarting { .. }
        | Wait::MinReadySeconds { .. }
        | Wait::RemovesApplicationLeader { .. }
        | Wait::OtherPodsNotReady { .. }
        | Wait::PodTerminating { .. }
        | Wait::AwaitingFailover
        | Wait::TryingNewVersion { .. }
        | Wait::ApplicationLeaderLast { .. }
        | Wait::ObservingReadiness => Phase::Reconciling,
        Wait::RollQueued
        | Wait::RestartByHand { .. }
        | Wait::ForeignCluster { .. }
        | Wait::VolumesTerminating { .. }
            if counts.well == counts.voters =>
        {
            Phase::Healthy
        }
        Wait::ColdUpgradeNeeded { .. } => Phase::Stalled,
        Wait::Paused
        | Wait::Hibernated
        | Wait::Staging { .. }
        | Wait::AwaitsUpload { .. }
        | Wait::RestoreFailed { .. }
        | Wait::RestoreRemoved { .. }
        | Wait::RecoveryBlocked { .. }
        | Wait::PodsSilent { .. }
        | Wait::NotEmpty { .. }
        | Wait::VolumesCarryCluster { .. }
        | Wait::ConflictingClusters { .. }
        | Wait::UnknownFounder { .. }
        | Wait::FounderAbandoned { .. }
        | Wait::PodFaulted { .. }
        | Wait::Forming { .. }
        | Wait::ForeignCluster { .. }
        | Wait::QuorumSilent { .. }
        | Wait::NoLeader { .. }
        | Wait::AllDrained { .. }
        | Wait::ScaleRefused { .. }
        | Wait::NewVersionFailed { .. }
        | Wait::NoApplicationLeader { .. }
        | Wait::MembersUnwell { .. }
        | Wait::RepairLater { .. }
        | Wait::CopiesNeeded { .. }
        | Wait::Scrubbing { .. }
        | Wait::RepairByHand { .. }
        | Wait::VolumePinned { .. }
        | Wait::Diverged { .. }
        | Wait::SidecarTooOld { .. }
        | Wait::RepairRefused { .. }
        | Wait::RollQueued
        | Wait::VolumesTerminating { .. }
        | Wait::RestartByHand { .. } => Phase::Degraded,
    }
}

#[cfg(test)]
mod tests {
    use outrigger_plan::decide::fixture::{healthy, lose_leader};

    use super::*;

    #[test]
    fn a_leader_service_that_had_a_leader_is_degraded_after_thirty_seconds_without_one() {
        for (seconds, expected) in
            [(None, Phase::Healthy), (Some(29), Phase::Healthy), (Some(30), Phase::Degraded)]
        {
            let mut facts = healthy(3);
            lose_leader(&mut facts, seconds);
            assert_eq!(
                phase(&facts, &Decision::Settled, &Counts::of(&facts, None), Quorum::NotLost),
                expected
            );
        }
    }
}
