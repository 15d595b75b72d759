//! The steps of a soak, and their generator. The steps depend on the seed alone, never on the cluster or on timing.

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// A pod, by its role at the start of the round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    Synchronous,
    /// With two databases, the arbiter.
    Asynchronous,
    RaftLeader,
}

/// An edit or a fault. One with `seconds` is undone after that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Scale {
        replicas: u8,
    },
    Learners {
        count: u8,
    },
    /// Switches between two names of the sidecar's image.
    Image,
    BadImage {
        seconds: u64,
    },
    Template,
    /// Turns TLS on or off.
    Tls,
    /// Switches between two StorageClasses.
    StorageClass,
    Hibernate {
        seconds: u64,
    },
    Backup,
    /// Recovers from the newest backup.
    Rollback,
    /// Recovers to the time before this round, or before an earlier one.
    RollbackToTime {
        rounds: usize,
    },
    /// Deletes the namespace, and restores `latest` into a new one.
    LoseNamespace,
    /// Deletes the RaftCluster and applies its spec again.
    Recreate,
    KillPod {
        role: Role,
    },
    KillSidecar {
        role: Role,
    },
    FreezeSidecar {
        role: Role,
        seconds: u64,
    },
    CutNode {
        role: Role,
        seconds: u64,
    },
    KillOperator,
    /// Scales the operator to 0.
    StopOperator {
        seconds: u64,
    },
    /// Deletes an asynchronous standby while a ResourceQuota refuses new pods.
    RefusePods,
    /// Freezes the WAL receiver of an asynchronous standby.
    LagStandby {
        seconds: u64,
    },
}

/// How an action may be combined with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    /// With anything.
    Free,
    /// One a round: it needs a running cluster, which another of this class would stop.
    WholeCluster,
    /// One a round: Patroni with one synchronous standby survives the loss of one pod.
    Fault,
    /// With nothing: during a scale-down, the manifest may lack the pods with the newest rows, and a deleted pod may not be wanted again.
    Alone,
}

/// An action, and when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// Since the start of the round.
    pub(crate) after_seconds: u64,
    pub(crate) action: Action,
}

/// Steps that overlap. The cluster is healthy before a round, and must be healthy again after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Round(pub(crate) Vec<Step>);

/// The endless rounds of a seed. Actions are dealt from a shuffled deck, so even a short run has every kind.
#[derive(Debug)]
pub(crate) struct Generator {
    random: StdRng,
    deck: Vec<Action>,
    learners: u8,
    /// An odd seed runs mostly on two databases and an arbiter.
    has_arbiter: bool,
}

impl Action {
    fn class(self) -> Class {
        match self {
            Self::Scale { .. }
            | Self::Learners { .. }
            | Self::Image
            | Self::BadImage { .. }
            | Self::Template
            | Self::Tls
            | Self::StorageClass => Class::Free,
            Self::Hibernate { .. }
            | Self::Backup
            | Self::Rollback
            | Self::RollbackToTime { .. }
            | Self::Recreate => Class::WholeCluster,
            Self::LoseNamespace | Self::RefusePods => Class::Alone,
            Self::KillPod { .. }
            | Self::KillSidecar { .. }
            | Self::FreezeSidecar { .. }
            | Self::CutNode { .. }
            | Self::KillOperator
            | Self::StopOperator { .. }
            | Self::LagStandby { .. } => Class::Fault,
        }
    }
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            deck: Vec::new(),
            learners: 0,
            has_arbiter: seed % 2 == 1,
        }
    }

    fn shuffle(&mut self) {
        self.learners = (self.learners + self.random.random_range(1..=2)) % 3;
        self.deck = vec![
            Action::Scale { replicas: 3 },
            Action::Scale { replicas: 3 },
            Action::Learners { count: self.learners },
            Action::Image,
            Action::BadImage { seconds: self.seconds() },
            Action::Template,
            Action::Tls,
            Action::StorageClass,
            Action::Hibernate { seconds: self.seconds() / 2 },
            Action::Backup,
            Action::Rollback,
            Action::RollbackToTime { rounds: self.random.random_range(0..4) },
            Action::LoseNamespace,
            Action::Recreate,
            Action::KillPod { role: self.role() },
            Action::KillSidecar { role: self.role() },
            Action::FreezeSidecar { role: self.role(), seconds: self.seconds() },
            Action::CutNode { role: self.role(), seconds: self.seconds() },
            Action::KillOperator,
            Action::StopOperator { seconds: self.seconds() / 2 },
            Action::RefusePods,
            Action::LagStandby { seconds: self.seconds() },
        ];
        self.deck.shuffle(&mut self.random);
        // A short run sees one deck, so each deck scales up and then down.
        if let Some(first) = self.deck.iter_mut().find(|action| matches!(action, Action::Scale { .. })) {
            *first = Action::Scale { replicas: 5 };
        }
        if self.has_arbiter {
            self.scale_with_arbiter();
        }
    }

    /// Begins the deck with two replicas, and returns to two soon after another size.
    fn scale_with_arbiter(&mut self) {
        self.deck.retain(|action| !matches!(action, Action::Scale { .. }));
        let (place, other) = (self.random.random_range(6..16), self.random.random_range(3..=4));
        for (place, replicas) in [(0, 2), (place, other), (place + 5, 2)] {
            self.deck.insert(place, Action::Scale { replicas });
        }
    }

    /// From less than Patroni's `retry_timeout` to more than the pause that a failover may take.
    fn seconds(&mut self) -> u64 {
        self.random.random_range(4..=70)
    }

    fn role(&mut self) -> Role {
        match self.random.random_range(0..6) {
            0 => Role::Synchronous,
            1 => Role::Asynchronous,
            2 => Role::RaftLeader,
            _ => Role::Primary,
        }
    }
}

impl Iterator for Generator {
    type Item = Round;

    fn next(&mut self) -> Option<Round> {
        if self.deck.is_empty() {
            self.shuffle();
        }
        let (mut steps, mut after_seconds) = (Vec::<Step>::new(), 0);
        for _ in 0..self.random.random_range(1..=4) {
            let is_taken = |class| {
                let mut others = steps.iter().map(|step| step.action.class());
                others.any(|other| {
                    [class, other].contains(&Class::Alone) || (class == other && class != Class::Free)
                })
            };
            let Some(index) = self.deck.iter().position(|action| !is_taken(action.class())) else { break };
            steps.push(Step { after_seconds, action: self.deck.remove(index) });
            after_seconds += self.random.random_range(1..=15);
        }
        Some(Round(steps))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::mem::discriminant;

    use super::*;

    fn rounds(seed: u64) -> Vec<Round> {
        Generator::new(seed).take(40).collect()
    }

    #[test]
    fn a_seed_always_gives_the_same_rounds() {
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
    }

    #[test]
    fn every_kind_of_step_occurs_in_the_first_deck() {
        let kinds = "scale learners image bad-image template tls storage-class hibernate backup rollback recreate \
                     rollback-to-time lose-namespace kill-pod kill-sidecar freeze-sidecar cut-node kill-operator stop-operator refuse-pods lag-standby";
        let expected: HashSet<_> = kinds.split(' ').map(str::to_owned).collect();
        for seed in 0..50 {
            let steps = rounds(seed).into_iter().flat_map(|round| round.0).take(23);
            let found = steps.map(|step| step.to_string().split(':').nth(1).unwrap().to_owned());
            assert_eq!(found.collect::<HashSet<_>>(), expected, "seed {seed}");
        }
    }

    #[test]
    fn every_edit_lands_in_the_middle_of_every_other() {
        let mut pairs = HashSet::new();
        for Round(steps) in (0..200).flat_map(rounds) {
            let free: Vec<_> = steps.iter().filter(|step| step.action.class() == Class::Free).collect();
            pairs.extend(free.windows(2).map(|pair| [0, 1].map(|index| discriminant(&pair[index].action))));
        }
        assert_eq!(pairs.iter().filter(|[one, next]| one != next).count(), 7 * 6);
    }

    #[test]
    fn a_round_has_at_most_one_fault_and_one_operation_on_the_whole_cluster() {
        for Round(steps) in (0..50).flat_map(rounds) {
            let count = |class| steps.iter().filter(|step| step.action.class() == class).count();
            assert!(count(Class::Alone) == 0 || steps.len() == 1, "{steps:?}");
            assert!(
                !steps.is_empty() && count(Class::Fault) <= 1 && count(Class::WholeCluster) <= 1,
                "{steps:?}"
            );
        }
    }
}
