//! A cluster's pods come in pools, each of which is one StatefulSet.

use std::fmt;
use std::ops::{Index, IndexMut};

/// The role that the roster gives to a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RosterRole {
    /// To become a voter.
    Voter,
    /// To stay a learner.
    Learner,
}

/// One StatefulSet of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pool {
    /// The voters of `spec.replicas`.
    Main,
    /// The voter of `spec.arbiter`, which runs only the sidecar.
    Arbiter,
    /// The members of `spec.learners`.
    Learners,
}

impl Pool {
    /// All pools, in the order of their pods.
    pub const ALL: [Self; 3] = [Self::Main, Self::Arbiter, Self::Learners];

    /// The pools whose members have this role.
    pub fn with_role(role: RosterRole) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |pool| pool.role() == role)
    }

    /// The pools whose members vote.
    pub fn voting() -> impl Iterator<Item = Self> {
        Self::with_role(RosterRole::Voter)
    }

    /// The role of its members.
    #[must_use]
    pub const fn role(self) -> RosterRole {
        match self {
            Self::Main | Self::Arbiter => RosterRole::Voter,
            Self::Learners => RosterRole::Learner,
        }
    }

    /// What the name of its StatefulSet has after the cluster's name and a hyphen.
    #[must_use]
    pub const fn suffix(self) -> Option<&'static str> {
        match self {
            Self::Main => None,
            Self::Arbiter => Some("arbiter"),
            Self::Learners => Some("learners"),
        }
    }

    /// One of its pods.
    #[must_use]
    pub const fn pod(self, ordinal: u8) -> PodId {
        PodId { pool: self, ordinal }
    }

    /// Its first `count` pods.
    pub fn pods(self, count: u8) -> impl Iterator<Item = PodId> {
        (0..count).map(move |ordinal| self.pod(ordinal))
    }
}

/// A pod of a cluster. It does not identify a member, because the pod's volume may be replaced. It displays as its ordinal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PodId {
    /// Its StatefulSet.
    pub pool: Pool,
    /// The number at the end of its name.
    pub ordinal: u8,
}

impl PodId {
    /// A pod of `spec.replicas`.
    #[must_use]
    pub const fn main(ordinal: u8) -> Self {
        Pool::Main.pod(ordinal)
    }

    /// Whether its member is meant to vote.
    #[must_use]
    pub fn votes(self) -> bool {
        self.pool.role() == RosterRole::Voter
    }

    /// Whether it runs without the containers of `spec.template`.
    #[must_use]
    pub fn is_arbiter(self) -> bool {
        self.pool == Pool::Arbiter
    }
}

impl fmt::Display for PodId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ordinal.fmt(out)
    }
}

impl fmt::Debug for PodId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}({})", self.pool, self.ordinal)
    }
}

/// One value for each pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PerPool<T> {
    main: T,
    arbiter: T,
    learners: T,
}

impl<T> PerPool<T> {
    /// Calls `value` for each pool.
    pub fn from_fn(mut value: impl FnMut(Pool) -> T) -> Self {
        Self { main: value(Pool::Main), arbiter: value(Pool::Arbiter), learners: value(Pool::Learners) }
    }
}

impl PerPool<u8> {
    /// Numbers of pods, with no learners.
    #[must_use]
    pub const fn voters(main: u8, arbiter: u8) -> Self {
        Self { main, arbiter, learners: 0 }
    }

    /// The pods of StatefulSets with these sizes.
    pub fn pods(self) -> impl Iterator<Item = PodId> {
        Pool::ALL.into_iter().flat_map(move |pool| pool.pods(self[pool]))
    }

    /// How many of them vote.
    #[must_use]
    pub const fn voter_count(self) -> u8 {
        self.main.saturating_add(self.arbiter)
    }
}

impl<T> Index<Pool> for PerPool<T> {
    type Output = T;

    fn index(&self, pool: Pool) -> &T {
        match pool {
            Pool::Main => &self.main,
            Pool::Arbiter => &self.arbiter,
            Pool::Learners => &self.learners,
        }
    }
}

impl<T> IndexMut<Pool> for PerPool<T> {
    fn index_mut(&mut self, pool: Pool) -> &mut T {
        match pool {
            Pool::Main => &mut self.main,
            Pool::Arbiter => &mut self.arbiter,
            Pool::Learners => &mut self.learners,
        }
    }
}

/// The facts about one StatefulSet. The default fits a pool that is neither wanted nor left over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolFacts {
    /// How many pods the RaftCluster's spec asks for.
    pub replicas: u8,
    /// How many pods the StatefulSet asks for at present; ordinals below it should exist.
    pub pods_wanted: u8,
    /// How many pods ran before a hibernation; 0 without one.
    pub hibernated_pods: u8,
    /// The pods were created from more than one template.
    pub mixed_templates: bool,
    /// The StatefulSet controller has not observed the current template, so no pod counts as outdated yet.
    pub template_pending: bool,
    /// The pod template has containers beside the sidecar.
    pub has_application: bool,
}
