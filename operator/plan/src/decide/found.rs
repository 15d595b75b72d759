//! The steps before a cluster exists: stage a snapshot, permit, found, latch, abandon, adopt.
//!
//! Two founders would create two clusters under one name, so every function here waits for ever rather than guess. The order of the steps
//! is that of the founding register; see [`crate::founding`].

use outrigger_mutants::mutant;
use std::collections::BTreeSet;

use super::sizes;
use super::step::{Decision, Step};
use super::wait::Wait;
use crate::facts::{Exclusions, Facts, MemberPhase, Peer, Report, Roster, RosterRole, Staging};
use crate::founding::{Founding, Permit};
use crate::ids::{ClusterId, PerPool, PodId, Pool, Sha256, quorum};

/// Nothing is recorded: adopt what members report, or permit the founding of a new cluster.
pub(super) fn unrecorded(facts: &Facts) -> Decision {
    // A pod that does not exist cannot say that its volume is empty.
    if let Some(start) = sizes::start(facts, |pool| facts.pools[pool].replicas) {
        return start;
    }
    if mutant!(PermittedUnasked)
        && let Some((founder, report)) =
            facts.reports().find(|(_, report)| report.phase == MemberPhase::Empty)
    {
        let (cluster, founder) = (facts.fresh_cluster, facts.name.pod(founder));
        let (founder_member, size) = (report.member, facts.wanted_voters());
        let permit = Permit { cluster, founder, founder_member, size, staged: None };
        return write(facts, Founding::Permitted(permit));
    }
    if let Some(cluster) = formed_by_a_majority(facts) {
        return write(facts, Founding::Latched(cluster));
    }
    let silent = facts.silent();
    if !silent.is_empty() {
        let arbiter = Pool::Arbiter.pod(0);
        let is_new = facts.marked_volumes().next().is_none()
            && facts.reports().all(|(_, report)| report.cluster.is_none());
        if is_new && facts.is_in_set(arbiter) && !facts.is_wanted(arbiter) {
            // The user may have removed the arbiter from the spec because its pod cannot start.
            return sizes::set(facts, Pool::Arbiter, 0);
        }
        return Decision::Wait(Wait::PodsSilent { pods: silent });
    }
    let clusters: BTreeSet<ClusterId> = facts.reports().filter_map(|(_, report)| report.cluster).collect();
    let mut clusters = clusters.into_iter();
    match (clusters.next(), clusters.next()) {
        (None, _) => permit_new(facts),
        (Some(cluster), None) => adopt(facts, cluster),
        (Some(first), Some(second)) => Decision::Wait(Wait::ConflictingClusters {
            clusters: [first, second].into_iter().chain(clusters).collect(),
        }),
    }
}

/// One disk is permitted to found: waits for the cluster to form and latches it, or abandons it if that disk is lost.
pub(super) fn permitted(facts: &Facts, permit: &Permit) -> Decision {
    if has_settled(facts, permit) {
        return write(facts, Founding::Latched(permit.cluster));
    }
    if let Some(start) = sizes::start(facts, |pool| permit.size[pool]) {
        return start;
    }
    let founder = facts
        .name
        .pod_id(&permit.founder)
        .and_then(|ordinal| facts.report(ordinal).map(|report| (ordinal, report)));
    let Some((pod, founder)) = founder else {
        return Decision::Wait(Wait::PodsSilent { pods: vec![permit.founder.clone()] });
    };
    if founder.member != permit.founder_member {
        // The disk that was permitted is gone. Nobody was served yet, so nothing is lost by starting over; but every disk
        // has to forget this cluster first, or its remains could elect a leader beside the next one.
        return write(facts, Founding::Abandoning(permit.clone()));
    }
    if let Some(decision) = strays(facts, RosterRole::Voter, permit.cluster) {
        return decision;
    }
    match founder.phase {
        MemberPhase::Faulted => {
            Decision::Wait(Wait::PodFaulted { pod: permit.founder.clone(), fault: founder.fault.clone() })
        }
        MemberPhase::Empty if founder.abandoned.contains(&permit.cluster) => {
            Decision::Wait(Wait::FounderAbandoned { pod: permit.founder.clone(), cluster: permit.cluster })
        }
        // The disk lost the permitted file, or holds another one by now.
        MemberPhase::Empty if permit.staged.is_some() && permit.staged != staged(founder) => {
            write(facts, Founding::Abandoning(permit.clone()))
        }
        // An older operator, which knows no restores, has permitted an empty cluster.
        MemberPhase::Empty if permit.staged.is_none() && needs_a_snapshot(facts) => {
            write(facts, Founding::Abandoning(permit.clone()))
        }
        MemberPhase::Empty if permit.staged.is_none() && founder.staged.is_some() => {
            Decision::Act(Step::Unstage { pod, member: founder.member })
        }
        MemberPhase::Empty => found(facts, permit, pod, founder),
        MemberPhase::Joining | MemberPhase::Removed => {
            Decision::Wait(Wait::NotEmpty { pod: permit.founder.clone(), phase: founder.phase })
        }
        MemberPhase::Member => {
            let (reported, needed) = settled_voters(facts, permit);
            Decision::Wait(Wait::Forming { cluster: permit.cluster, reported, needed })
        }
    }
}

/// The founder's disk is gone: tells every other disk to forget the cluster, then permits a new one.
pub(super) fn abandoning(facts: &Facts, permit: &Permit) -> Decision {
    if let Some(start) = sizes::start(facts, |pool| facts.pools[pool].replicas.max(permit.size[pool])) {
        return start;
    }
    // All reports are checked before the first disk is told: if any member reports that the cluster served, nothing is abandoned.
    if has_served(facts, permit.cluster) {
        return Decision::Wait(Wait::ConflictingClusters { clusters: vec![permit.cluster] });
    }
    for (pod, report) in facts.reports() {
        if report.abandoned.contains(&permit.cluster) {
            continue;
        }
        if report.phase == MemberPhase::Faulted {
            return Decision::Wait(Wait::PodFaulted {
                pod: facts.name.pod(pod),
                fault: report.fault.clone(),
            });
        }
        return Decision::Act(Step::Abandon { pod, cluster: permit.cluster });
    }
    let silent = facts.silent();
    if !silent.is_empty() {
        return Decision::Wait(Wait::PodsSilent { pods: silent });
    }
    if let Some(decision) = strays(facts, RosterRole::Voter, permit.cluster) {
        return decision;
    }
    permit_new(facts)
}

/// Has a disk abandon any cluster other than `ours`. If that cluster has served clients, waits for a person instead.
pub(super) fn strays(facts: &Facts, role: RosterRole, ours: ClusterId) -> Option<Decision> {
    let stray = |report: &Report| report.cluster.filter(|cluster| *cluster != ours);
    let served = facts.reports_of(role).find(|(_, report)| report.formed && stray(report).is_some());
    for (pod, report) in facts.reports_of(role) {
        let Some(cluster) = stray(report) else { continue };
        let tellable = report.phase != MemberPhase::Faulted && !report.abandoned.contains(&cluster);
        if tellable && !has_served(facts, cluster) {
            return Some(Decision::Act(Step::Abandon { pod, cluster }));
        }
    }
    let (pod, report) = served?;
    let found = stray(report)?;
    Some(Decision::Wait(Wait::ForeignCluster { pod: facts.name.pod(pod), found, ours }))
}

/// Whether any member reports that this cluster served clients; a member that lags may not know it yet.
fn has_served(facts: &Facts, cluster: ClusterId) -> bool {
    facts.all_reports().any(|(_, report)| report.formed && report.cluster == Some(cluster))
}

/// The formed cluster that a majority of its voters reports, if there is one.
///
/// A majority is enough while other pods are silent, because a member only ever forms one cluster. Waiting for a dead node would leave the
/// cluster without an operator for good.
fn formed_by_a_majority(facts: &Facts) -> Option<ClusterId> {
    let (_, newest) = facts
        .reports()
        .filter(|(_, report)| {
            report.formed && report.phase == MemberPhase::Member && report.cluster.is_some()
        })
        .max_by_key(|(_, report)| report.configuration_index)?;
    let cluster = newest.cluster?;
    if facts.reports().any(|(_, report)| report.formed && report.cluster != Some(cluster)) {
        return None;
    }
    let voters = &newest.configuration.voters;
    let answering = facts
        .members_of(cluster)
        .filter(|(_, report)| report.formed && voters.contains(&report.member))
        .count();
    (!voters.is_empty() && answering >= quorum(voters.len())).then_some(cluster)
}

fn permit_new(facts: &Facts) -> Decision {
    for (pod, report) in facts.reports() {
        if report.phase != MemberPhase::Empty || report.cluster.is_some() {
            return Decision::Wait(Wait::NotEmpty { pod: facts.name.pod(pod), phase: report.phase });
        }
    }
    if let Some((_, cluster)) = facts.marked_volumes().next() {
        let pods =
            facts.names(facts.marked_volumes().filter(|(_, found)| *found == cluster).map(|(pod, _)| pod));
        return Decision::Wait(Wait::VolumesCarryCluster { cluster, pods });
    }
    let Some((founder, report)) = facts.reports().next() else {
        return Decision::Wait(Wait::PodsSilent { pods: vec![facts.name.pod(PodId::main(0))] });
    };
    let staged = match snapshot(facts, founder, report) {
        Ok(staged) => staged,
        Err(decision) => return *decision,
    };
    let permit = Permit {
        cluster: facts.fresh_cluster,
        founder: facts.name.pod(founder),
        founder_member: report.member,
        size: facts.wanted_voters(),
        staged,
    };
    write(facts, Founding::Permitted(permit))
}

/// The staged file that the founder is to begin with; `None` if the cluster is to begin empty.
///
/// # Errors
/// What to do first, or what is waited for, until the founder has that file.
fn snapshot(facts: &Facts, founder: PodId, report: &Report) -> Result<Option<Sha256>, Box<Decision>> {
    let given_up = match &facts.founding {
        Founding::Abandoning(permit) if permit.staged.is_some() => Some(permit.cluster),
        Founding::None
        | Founding::Staging
        | Founding::Permitted(_)
        | Founding::Abandoning(_)
        | Founding::Latched(_) => None,
    };
    let restore = match (&facts.restore, given_up) {
        (_, Some(_)) if mutant!(RetriedRestoreEmpty) => return Ok(None),
        (Some(restore), _) => restore,
        (None, Some(cluster)) => return Err(Box::new(Decision::Wait(Wait::RestoreRemoved { cluster }))),
        (None, None) => return Ok(None),
    };
    if given_up.is_none() && facts.founding != Founding::Staging {
        return Err(Box::new(write(facts, Founding::Staging)));
    }
    // The transfer reports which file it chose only when it ends.
    let is_running = restore.staging == Staging::Running(report.member);
    if let Some(staged) = report.staged.as_ref().filter(|staged| restore.wants(staged) && !is_running) {
        return Ok(Some(staged.sha256));
    }
    // The disks are empty, and the spec may have a higher quota or memory limit by now, which only a new process has.
    let needs_limits = |pod: PodId| pod == founder || restore.staging == Staging::ByHand;
    if let Some((pod, _)) = facts.voter_pods().find(|(pod, found)| found.outdated && needs_limits(*pod)) {
        return Err(Box::new(Decision::Act(Step::RestartPod { pod })));
    }
    let snapshot = restore.source.clone();
    Err(Box::new(match &restore.staging {
        Staging::ByHand => Decision::Wait(Wait::AwaitsUpload { cluster: facts.name.0.clone() }),
        Staging::NoBackup if given_up.is_none() => return Ok(None),
        Staging::NoBackup => {
            let problem = "the store had a backup when this restore started, and has none now".to_owned();
            Decision::Wait(Wait::RestoreFailed { snapshot, problem })
        }
        Staging::Failed(problem) => {
            Decision::Wait(Wait::RestoreFailed { snapshot, problem: problem.clone() })
        }
        Staging::Running(member) if *member == report.member => {
            Decision::Wait(Wait::Staging { pod: facts.name.pod(founder), snapshot })
        }
        Staging::Idle | Staging::Running(_) => {
            Decision::Act(Step::Stage { pod: founder, member: report.member })
        }
    }))
}

fn needs_a_snapshot(facts: &Facts) -> bool {
    facts.restore.as_ref().is_some_and(|restore| restore.staging != Staging::NoBackup)
}

fn staged(report: &Report) -> Option<Sha256> {
    report.staged.as_ref().map(|staged| staged.sha256)
}

/// Every pod answers, and all that hold a cluster hold the same one: adopts it instead of minting a new id.
fn adopt(facts: &Facts, cluster: ClusterId) -> Decision {
    if facts.reports().any(|(_, report)| report.formed && report.cluster == Some(cluster)) {
        return write(facts, Founding::Latched(cluster));
    }
    if facts.restore.is_some()
        && let Some((pod, report)) = facts.reports().find(|(_, report)| report.cluster == Some(cluster))
    {
        // Nobody knows what this cluster began with: taken over, it could be an empty one in place of the snapshot's.
        return Decision::Wait(Wait::NotEmpty { pod: facts.name.pod(pod), phase: report.phase });
    }
    // The founder is always the first pod, so the id that the members know for that pod is the founder's.
    let founder = facts.name.pod(PodId::main(0));
    let holders = || facts.reports().filter(|(_, report)| report.cluster == Some(cluster));
    let id =
        holders().flat_map(|(_, report)| &report.peers).find(|peer| peer.name == founder).map(|peer| peer.id);
    let roster = holders().map(|(_, report)| &report.roster).find(|roster| !roster.is_empty());
    let size = roster.and_then(|roster| {
        let arbiters =
            roster.keys().filter(|name| facts.name.pod_id(name).is_some_and(PodId::is_arbiter)).count();
        Some(PerPool::voters(u8::try_from(roster.len() - arbiters).ok()?, u8::try_from(arbiters).ok()?))
    });
    match (id, size) {
        (Some(founder_member), Some(size)) => {
            let permit = Permit { cluster, founder, founder_member, size, staged: None };
            write(facts, Founding::Permitted(permit))
        }
        (None, _) | (_, None) => Decision::Wait(Wait::UnknownFounder { cluster }),
    }
}

fn found(facts: &Facts, permit: &Permit, pod: PodId, founder: &Report) -> Decision {
    let initial: Vec<PodId> = permit.size.pods().collect();
    let silent: Vec<String> = initial
        .iter()
        .filter(|ordinal| facts.report(**ordinal).is_none())
        .map(|ordinal| facts.name.pod(*ordinal))
        .collect();
    if !silent.is_empty() {
        // The founder records the addresses of the other members, which only they can report.
        return Decision::Wait(Wait::PodsSilent { pods: silent });
    }
    let seeds = initial.iter().filter_map(|ordinal| {
        let report = facts.report(*ordinal)?;
        let (id, name, address) = (report.member, facts.name.pod(*ordinal), report.address.clone());
        Some(Peer { id, name, address, progress: None })
    });
    let roster: Roster =
        initial.iter().map(|ordinal| (facts.name.pod(*ordinal), RosterRole::Voter)).collect();
    let restore = facts.restore.as_ref().filter(|_| permit.staged.is_some());
    Decision::Act(Step::Found {
        pod,
        permit: permit.clone(),
        roster,
        seeds: seeds.collect(),
        revision_bump: revision_bump(facts, founder),
        exclude: restore.map_or_else(Exclusions::default, |restore| restore.exclude.clone()),
    })
}

/// The bump that takes a restored cluster to the revision floor, unless the spec names one.
///
/// A cluster that starts empty because the store has no backup goes there too: an earlier cluster of its name may still have watchers.
fn revision_bump(facts: &Facts, founder: &Report) -> i64 {
    let Some(restore) = &facts.restore else { return 0 };
    let to_floor = |revision: i64| facts.revision_floor.saturating_sub(revision).max(0);
    match (&founder.staged, restore.revision_bump) {
        (Some(staged), 0) => to_floor(staged.revision),
        (Some(_), explicit) => explicit,
        (None, 0) => to_floor(1),
        (None, _) => 0,
    }
}

/// Whether the cluster may be latched: a majority of the initial voters has applied the final configuration and persisted its commit.
///
/// Before that, members are still in the joint configuration, or would be in it again after a crash, and cannot elect a leader without the
/// founder. After the latch no other cluster could be founded in its place.
fn has_settled(facts: &Facts, permit: &Permit) -> bool {
    let formed = facts.members_of(permit.cluster).any(|(_, report)| report.formed);
    let (reported, needed) = settled_voters(facts, permit);
    formed || reported >= needed
}

fn settled_voters(facts: &Facts, permit: &Permit) -> (usize, usize) {
    let size = usize::from(permit.size.voter_count());
    let is_final = |report: &Report| {
        let configuration = &report.configuration;
        !configuration.is_joint()
            && configuration.voters.len() == size
            && configuration.voters.contains(&report.member)
            && report.durable_configuration_index >= report.configuration_index
    };
    let settled = || facts.members_of(permit.cluster).filter(|(_, report)| is_final(report));
    let newest = settled().map(|(_, report)| report).max_by_key(|report| report.configuration_index);
    // Reports of two different final configurations (a replacement in between) are not a majority of either.
    let voters = newest.map(|report| &report.configuration.voters);
    let reported = settled().filter(|(_, report)| Some(&report.configuration.voters) == voters).count();
    (reported, quorum(size))
}

fn write(facts: &Facts, next: Founding) -> Decision {
    Decision::Act(Step::WriteFounding { expected: facts.founding.clone(), next })
}
