//! Decides how to move the leader Service's label while several operator replicas write it.
//!
//! Kubernetes has no transaction over several pods, and a replica may be slow, frozen or behind. So each patch names the resource version
//! that was listed, and a move first stamps every other pod and labels the leader last. A competing patch then either lands before the
//! stamp, which removes its label, or conflicts. The stamp records the answer, so a replica that lists the pods later can tell that its own
//! is older.

use crate::ids::PodId;

/// A hash of the cluster ID and of the key or election that names the leader. Only versions of one source can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceId(pub u64);

/// The leader that a quorum has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Answer {
    /// What the members were asked.
    pub source: SourceId,
    /// `WatchLeaderResponse.version`.
    pub version: u64,
    /// `None` if no pod is to get traffic.
    pub leader: Option<PodId>,
}

/// The value of the role label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// The Service selects the pod.
    Leader,
    /// It does not.
    Follower,
}

/// A pod as it was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ListedPod {
    /// `None` for the arbiter, and for somebody else's pod with the cluster's label.
    pub id: Option<PodId>,
    /// Its role label.
    pub role: Option<Role>,
    /// Whether the Service selects it.
    pub is_selected: bool,
    /// The answer that was last recorded on it.
    pub stamp: Option<Answer>,
}

/// A change of one pod. It must fail if the pod has changed since it was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Patch {
    /// The pod's position in the list.
    pub position: usize,
    /// `None` removes the labels.
    pub role: Option<Role>,
    /// Writing it must change the pod's resource version, even if the pod has the same stamp already.
    pub stamp: Option<Answer>,
}

/// What a replica does after it has listed the pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The labels are right.
    None,
    /// Another replica has recorded a newer answer. This one waits for it.
    Wait,
    /// Labels must change.
    Write {
        /// These can be sent in parallel.
        first: Vec<Patch>,
        /// Sent once all of `first` have succeeded, and a second list has shown no new pod.
        leader: Option<Patch>,
    },
}

/// Compares the pods' labels with the answer.
#[must_use]
pub fn decide(pods: &[ListedPod], answer: Answer) -> Action {
    let role = |pod: &ListedPod| {
        pod.id.map(|id| if answer.leader == Some(id) { Role::Leader } else { Role::Follower })
    };
    let moves = pods.iter().any(|pod| pod.is_selected != (role(pod) == Some(Role::Leader)));
    let is_due = |pod: &ListedPod| match pod.id {
        Some(_) => moves || pod.role != role(pod),
        None => pod.is_selected,
    };
    if !pods.iter().any(is_due) {
        return Action::None;
    }
    let stamps = pods.iter().filter_map(|pod| pod.stamp).filter(|stamp| stamp.source == answer.source);
    let answer = match stamps.max_by_key(|stamp| stamp.version) {
        Some(newest) if newest.version > answer.version && newest.leader != answer.leader => {
            return Action::Wait;
        }
        // Two replicas can read the same leader at different log indexes. If one dies during the move, the other must finish it.
        Some(newest) if newest.version > answer.version => newest,
        Some(_) | None => answer,
    };
    let due = pods.iter().enumerate().filter(|(_, pod)| is_due(pod));
    let patches = due.map(|(position, pod)| Patch {
        position,
        role: role(pod),
        stamp: (moves && pod.id.is_some()).then_some(answer),
    });
    let (mut leader, first): (Vec<_>, _) =
        patches.partition(|patch| moves && patch.role == Some(Role::Leader));
    Action::Write { first, leader: leader.pop() }
}

/// Makes a move keep an endpoint throughout, for pods that pass their clients on to the leader.
///
/// While the leader is not selected, those that are keep their label. The next list shows both, and an ordinary move follows.
#[must_use]
pub fn overlap(pods: &[ListedPod], mut action: Action) -> Action {
    let is_selected = |patch: &Patch| pods.get(patch.position).is_some_and(|pod| pod.is_selected);
    if let Action::Write { first, leader: Some(leader) } = &mut action
        && !is_selected(leader)
    {
        for patch in first.iter_mut().filter(|patch| patch.role.is_some() && is_selected(patch)) {
            patch.role = Some(Role::Leader);
        }
    }
    action
}

/// Whether the stamps show that the Service still follows `source`.
///
/// If they do not, the Service may have been edited or removed, or the cluster recovered, and a replica reads the RaftCluster before it writes.
#[must_use]
pub fn is_source_confirmed(pods: &[ListedPod], source: SourceId) -> bool {
    let mut stamps = pods.iter().filter_map(|pod| pod.stamp).peekable();
    stamps.peek().is_some() && stamps.all(|stamp| stamp.source == source)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: SourceId = SourceId(1);

    fn answer(version: u64, leader: Option<u8>) -> Answer {
        Answer { source: SOURCE, version, leader: leader.map(PodId::main) }
    }

    /// One letter for each pod: `L` leader, `f` follower, `-` unlabeled, `X` a foreign pod in the Service, `x` one outside it.
    fn pods(letters: &str, stamp: Option<Answer>) -> Vec<ListedPod> {
        let pod = |(letter, ordinal): (char, u8)| ListedPod {
            id: (!matches!(letter, 'X' | 'x')).then_some(PodId::main(ordinal)),
            role: match letter {
                'L' | 'X' => Some(Role::Leader),
                'f' => Some(Role::Follower),
                _ => None,
            },
            is_selected: matches!(letter, 'L' | 'X'),
            stamp: stamp.filter(|_| ordinal == 0),
        };
        letters.chars().zip(0..).map(pod).collect()
    }

    /// Each patch as its position, its role and the stamp's version.
    fn describe(action: Action) -> String {
        let patch = |patch: &Patch| {
            let role = patch.role.map_or('-', |role| if role == Role::Leader { 'L' } else { 'f' });
            let stamp = patch.stamp.map(|stamp| format!("@{}", stamp.version));
            format!("{}{role}{}", patch.position, stamp.unwrap_or_default())
        };
        match action {
            Action::None => "none".to_owned(),
            Action::Wait => "wait".to_owned(),
            Action::Write { first, leader } => {
                let last = leader.map(|leader| format!(", then {}", patch(&leader)));
                Vec::from_iter(first.iter().map(patch)).join(" ") + &last.unwrap_or_default()
            }
        }
    }

    #[test]
    fn a_move_stamps_every_other_pod_and_labels_the_leader_last() {
        for (letters, leader, expected) in [
            ("Lff", Some(0), "none"),
            ("fff", None, "none"),
            ("Lff", Some(2), "0f@5 1f@5, then 2L@5"),
            ("fff", Some(1), "0f@5 2f@5, then 1L@5"),
            ("-ff", Some(0), "1f@5 2f@5, then 0L@5"),
            ("LLf", Some(0), "1f@5 2f@5, then 0L@5"),
            ("Lff", None, "0f@5 1f@5 2f@5"),
            ("Lff", Some(7), "0f@5 1f@5 2f@5"),
            ("Lf-", Some(0), "2f"),
            ("LXx", Some(0), "1-, then 0L@5"),
            ("Lfx", Some(2), "0f@5 1f@5"),
        ] {
            assert_eq!(describe(decide(&pods(letters, None), answer(5, leader))), expected, "{letters}");
        }
    }

    #[test]
    fn a_move_that_overlaps_labels_the_leader_before_it_removes_the_former_ones_label() {
        for (letters, leader, expected) in [
            ("Lff", Some(2), "0L@5 1f@5, then 2L@5"),
            ("LfL", Some(2), "0f@5 1f@5, then 2L@5"),
            ("ffL", Some(2), "none"),
            ("Xff", Some(2), "0- 1f@5, then 2L@5"),
            ("Lff", None, "0f@5 1f@5 2f@5"),
        ] {
            let pods = pods(letters, None);
            assert_eq!(describe(overlap(&pods, decide(&pods, answer(5, leader)))), expected, "{letters}");
        }
    }

    #[test]
    fn only_a_newer_stamp_of_the_same_source_with_another_leader_stops_a_move() {
        let foreign = Answer { source: SourceId(2), ..answer(9, Some(0)) };
        for (letters, stamp, expected) in [
            ("Lf", answer(4, Some(0)), "0f@5, then 1L@5"),
            ("Lf", answer(5, Some(0)), "0f@5, then 1L@5"),
            ("Lf", answer(6, Some(0)), "wait"),
            ("ff", answer(6, None), "wait"),
            ("ff", answer(6, Some(1)), "0f@6, then 1L@6"),
            ("fL", answer(6, Some(0)), "none"),
            ("Lf", foreign, "0f@5, then 1L@5"),
        ] {
            let action = decide(&pods(letters, Some(stamp)), answer(5, Some(1)));
            assert_eq!(describe(action), expected, "{letters}, {stamp:?}");
        }
    }

    #[test]
    fn a_source_is_confirmed_only_if_there_are_stamps_and_all_are_its_own() {
        let own = pods("Lf", Some(answer(1, Some(0))));
        let foreign = pods("f", Some(Answer { source: SourceId(2), ..answer(1, None) }));
        assert!(is_source_confirmed(&own, SOURCE));
        assert!(!is_source_confirmed(&pods("Lf", None), SOURCE));
        assert!(!is_source_confirmed(&[own, foreign].concat(), SOURCE));
    }
}
