//! Facts for tests: a cluster named `orders` in some usual states, to be changed by each test.
#![allow(clippy::unwrap_used, clippy::panic, missing_docs, reason = "a fixture of tests")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::facts::{
    Answer, Application, Configuration, Facts, FaultKind, MemberPhase, Peer, Pod, PoolFacts, Progress,
    RaftRole, Repair, Report, Roster, RosterRole, StateMachine, Volumes,
};
use crate::founding::{Founding, Permit};
use crate::ids::{ClusterId, ClusterName, ConfigurationIndex, Index, MemberId, PerPool, PodId, Pool, Term};
use crate::recovery::Recovery;
use crate::rollout::{Leader, Rollout};

pub fn cluster(id: u64) -> ClusterId {
    ClusterId::from_wire(id).unwrap()
}

/// The member that is on pod `ordinal`'s first disk.
pub fn member(ordinal: u8) -> MemberId {
    MemberId::from_wire(100 + u64::from(ordinal)).unwrap()
}

pub const A: u64 = 0xa;
pub const B: u64 = 0xb;

pub fn permit(size: u8) -> Permit {
    Permit {
        cluster: cluster(A),
        founder: "orders-0".to_owned(),
        founder_member: member(0),
        size: PerPool::voters(size, 0),
        staged: None,
    }
}

pub fn roster(size: u8) -> Roster {
    (0..size).map(|ordinal| (format!("orders-{ordinal}"), RosterRole::Voter)).collect()
}

pub fn empty(ordinal: u8) -> Report {
    Report {
        phase: MemberPhase::Empty,
        cluster: None,
        member: member(ordinal),
        address: format!("orders-{ordinal}.peers:2380"),
        version: "0.5.0".to_owned(),
        role: RaftRole::None,
        term: Term(0),
        leader: None,
        commit: Index(0),
        applied: Index(0),
        formed: false,
        configuration_index: ConfigurationIndex(0),
        durable_configuration_index: ConfigurationIndex(0),
        configuration: Configuration::default(),
        peers: Vec::new(),
        roster: Roster::new(),
        abandoned: BTreeSet::new(),
        tls_problem: String::new(),
        draining: false,
        level: 1,
        writes_refused: String::new(),
        disk_full: false,
        integrity: None,
        application: None,
        divergence: None,
        application_failure: String::new(),
        space: (0, 0),
        keyspace_memory_bytes: 0,
        waiting_for: String::new(),
        fault: String::new(),
        fault_kind: FaultKind::Unknown,
        staged: None,
        archive: None,
        migration_problem: String::new(),
        excluded_keys: None,
        previous: None,
    }
}

/// What a leader says of a member that has everything.
pub fn in_step() -> Progress {
    Progress { matched: Index(10_000), lag: 0, last_contact: Some(Duration::ZERO), active: true }
}

/// A member of A in a configuration of the first `size` pods, formed; pod 1 leads, or pod 0 where it is alone.
pub fn serving(ordinal: u8, size: u8) -> Report {
    let leads = ordinal == u8::from(size > 1);
    let peers = (0..size).map(|peer| Peer {
        id: member(peer),
        name: format!("orders-{peer}"),
        address: format!("orders-{peer}.peers:2380"),
        progress: leads.then(in_step),
    });
    Report {
        phase: MemberPhase::Member,
        cluster: Some(cluster(A)),
        role: if leads { RaftRole::Leader } else { RaftRole::Follower },
        term: Term(4),
        commit: Index(10_000),
        applied: Index(10_000),
        formed: true,
        configuration_index: ConfigurationIndex(20),
        durable_configuration_index: ConfigurationIndex(20),
        configuration: Configuration { voters: (0..size).map(member).collect(), ..Configuration::default() },
        peers: peers.collect(),
        roster: roster(size),
        ..empty(ordinal)
    }
}

pub fn pod(report: Report) -> Pod {
    Pod {
        answer: Answer::Report(Box::new(report)),
        outdated: false,
        unhealthy_for: Duration::ZERO,
        stuck_for: Duration::ZERO,
        serves: true,
        containers_ready: true,
        lost_node: None,
    }
}

pub fn facts(size: u8, founding: Founding, report: impl Fn(u8) -> Report) -> Facts {
    Facts {
        name: ClusterName("orders".to_owned()),
        pools: PerPool::from_fn(|pool| sized(if pool == Pool::Main { size } else { 0 })),
        paused: false,
        hibernated: false,
        restore: None,
        repair: Repair::After(Duration::from_secs(300)),
        restart_outdated: true,
        may_roll: true,
        rollout: Rollout::default(),
        founding,
        recovery: Recovery::default(),
        pods: (0..size).map(|ordinal| (PodId::main(ordinal), pod(report(ordinal)))).collect(),
        volume_clusters: BTreeMap::new(),
        kept: BTreeSet::new(),
        terminating: BTreeSet::new(),
        fresh_cluster: cluster(0xf),
        revision_floor: 0,
        volumes: Volumes::default(),
    }
}

/// A healthy cluster of `size` that the spec wants to have `size` voters.
pub fn healthy(size: u8) -> Facts {
    facts(size, Founding::Latched(cluster(A)), |ordinal| serving(ordinal, size))
}

/// The member that is on the first disk of a learner's pod.
pub fn learner(ordinal: u8) -> MemberId {
    member(100 + ordinal)
}

/// Adds `count` healthy learners to a healthy cluster.
pub fn with_learners(facts: Facts, count: u8) -> Facts {
    with_pool(facts, Pool::Learners, count)
}

pub const ARBITER: PodId = Pool::Arbiter.pod(0);

/// Adds a healthy arbiter to a healthy cluster.
pub fn with_arbiter(facts: Facts) -> Facts {
    with_pool(facts, Pool::Arbiter, 1)
}

fn with_pool(mut facts: Facts, pool: Pool, count: u8) -> Facts {
    for added in pool.pods(count) {
        let (id, role) = if added.votes() {
            (member(50), RaftRole::Follower)
        } else {
            (learner(added.ordinal), RaftRole::Learner)
        };
        let name = facts.name.pod(added);
        edit_all(&mut facts, |report| {
            let progress = (report.role == RaftRole::Leader).then(in_step);
            let Configuration { voters, learners, .. } = &mut report.configuration;
            if added.votes() { voters } else { learners }.insert(id);
            report.roster.insert(name.clone(), pool.role());
            report.peers.push(Peer {
                id,
                address: format!("{name}.peers:2380"),
                name: name.clone(),
                progress,
            });
        });
        let report = Report { member: id, role, ..facts.report(PodId::main(0)).unwrap().clone() };
        facts.pods.insert(added, pod(report));
    }
    facts.pools[pool] = sized(count);
    facts
}

fn sized(replicas: u8) -> PoolFacts {
    PoolFacts { replicas, pods_wanted: replicas, ..PoolFacts::default() }
}

/// Sets `spec.replicas`.
pub fn with_replicas(mut facts: Facts, replicas: u8) -> Facts {
    facts.pools[Pool::Main].replicas = replicas;
    facts
}

/// Sets the size of the main StatefulSet.
pub fn with_pods_wanted(mut facts: Facts, pods: u8) -> Facts {
    facts.pools[Pool::Main].pods_wanted = pods;
    facts
}

/// In tests, a number is a pod of `spec.replicas`.
impl From<u8> for PodId {
    fn from(ordinal: u8) -> Self {
        Self::main(ordinal)
    }
}

pub fn edit(facts: &mut Facts, pod: impl Into<PodId>, change: impl FnOnce(&mut Report)) {
    let pod = pod.into();
    match &mut facts.pods.get_mut(&pod).unwrap().answer {
        Answer::Report(report) => change(report),
        Answer::Silent(_) => panic!("{pod:?} is silent"),
    }
}

pub fn edit_all(facts: &mut Facts, change: impl Fn(&mut Report)) {
    for pod in facts.pods.values_mut() {
        if let Answer::Report(report) = &mut pod.answer {
            change(report);
        }
    }
}

/// Changes what the leader, pod 1, says of a pod's member.
pub fn seen_by_the_leader(facts: &mut Facts, ordinal: u8, change: impl FnOnce(&mut Progress)) {
    edit(facts, 1, |leader| {
        let peer = leader.peers.iter_mut().find(|peer| peer.id == member(ordinal)).unwrap();
        change(peer.progress.as_mut().unwrap());
    });
}

pub fn silence(facts: &mut Facts, pod: impl Into<PodId>) {
    let pod = facts.pods.get_mut(&pod.into()).unwrap();
    (pod.answer, pod.serves) = (Answer::Silent("timed out".to_owned()), false);
}

/// Makes the application ready in these pods and in no others.
pub fn only_ready(facts: &mut Facts, ordinals: &[u8]) {
    for (id, pod) in facts.pods.iter_mut().filter(|(id, _)| id.pool == Pool::Main) {
        pod.containers_ready = ordinals.contains(&id.ordinal);
    }
}

/// Gives every pod an application, whose leader Service selects this ready pod.
pub fn led_by(mut facts: Facts, pod: &str) -> Facts {
    facts.pools[Pool::Main].has_application = true;
    facts.rollout.leader = Leader::Pod { name: pod.to_owned(), is_ready: true };
    facts
}

/// Leaves the leader Service without an endpoint. `None`: it never had one.
pub fn lose_leader(facts: &mut Facts, seconds: Option<u64>) {
    facts.rollout.leader = Leader::Nobody;
    facts.rollout.no_endpoint_for = seconds.map(Duration::from_secs);
}

/// Gives the first pods replicas in these states, at an application version.
pub fn run_replicas(facts: &mut Facts, version: u32, states: &[Application]) {
    facts.pools[Pool::Main].has_application = true;
    for (ordinal, &state) in (0..).zip(states) {
        let machine = StateMachine { state, version, ..StateMachine::default() };
        edit(facts, ordinal, |report| report.application = Some(machine));
    }
}

pub fn edit_machine(facts: &mut Facts, pod: impl Into<PodId>, change: impl FnOnce(&mut StateMachine)) {
    edit(facts, pod, |report| change(report.application.get_or_insert_default()));
}
