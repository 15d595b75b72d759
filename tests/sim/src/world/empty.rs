//! A process on an empty disk: it looks for members and asks to join, or the operator tells it to found a cluster.
//!
//! It never founds one by itself.

use outrigger_core::admin::{AdminReply, AdminRequest};
use outrigger_core::error::{MembershipRefusal, Refusal};
use outrigger_core::log::HardState;
use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, Index, MemberId, Term};
use outrigger_plan::ids::Sha256;
use outrigger_shell::founding::{self, Founding, Ground};
use outrigger_shell::joining::{self, Candidates};

use super::end::{Ending, boundary};
use super::event::{At, Happening, Input};
use super::process::{AdminCaller, Life, NodeInput, Process, SEGMENT_BYTES};
use super::{MS, World, pods};
use crate::observation::{LogChange, Observation};

/// The time between two searches for a cluster.
const ROUND: u64 = joining::ROUND.as_micros() as u64;
/// The longest wait for the answer to a join request.
const JOIN_TIMEOUT: u64 = joining::JOIN_TIMEOUT.as_micros() as u64;

/// A process that answers at a DNS name.
#[derive(Clone, Debug)]
pub(super) struct Seed {
    pub(super) pod: u8,
    pub(super) cluster: Option<ClusterId>,
    pub(super) route: Route,
}

impl World {
    /// The processes that answer at the names of the headless service; DNS may leave some out.
    pub(super) fn seeds(&mut self, from: At) -> Vec<Seed> {
        let mut seeds = Vec::new();
        for name in 0..self.pods.len() as u8 {
            // Learners have a headless Service of their own.
            if self.learner_ordinal(name).is_some() {
                continue;
            }
            // A stale DNS answer leads to the pod that has the address now.
            let is_stale = self.network.chance(20);
            let pod = if is_stale { self.network.below(self.pods.len()) as u8 } else { name };
            let passes = self.passes(from.pod, pod) && self.passes(pod, from.pod);
            let missing = self.network.chance(50);
            let paused = self.pod(pod).is_none_or(|pod| pod.paused_until > self.now);
            let Some(process) = self.process(pod).filter(|_| passes && !missing && !paused) else { continue };
            let route = Route {
                id: process.member(),
                name: self.name_of(pod),
                address: self.address_of(pod),
                ..Route::default()
            };
            let cluster = process.running().map(|running| running.cluster);
            seeds.push(Seed { pod, cluster, route });
        }
        seeds
    }

    /// Looks for a cluster, and asks one of its members to let this process join.
    ///
    /// A refusal or a timeout begins the next round; if no member is found, a timer does.
    pub(super) fn round(&mut self, process: &mut Process) -> Ending {
        let Life::Empty { joining: None } = &process.life else { return Ending::GoesOn };
        let jitter = process.random.within(0, 100 * MS);
        let Some((seed, cluster)) = self.whom_to_join(process) else {
            self.after(ROUND + jitter, Happening::Process(process.at, Input::Round));
            return Ending::GoesOn;
        };
        let Ok(own) = self.own_route(&mut process.dir, process.at.pod) else {
            return Ending::Crash(boundary::OPENING);
        };
        process.life = Life::Empty { joining: Some(cluster) };
        let abandoned = process.dir.identity().abandoned.clone();
        let request = AdminRequest::Join { cluster, route: own, abandoned };
        let caller = AdminCaller::Joiner { at: process.at, cluster };
        let late = Input::JoinAnswered { cluster, outcome: Err(Refusal::Timeout) };
        self.after(JOIN_TIMEOUT, Happening::Process(process.at, late));
        self.admin_call(process.at.pod, seed, request, caller);
        Ending::GoesOn
    }

    /// A member to ask, if all members that answer are of one cluster; clusters that this disk has abandoned do not count.
    fn whom_to_join(&mut self, process: &mut Process) -> Option<(u8, ClusterId)> {
        let retired = self.recoveries.template(process.at.pod).retired;
        let abandoned = [process.dir.identity().abandoned.clone(), retired].concat();
        match joining::candidates(self.seeds(process.at), |seed| seed.cluster, &abandoned) {
            Candidates::Members(cluster, members) => {
                process.random.pick(&members).map(|seed| (seed.pod, cluster))
            }
            Candidates::None | Candidates::Clusters(_) => None,
        }
    }

    /// Calls a member's admin service; there is no answer if the member is down or out of reach.
    pub(super) fn admin_call(&mut self, from: u8, pod: u8, request: AdminRequest, caller: AdminCaller) {
        if !self.call_passes(from, pod) {
            return;
        }
        let Some(mut process) = self.pod_mut(pod).and_then(|pod| pod.process.take()) else { return };
        let paused = self.pod(pod).is_some_and(|pod| pod.paused_until > self.now);
        let ending = match &process.life {
            Life::Member(_) if !paused => {
                self.node_inputs(&mut process, [NodeInput::Admin { request, caller }])
            }
            Life::Member(_) | Life::Opening | Life::Empty { .. } | Life::Faulted { .. } => Ending::GoesOn,
        };
        self.put_back(process, ending);
    }

    pub(super) fn join_answered(
        &mut self,
        process: &mut Process,
        cluster: ClusterId,
        outcome: Result<AdminReply, Refusal>,
    ) -> Ending {
        match &mut process.life {
            Life::Empty { joining } if *joining == Some(cluster) => *joining = None,
            Life::Empty { .. } | Life::Opening | Life::Member(_) | Life::Faulted { .. } => {
                return Ending::GoesOn;
            }
        }
        if let Err(Refusal::Membership(MembershipRefusal::Tombstoned(id))) = outcome
            && id == process.member()
        {
            return self.begin_anew(process);
        }
        let Ok(AdminReply::Joined { members, .. }) = outcome else {
            self.after(ROUND, Happening::Process(process.at, Input::Round));
            return Ending::GoesOn;
        };
        match self.begin_log(process, cluster, |ground, _| founding::join(ground, &members)) {
            Ok(()) => {
                self.coverage.note("joined");
                self.tell(Some(process.at), || format!("joins {cluster}"), cluster.0);
                self.live(process)
            }
            Err(()) => Ending::Crash(boundary::JOINING),
        }
    }

    /// Takes another member id: the old one was admitted and removed again, and no answer came through.
    fn begin_anew(&mut self, process: &mut Process) -> Ending {
        let (old, disk) = (process.member(), self.disk_number(process.at.pod));
        let fresh = MemberId(process.random.id());
        self.observe(ClusterId(0), &Observation::GivesUp { member: old, disk });
        if process.dir.begin_anew(fresh).is_err() {
            return Ending::Crash(boundary::ASIDE);
        }
        let abandoned = process.dir.identity().abandoned.clone();
        self.tell(
            Some(process.at),
            || format!("was removed before it joined: {old} is {fresh} now"),
            fresh.0,
        );
        self.observe(ClusterId(0), &Observation::Closed { member: old });
        self.observe(ClusterId(0), &Observation::Opened { member: fresh, disk, abandoned });
        self.after(ROUND, Happening::Process(process.at, Input::Round));
        Ending::GoesOn
    }

    /// Founds a cluster, as the operator asked.
    pub(super) fn found(
        &mut self,
        process: &mut Process,
        founding: &Founding,
        staged: Option<Sha256>,
    ) -> Ending {
        let Ok(own) = self.own_route(&mut process.dir, process.at.pod) else {
            return Ending::Crash(boundary::OPENING);
        };
        let is_empty = matches!(process.life, Life::Empty { .. });
        if !is_empty || founding::check(founding, &own, &process.dir.identity().abandoned).is_err() {
            return Ending::GoesOn;
        }
        let Some(state) = self.beginning(process, staged) else { return Ending::GoesOn };
        let Founding { cluster, roster, seeds, .. } = founding;
        // Founding writes a snapshot at index 1 and term 1; joining writes only the addresses of members.
        let hard_state = HardState { term: Term(1), vote: MemberId(0), commit: Index(1) };
        let change = LogChange {
            installed: Some((Index(1), Term(1))),
            hard_state: Some(hard_state),
            ..LogChange::default()
        };
        let member = own.id;
        self.observe(founding.cluster, &Observation::Interrupted { member, changes: vec![change.clone()] });
        match self
            .begin_log(process, *cluster, |ground, own| founding::found(ground, own, roster, seeds, &state))
        {
            Ok(()) => {
                self.coverage.note("founded");
                self.observe(founding.cluster, &Observation::Persisted { member, change });
                self.tell(Some(process.at), || format!("founds {cluster}"), cluster.0);
                self.live(process)
            }
            Err(()) => Ending::Crash(boundary::FOUNDING),
        }
    }

    /// Writes the first frame of a log, and the cluster's id last: a crash in between leaves an empty disk.
    fn begin_log(
        &mut self,
        process: &mut Process,
        cluster: ClusterId,
        begin: impl FnOnce(Ground<'_>, &Route) -> Result<(), founding::Failure>,
    ) -> Result<(), ()> {
        let own = self.own_route(&mut process.dir, process.at.pod).map_err(drop)?;
        process.dir.clear_unfounded().map_err(drop)?;
        let (fs, dir) = (process.disk.shared(), pods::data_dir());
        let member: MemberId = own.id;
        begin(Ground { fs: &fs, dir: &dir, cluster, member, segment_size_bytes: SEGMENT_BYTES }, &own)
            .map_err(drop)?;
        process.dir.set_cluster(cluster).map_err(drop)
    }

    /// Moves the leadership to the named member, or to any other one.
    pub(super) fn transfer(
        &mut self,
        process: &mut Process,
        to: Option<String>,
        caller: AdminCaller,
    ) -> Ending {
        let request = AdminRequest::Transfer { to: to.map(outrigger_core::admin::MemberSelector::Name) };
        self.node_inputs(process, [NodeInput::Admin { request, caller }])
    }
}
