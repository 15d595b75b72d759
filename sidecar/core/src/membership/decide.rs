//! The leader's answer to a request: what to propose, or why not. Pure: facts in, decision out.

use std::collections::BTreeMap;

use crate::admin::{AdminReply, AdminRequest, MemberSelector};
use crate::error::MembershipRefusal;
use crate::level::Level;
use crate::log::ConfState;
use crate::membership::{Liveness, Membership, level};
use crate::roster::{RosterEntry, RosterRole, Route};
use crate::types::{ClusterId, Index, MemberId};
use crate::wire::{AdmitWire, FormWire, MembershipOp, MetadataWire};

/// Largest number of voters, as in the custom resource.
const MAX_VOTERS: usize = 9;
/// Largest number of permanent learners, as in the custom resource.
const MAX_LEARNERS: usize = 20;

/// The state in which a request is decided.
#[derive(Debug)]
pub(crate) struct DecisionFacts<'a> {
    pub(crate) membership: &'a Membership,
    pub(crate) conf_state: &'a ConfState,
    pub(crate) liveness: &'a Liveness,
    pub(crate) own: MemberId,
    /// An entry that changes the membership is in the log and not yet applied.
    pub(crate) change_pending: bool,
    /// A majority of the voters has the newest configuration applied and its commit durable.
    pub(crate) settled: bool,
}

/// What to do about a request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Decision {
    /// Propose it as a membership entry.
    Propose(MembershipOp),
    /// Propose a conf change that lets this learner in.
    AddLearner(Route),
    /// Nothing has to change: answer at once.
    Done(AdminReply),
    /// Move the leadership to this member, or to the best voter.
    Transfer(Option<MemberId>),
}

/// Decides on a request.
///
/// # Errors
/// The refusal that the caller gets.
pub(crate) fn decide(
    standing: &DecisionFacts<'_>,
    request: &AdminRequest,
) -> Result<Decision, MembershipRefusal> {
    match request {
        AdminRequest::Admit { cluster, expected, roster } => {
            same_cluster(standing, *cluster)?;
            admit(standing, *expected, roster)
        }
        AdminRequest::Join { cluster, route, abandoned } => {
            if cluster.0 != 0 {
                same_cluster(standing, *cluster)?;
            }
            if abandoned.contains(&standing.membership.cluster) {
                let actual = standing.membership.cluster;
                return Err(MembershipRefusal::WrongCluster { actual, given: actual });
            }
            join(standing, route)
        }
        AdminRequest::Remove { cluster, target, expected } => {
            if cluster.0 != 0 {
                same_cluster(standing, *cluster)?;
            }
            let (id, name) = select(standing, target)?;
            // The roster admits names: without the name, every member that holds it is removed.
            let is_other = |other: &MemberId| *other != id && standing.conf_state.contains(*other);
            let other = standing.membership.holders(&name).find(is_other);
            if let (MemberSelector::Id(_), Some(other)) = (target, other) {
                return Err(MembershipRefusal::NameHeldTwice { name, id, other });
            }
            let mut roster = standing.membership.roster_entries();
            roster.retain(|entry| entry.name != name);
            admit(standing, *expected, &roster)
        }
        AdminRequest::Form { cluster } => {
            same_cluster(standing, *cluster)?;
            form(standing)
        }
        AdminRequest::Transfer { to } => {
            let to = to.as_ref().map(|target| select(standing, target)).transpose()?.map(|(id, _)| id);
            match to {
                Some(id) if id == standing.own => Ok(Decision::Done(AdminReply::Leader { id })),
                Some(id) if !standing.conf_state.voters.contains(&id) => Err(MembershipRefusal::NoTransferee),
                other => Ok(Decision::Transfer(other)),
            }
        }
        AdminRequest::SetMetadata { key, value } => metadata(standing, key, value.as_ref()),
    }
}

fn same_cluster(standing: &DecisionFacts<'_>, given: ClusterId) -> Result<(), MembershipRefusal> {
    let actual = standing.membership.cluster;
    if given == actual { Ok(()) } else { Err(MembershipRefusal::WrongCluster { actual, given }) }
}

fn select(
    standing: &DecisionFacts<'_>,
    target: &MemberSelector,
) -> Result<(MemberId, String), MembershipRefusal> {
    let named = standing.membership.routes.values().filter(|route| match target {
        MemberSelector::Id(id) => route.id == *id,
        MemberSelector::Name(name) => route.name == *name,
    });
    // While a member is replaced, two have its name; the voter is the one that can lead.
    let found = named.max_by_key(|route| standing.conf_state.voters.contains(&route.id));
    match (found, target) {
        (Some(route), _) => Ok((route.id, route.name.clone())),
        // An admitted name can be dropped even if no member has joined under it.
        (None, MemberSelector::Name(name)) if standing.membership.roster.contains_key(name) => {
            Ok((MemberId(0), name.clone()))
        }
        (None, MemberSelector::Name(_) | MemberSelector::Id(_)) => Err(MembershipRefusal::MemberNotFound),
    }
}

fn admit(
    standing: &DecisionFacts<'_>,
    expected: Option<Index>,
    roster: &[RosterEntry],
) -> Result<Decision, MembershipRefusal> {
    let DecisionFacts { membership, conf_state, liveness, own, change_pending, .. } = standing;
    if let Some(expected) = expected
        && expected != membership.configuration_index
    {
        return Err(MembershipRefusal::StaleConfiguration {
            expected,
            actual: membership.configuration_index,
        });
    }
    check_roster(roster)?;
    let target: BTreeMap<String, RosterRole> = roster.iter().map(|e| (e.name.clone(), e.role)).collect();
    if target == membership.roster {
        return Ok(Decision::Done(AdminReply::Configuration { index: membership.configuration_index }));
    }
    if *change_pending || conf_state.is_joint() {
        return Err(MembershipRefusal::ConfChangeInProgress);
    }
    let stays = |id: &&MemberId| {
        membership.name_of(**id).and_then(|name| target.get(name)) == Some(&RosterRole::Voter)
    };
    let remaining: Vec<MemberId> = conf_state.voters.iter().filter(stays).copied().collect();
    if remaining.len() < conf_state.voters.len() {
        let is_silent = |id: &&MemberId| **id != *own && !liveness.is_alive(**id);
        let silent: Vec<&str> =
            remaining.iter().filter(is_silent).filter_map(|id| membership.name_of(*id)).collect();
        let (voters, quorum) = (remaining.len(), remaining.len() / 2 + 1);
        let live = voters - silent.len();
        if live < quorum {
            return Err(MembershipRefusal::QuorumAtRisk { live, voters, quorum, silent: silent.join(", ") });
        }
    }
    let roster = roster.iter().map(Into::into).collect();
    Ok(Decision::Propose(MembershipOp::Admit(AdmitWire {
        roster,
        // Compared again when the entry is applied: another change may come between this decision and the entry.
        expected: Some(membership.configuration_index.0),
    })))
}

fn check_roster(roster: &[RosterEntry]) -> Result<(), MembershipRefusal> {
    let invalid = |reason: &'static str| Err(MembershipRefusal::InvalidRoster { reason: reason.into() });
    let mut names: Vec<&str> = roster.iter().map(|entry| entry.name.as_str()).collect();
    names.sort_unstable();
    if names.windows(2).any(|pair| pair.first() == pair.last()) {
        return invalid("it lists a name twice");
    }
    if names.iter().any(|name| name.is_empty() || name.len() > 253) {
        return invalid("a name is empty or longer than 253 bytes");
    }
    let voters = roster.iter().filter(|entry| entry.role == RosterRole::Voter).count();
    if voters == 0 {
        return invalid("it has no voter");
    }
    if voters > MAX_VOTERS {
        return invalid("it has more than 9 voters");
    }
    if roster.len() - voters > MAX_LEARNERS {
        return invalid("it has more than 20 learners");
    }
    Ok(())
}

fn join(standing: &DecisionFacts<'_>, route: &Route) -> Result<Decision, MembershipRefusal> {
    let DecisionFacts { membership, conf_state, liveness, own, change_pending, .. } = standing;
    if membership.tombstones.contains(&route.id) {
        return Err(MembershipRefusal::Tombstoned(route.id));
    }
    if conf_state.contains(route.id) {
        return Ok(Decision::Done(joined(membership)));
    }
    membership.check_learner(route)?;
    let level = membership.level.max(Level::OLDEST);
    if route.level < level {
        let (name, understood) = (route.name.clone(), route.level);
        return Err(MembershipRefusal::TooOld { name, understood, level });
    }
    for holder in membership.holders(&route.name) {
        if !conf_state.contains(holder) {
            continue;
        }
        if holder == *own || liveness.is_alive(holder) {
            return Err(MembershipRefusal::AlreadyExists { name: route.name.clone(), id: holder });
        }
        if !liveness.is_gone(holder) {
            return Err(MembershipRefusal::HolderUndecided { name: route.name.clone(), id: holder });
        }
    }
    if *change_pending || conf_state.is_joint() {
        return Err(MembershipRefusal::ConfChangeInProgress);
    }
    Ok(Decision::AddLearner(route.clone()))
}

/// The answer to a joiner that is in the configuration.
pub(crate) fn joined(membership: &Membership) -> AdminReply {
    AdminReply::Joined { cluster: membership.cluster, members: membership.routes.values().cloned().collect() }
}

fn form(standing: &DecisionFacts<'_>) -> Result<Decision, MembershipRefusal> {
    let DecisionFacts { membership, conf_state, settled, .. } = standing;
    if membership.formed {
        return Ok(Decision::Done(AdminReply::Done));
    }
    let expected = membership.roster.values().filter(|role| **role == RosterRole::Voter).count();
    let joined = conf_state.voters.len();
    if conf_state.is_joint() || joined < expected || !settled {
        return Err(MembershipRefusal::NotReadyToForm { joined, expected });
    }
    let level = level::of_founders(membership, conf_state).0;
    Ok(Decision::Propose(MembershipOp::Form(FormWire { level })))
}

fn metadata(
    standing: &DecisionFacts<'_>,
    key: &str,
    value: Option<&bytes::Bytes>,
) -> Result<Decision, MembershipRefusal> {
    standing.membership.check_metadata(key, value.map(|value| &value[..]))?;
    Ok(Decision::Propose(MembershipOp::Metadata(MetadataWire { key: key.into(), value: value.cloned() })))
}
