//! Queries over the facts. One that takes no role is about the voters, unless its name says `all`.

use std::collections::BTreeSet;

use super::{Facts, FaultKind, Integrity, MemberPhase, Pod, RaftRole, Report, RosterRole};
use crate::ids::{ClusterId, PerPool, PodId, Pool};

impl Facts {
    /// The sizes that the spec asks for.
    #[must_use]
    pub fn wanted_voters(&self) -> PerPool<u8> {
        PerPool::voters(self.pools[Pool::Main].replicas, self.pools[Pool::Arbiter].replicas)
    }

    /// The pods with this role that the spec asks for.
    pub fn wanted(&self, role: RosterRole) -> impl Iterator<Item = PodId> {
        Pool::with_role(role).flat_map(|pool| pool.pods(self.pools[pool].replicas))
    }

    /// Whether the spec asks for this pod.
    #[must_use]
    pub fn is_wanted(&self, pod: PodId) -> bool {
        pod.ordinal < self.pools[pod.pool].replicas
    }

    /// Whether its StatefulSet asks for this pod.
    #[must_use]
    pub fn is_in_set(&self, pod: PodId) -> bool {
        pod.ordinal < self.pools[pod.pool].pods_wanted
    }

    /// Whether the cluster is new, or a hibernation or a recovery has stopped it. The main pool stops and starts first.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.pools[Pool::Main].pods_wanted == 0
    }

    /// Whether a pool is wanted, or has pods or volumes left.
    #[must_use]
    pub fn has_pool(&self, pool: Pool) -> bool {
        let mut left =
            self.pods.keys().chain(self.volume_clusters.keys()).chain(&self.rollout.scaled_down_claims);
        self.pools[pool].replicas > 0 || self.pools[pool].pods_wanted > 0 || left.any(|pod| pod.pool == pool)
    }

    /// The pods of one pool.
    pub fn pods_in(&self, pool: Pool) -> impl Iterator<Item = (PodId, &Pod)> {
        self.pods.range(pool.pod(0)..=pool.pod(u8::MAX)).map(|(pod, fact)| (*pod, fact))
    }

    /// The pods with this role.
    pub fn pods_of(&self, role: RosterRole) -> impl Iterator<Item = (PodId, &Pod)> {
        Pool::with_role(role).flat_map(|pool| self.pods_in(pool))
    }

    /// The voters' pods.
    pub fn voter_pods(&self) -> impl Iterator<Item = (PodId, &Pod)> {
        self.pods_of(RosterRole::Voter)
    }

    /// The pods of voters and learners that are created from `spec.template`.
    pub fn all_application_pods(&self) -> impl Iterator<Item = (PodId, &Pod)> {
        self.pods.iter().map(|(pod, fact)| (*pod, fact)).filter(|(pod, _)| !pod.is_arbiter())
    }

    /// The names of these pods.
    pub fn names(&self, pods: impl IntoIterator<Item = PodId>) -> Vec<String> {
        pods.into_iter().map(|pod| self.name.pod(pod)).collect()
    }

    /// The cluster IDs on the voters' volumes.
    pub fn marked_volumes(&self) -> impl Iterator<Item = (PodId, ClusterId)> {
        self.volume_clusters.iter().map(|(pod, cluster)| (*pod, *cluster)).filter(|(pod, _)| pod.votes())
    }

    /// The names of the voters' pods whose volumes are being deleted.
    #[must_use]
    pub fn terminating_volumes(&self) -> Vec<String> {
        self.names(self.terminating.iter().copied().filter(|pod| pod.votes()))
    }

    /// The pods that vote in this member's configuration.
    pub fn voters_in<'a>(&'a self, report: &'a Report) -> impl Iterator<Item = PodId> {
        let voters = report.peers.iter().filter(|peer| report.configuration.voters.contains(&peer.id));
        voters.filter_map(|peer| self.name.pod_id(&peer.name))
    }

    /// Whether it is too early to tell which pods are outdated, because the StatefulSet controller has not observed a template.
    #[must_use]
    pub fn is_template_pending(&self) -> bool {
        let is_relevant = |pool: Pool| pool == Pool::Main || self.pods_in(pool).next().is_some();
        Pool::ALL.into_iter().any(|pool| self.pools[pool].template_pending && is_relevant(pool))
    }

    /// The pods of voters and learners.
    pub fn all_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.values()
    }

    /// The reports of voters and learners, with their pods' names.
    pub fn all_reports(&self) -> impl Iterator<Item = (String, &Report)> {
        self.pods.iter().filter_map(|(pod, fact)| Some((self.name.pod(*pod), fact.report()?)))
    }

    /// The report of one pod, if it answered.
    #[must_use]
    pub fn report(&self, pod: PodId) -> Option<&Report> {
        self.pods.get(&pod)?.report()
    }

    /// The reports of the pods with this role.
    pub fn reports_of(&self, role: RosterRole) -> impl Iterator<Item = (PodId, &Report)> {
        self.pods_of(role).filter_map(|(pod, fact)| Some((pod, fact.report()?)))
    }

    /// The voters' reports.
    pub fn reports(&self) -> impl Iterator<Item = (PodId, &Report)> {
        self.reports_of(RosterRole::Voter)
    }

    /// The reports of raft members of one cluster.
    pub fn members_of(&self, cluster: ClusterId) -> impl Iterator<Item = (PodId, &Report)> {
        self.reports()
            .filter(move |(_, report)| report.phase == MemberPhase::Member && report.cluster == Some(cluster))
    }

    /// The members that halted on a fault.
    pub fn halted(&self, role: RosterRole) -> impl Iterator<Item = (PodId, &Report)> {
        self.reports_of(role).filter(|(_, report)| report.phase == MemberPhase::Faulted)
    }

    /// The member whose committed entries an elected leader contradicts, if there is one: then no quorum is proven to have everything.
    #[must_use]
    pub fn diverged(&self, role: RosterRole) -> Option<(PodId, &Report)> {
        self.halted(role).find(|(_, report)| report.fault_kind == FaultKind::Diverged)
    }

    /// The pods whose members have unrepaired damage. Any other volume may have the only intact copy of a value.
    pub fn unrepaired(&self) -> impl Iterator<Item = PodId> {
        self.reports()
            .filter(|(_, report)| report.integrity.is_some_and(Integrity::needs_repair))
            .map(|(pod, _)| pod)
    }

    /// Pods that are wanted or exist, and did not answer, by ordinal.
    #[must_use]
    pub fn silent(&self) -> Vec<String> {
        let sizes = PerPool::from_fn(|pool| self.pools[pool].pods_wanted.max(self.pools[pool].replicas));
        let pods: BTreeSet<PodId> = sizes.pods().chain(self.pods.keys().copied()).collect();
        self.names(pods.into_iter().filter(|pod| pod.votes() && self.report(*pod).is_none()))
    }

    /// The leader of a cluster: the member that claims to lead in the highest term that any member reports.
    ///
    /// A leader of an older term is cut off and does not know it yet; its configuration and its roster may be long out of date.
    #[must_use]
    pub fn leader_of(&self, cluster: ClusterId) -> Option<(PodId, &Report)> {
        let newest = self.members_of(cluster).map(|(_, report)| report.term).max()?;
        self.members_of(cluster).find(|(_, report)| report.role == RaftRole::Leader && report.term == newest)
    }
}
