//! The facts about `spec.singleton`, and what is remembered of its versions between reconciles.
//!
//! A standby does not run the program, so its readiness says nothing about a new *version*, which is a hash of `spec.template`.
//! A version is *proven* once it has run, passed its probes and stayed up. Its first run is a *trial*, during which the pods of the proven
//! version are kept so that they can take over again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ids::PodId;

/// How long a new version must stay up after it has passed its probes, unless `spec.minReadySeconds` is longer.
pub const STAYS_UP_FOR: Duration = Duration::from_secs(10);

/// What is known about the singleton.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Singleton {
    /// The candidates in the order in which they lead, so the first is *active*. Empty if the members could not be asked.
    pub queue: Vec<Candidate>,
    /// The pods that have a version.
    pub pods: BTreeMap<PodId, Instance>,
    /// The pods whose wrappers stay out of the election because they could not serve the files. Such a pod may be ready.
    pub unfit: BTreeSet<PodId>,
    /// The pods that have started with an older Secret, ConfigMap or image than a new pod would get.
    pub stale: BTreeMap<PodId, Stale>,
    /// The version in the spec.
    pub wanted: String,
    /// How long a trial may take to become ready.
    pub deadline: Duration,
    /// How long the active candidate has been active.
    pub active_for: Duration,
    /// How long its [`Program`] has not changed.
    pub unchanged_for: Duration,
    /// What the status remembers.
    pub record: Record,
}

/// What becomes of a pod whose Secrets, ConfigMaps or images have changed since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stale {
    /// It runs the program, or may do so. That run is left alone.
    Running,
    /// Its run began after the change, before its wrapper knew of that. The program is handed over.
    Late,
    /// It stays out of the election, and is recreated.
    Due,
    /// It stays out of the election, and cannot be recreated yet.
    Excluded,
    /// It cannot be recreated yet, and may take over, because no newer pod has run or can.
    Fallback,
}

/// A wrapper that takes part in the election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its pod; `None` if the key names none.
    pub pod: Option<PodId>,
    /// Its fencing token. It gets a higher one each time it joins the queue.
    pub token: i64,
    /// `None` if the wrapper reports nothing, and takes no directives.
    pub program: Option<Program>,
}

/// The state of a candidate's program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// It has not started, has not passed its probes yet, or fails its readiness probe.
    NotReady,
    /// It is ready.
    Ready,
    /// It is ready, and has also passed its liveness probe.
    Verified,
    /// It is shutting down, or its wrapper cannot be reached.
    Unavailable,
}

/// A pod with a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The version.
    pub version: String,
    /// The pod's UID.
    pub uid: String,
    /// The code with which its container last exited.
    pub exit_code: Option<i32>,
}

/// What cannot be observed again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The version that was proven last.
    pub proven: Option<String>,
    /// The trial of the wanted version.
    pub trial: Option<Trial>,
}

/// The trial of a version in one pod. It is not repeated, because each costs the clients an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The version.
    pub version: String,
    /// The pod's UID, so that deleting the pod allows another trial.
    pub uid: String,
    /// The token of the run that was asked to hand over; 0 if a failover began the trial.
    pub replaced_token: i64,
    /// Why it has failed.
    pub failure: Option<Failure>,
}

/// Why a trial has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The program has exited or lost its lease.
    Stopped,
    /// It was not ready after this time. A longer deadline allows another trial.
    NotReady(Duration),
}

impl Singleton {
    /// The version of a candidate's pod.
    #[must_use]
    pub fn version(&self, candidate: &Candidate) -> Option<&String> {
        self.pods.get(&candidate.pod?).map(|pod| &pod.version)
    }

    /// Whether a pod's wrapper stays out of the election, although the pod may be ready.
    #[must_use]
    pub fn stays_out(&self, pod: PodId) -> bool {
        self.unfit.contains(&pod) || matches!(self.stale.get(&pod), Some(Stale::Due | Stale::Excluded))
    }

    /// Whether a pod has the proven version.
    #[must_use]
    pub fn is_proven(&self, pod: Option<PodId>) -> bool {
        pod.and_then(|pod| self.pods.get(&pod))
            .is_some_and(|pod| Some(&pod.version) == self.record.proven.as_ref())
    }

    /// Whether the spec wants an unproven version while pods of the proven one are left.
    #[must_use]
    pub fn needs_trial(&self) -> bool {
        self.record.proven.as_ref() != Some(&self.wanted) && self.has_proven_pod()
    }

    /// Whether one pod is all that is left of the proven version. If it were evicted, it would be recreated with the unproven one.
    #[must_use]
    pub fn depends_on_one_pod(&self) -> bool {
        let can_run = |pod: &&PodId| self.is_proven(Some(**pod)) && !self.stays_out(**pod);
        self.needs_trial() && self.pods.keys().filter(can_run).count() == 1
    }

    /// The candidate that runs the wanted version, or would be the first to.
    #[must_use]
    pub fn first_updated(&self) -> Option<&Candidate> {
        self.queue.iter().find(|candidate| self.version(candidate) == Some(&self.wanted))
    }

    fn has_proven_pod(&self) -> bool {
        self.pods.keys().any(|pod| self.is_proven(Some(*pod)))
    }

    /// Brings the previous reconcile's record up to date with these facts. `min_ready` is `spec.minReadySeconds`.
    pub fn update_record(&mut self, min_ready: Duration) {
        let active = self.queue.first().copied();
        let has_worked = match active.and_then(|active| active.program) {
            // With nothing to fall back on, a version that serves is worth protecting at once.
            Some(Program::Ready | Program::Verified) if !self.has_proven_pod() => true,
            Some(Program::Verified) => self.unchanged_for >= STAYS_UP_FOR.max(min_ready),
            Some(Program::Ready | Program::NotReady | Program::Unavailable) | None => false,
        };
        if let Some(version) = active.filter(|_| has_worked).and_then(|active| self.version(&active)) {
            self.record.proven = Some(version.clone());
        }
        let mut trial = self.record.trial.take().filter(|trial| {
            self.needs_trial()
                && trial.version == self.wanted
                && self.pods.values().any(|pod| pod.uid == trial.uid)
                && !matches!(trial.failure, Some(Failure::NotReady(deadline)) if deadline < self.deadline)
        });
        match (&mut trial, active) {
            (None, Some(active)) if self.needs_trial() && self.first_updated() == Some(&active) => {
                trial = self.new_trial(0);
            }
            (Some(trial), Some(active))
                if self.is_proven(active.pod) && active.token != trial.replaced_token =>
            {
                trial.failure.get_or_insert(Failure::Stopped);
            }
            _ => {}
        }
        self.record.trial = trial;
    }

    /// The record to write before the candidate with the token `requeued` is sent to the back, so that an operator that dies in between repeats no trial.
    #[must_use]
    pub fn record_before(&self, requeued: Option<i64>) -> Record {
        let mut record = self.record.clone();
        let Some(token) = requeued.filter(|_| self.needs_trial()) else { return record };
        let Some(active) = self.queue.first().filter(|active| active.token == token) else { return record };
        if self.is_proven(active.pod) {
            record.trial = self.new_trial(token);
        } else if let Some(trial) = record.trial.as_mut().filter(|_| self.first_updated() == Some(active)) {
            trial.failure.get_or_insert(Failure::NotReady(self.deadline));
        }
        record
    }

    fn new_trial(&self, replaced_token: i64) -> Option<Trial> {
        let uid = self.pods.get(&self.first_updated()?.pod?)?.uid.clone();
        Some(Trial { version: self.wanted.clone(), uid, replaced_token, failure: None })
    }
}
