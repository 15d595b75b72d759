//! What Kubernetes and the sidecars do in a recovery: the stored record, pod templates, lost nodes, and exports.
//!
//! The plan, the renaming of data directories and the reading of retired ones are the code that ships. An export is kept in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outrigger_core::mvcc::{Content, KeyRange, Range, Version, View};
use outrigger_core::snapshot::SavedState;
use outrigger_core::types as core;
use outrigger_plan::decide::RecoveryStep;
use outrigger_plan::facts::{Answer, Configuration, Facts, Pod, Previous, Survivor};
use outrigger_plan::ids::{ClusterId, Index, MemberId, Term};
use outrigger_plan::recovery::{Record, Recovery, Request, Verification};
use outrigger_shell::retired::{self, Retired};
use outrigger_storage::identity::{DataDir, IdentityError, Retirement, Sha256, Staged};

use super::end::{Ending, boundary};
use super::process::{Life, Process, SEGMENT_BYTES};
use super::value_checks::in_memory;
use super::{Time, World, pods, report, restores};
use crate::disk::SimDisk;
use crate::observation::Observation;

#[derive(Debug, Default)]
pub(super) struct Recoveries {
    pub(super) request: Option<Request>,
    pub(super) record: Option<Record>,
    recorded_at: Time,
    /// The attempt whose backup was verified. The simulated store loses no file.
    verified: Option<u32>,
    /// The template of each pod that exists. A restarted container keeps it.
    templates: BTreeMap<u8, Retirement>,
    /// Pods whose node is lost. They do not start.
    pub(super) away: BTreeSet<u8>,
    /// Deleted pods of lost nodes, whose objects still exist.
    pub(super) terminating: BTreeSet<u8>,
    previous: BTreeMap<u8, Previous>,
    /// The content of each file that can be staged.
    pub(super) files: BTreeMap<[u8; 32], View>,
    /// The revision bump of the call that is being made.
    pub(super) bump: i64,
}

impl Recoveries {
    /// The StatefulSet creates or deletes a pod.
    pub(super) fn pod_changes(&mut self, pod: u8, is_wanted: bool) {
        if is_wanted {
            let id = |cluster: &ClusterId| core::ClusterId(cluster.get());
            let template = self.record.as_ref().map(|record| Retirement {
                retired: record.retired.iter().map(id).collect(),
                resumed: record.resumed.as_ref().map(id),
            });
            self.templates.insert(pod, template.unwrap_or_default());
        } else if self.away.contains(&pod) {
            self.terminating.insert(pod);
        }
    }

    pub(super) fn template(&self, pod: u8) -> Retirement {
        self.templates.get(&pod).cloned().unwrap_or_default()
    }

    pub(super) fn previous(&self, pod: u8) -> Option<Previous> {
        self.previous.get(&pod).cloned()
    }

    /// The state that a staged export or backup gives a new cluster.
    pub(super) fn state(&self, staged: &Staged) -> Option<SavedState> {
        let all = KeyRange { key: vec![0].into(), end: vec![0].into() };
        let mut kvs =
            self.files.get(&staged.sha256.0)?.range(&Range { range: all, ..Range::default() }).ok()?.kvs;
        kvs.sort_by_key(|kv| kv.mod_revision);
        let versions = kvs.iter().zip(0..).map(|(kv, sub)| {
            let (create_revision, version) = (kv.create_revision, kv.version);
            let content = Content { create_revision, version, lease: 0, value: kv.value[..].into() };
            Version { revision: kv.mod_revision, sub, key: &kv.key, content: Some(content) }
        });
        let view = View::of_versions(staged.revision + self.bump, [], versions);
        Some(SavedState {
            view: view.unwrap_or_else(|error| unreachable!("{error}")),
            ..SavedState::default()
        })
    }
}

impl World {
    /// Adds what the API server knows about the recovery.
    pub(super) fn add_recovery(&self, facts: &mut Facts) {
        let Recoveries { request, record, recorded_at, terminating, .. } = &self.recoveries;
        let elapsed = Duration::from_micros(self.now - recorded_at);
        let is_verified =
            request.as_ref().is_some_and(|request| Some(request.attempt) == self.recoveries.verified);
        let verification = if is_verified { Verification::Passed } else { Verification::Idle };
        facts.recovery = Recovery {
            request: request.clone(),
            record: record.clone(),
            elapsed,
            verification,
            ..Recovery::default()
        };
        let Some(active) = facts.recovery.active() else { return };
        facts.restore = active.backup.as_ref().map(|_| restores::wanted());
        for pod in terminating {
            let lost = Pod {
                answer: Answer::Silent("the pod is being deleted".to_owned()),
                outdated: false,
                unhealthy_for: Duration::ZERO,
                stuck_for: Duration::ZERO,
                serves: false,
                containers_ready: false,
                lost_node: self.lost_node(*pod),
            };
            facts.pods.insert(self.id_of(*pod), lost);
        }
    }

    /// Only a recovery sees lost nodes, because the simulator does not model their repair.
    pub(super) fn lost_node(&self, pod: u8) -> Option<String> {
        let is_active = self.recoveries.record.as_ref().is_some_and(|record| record.stage.is_active());
        (is_active && self.recoveries.away.contains(&pod)).then(|| format!("node-{pod}"))
    }

    /// Carries out a step that was decided at this version of the RaftCluster.
    pub(super) fn take_recovery_step(&mut self, step: RecoveryStep, version: u64) {
        match step {
            RecoveryStep::Record(record) if self.operator.version == version => {
                if let Some(register) = record.register() {
                    self.operator.register = register;
                }
                self.operator.version += 1;
                (self.recoveries.record, self.recoveries.recorded_at) = (Some(*record), self.now);
            }
            RecoveryStep::Record(_) => self.coverage.note("operator refused"),
            RecoveryStep::Verify { .. } => {
                self.recoveries.verified = self.recoveries.request.as_ref().map(|request| request.attempt);
            }
            RecoveryStep::ForceDelete { pod } => {
                self.coverage.note("pod force-deleted");
                self.recoveries.terminating.remove(&self.number_of(pod));
            }
            RecoveryStep::StagePrevious { pod, member, source } => {
                self.call_process(self.number_of(pod), |world, process| {
                    world.stage_previous(process, member, source)
                });
            }
        }
    }

    /// Opens a pod's data directory as its template says.
    pub(super) fn open_data_dir(
        &mut self,
        pod: u8,
        disk: &SimDisk,
        fresh: core::MemberId,
    ) -> Result<DataDir, IdentityError> {
        let retirement = self.recoveries.template(pod);
        if retirement != Retirement::default() {
            // The volume may get another member, or an earlier one back.
            self.observe(
                core::ClusterId(0),
                &Observation::GivesUp { member: fresh, disk: self.disk_number(pod) },
            );
        }
        DataDir::open_unless_retired(&disk.shared(), &pods::data_dir(), fresh, &retirement)
    }

    /// Reads the retired data directory of a process that starts. Returns its end if the disk fails.
    pub(super) fn inspect_previous(&mut self, process: &Process) -> Option<Ending> {
        self.recoveries.previous.remove(&process.at.pod);
        let retired = self.retired(process)?;
        let data = match retired.inspect() {
            Err(error) if error.is_of_the_disk() => return Some(Ending::Crash(boundary::RECOVERY)),
            Err(error) => Err(outrigger_text::error_chain(&error)),
            Ok(found) => Ok(survivor(&found)?),
        };
        let cluster = ClusterId::from_wire(retired.cluster.0)?;
        self.recoveries.previous.insert(process.at.pod, Previous { cluster, data });
        None
    }

    fn stage_previous(&mut self, process: &mut Process, member: MemberId, source: String) -> Ending {
        let is_addressed = matches!(process.life, Life::Empty { .. }) && process.member().0 == member.get();
        let is_staged = process.dir.staged().is_some_and(|staged| staged.source == source);
        let retired = self.retired(process).filter(|_| is_addressed && !is_staged);
        let Some(Ok((_, state))) = retired.map(|retired| retired.last_state()) else { return Ending::GoesOn };
        let view = in_memory(&state.view());
        let mut sha256 = Sha256([0; 32]);
        sha256.0.iter_mut().zip(process.random.bits().to_le_bytes()).for_each(|(byte, drawn)| *byte = drawn);
        let staged =
            Staged { sha256, source, bytes: 1, keys: view.len() as u64, revision: view.revision().0 };
        self.recoveries.files.insert(sha256.0, view);
        match restores::write(process, staged) {
            Ok(()) => Ending::GoesOn,
            Err(_) => Ending::Crash(boundary::FOUNDING),
        }
    }

    fn retired(&self, process: &Process) -> Option<Retired> {
        Some(Retired {
            cluster: *self.recoveries.template(process.at.pod).retired.last()?,
            fs: process.disk.shared(),
            data_dir: pods::data_dir(),
            segment_size_bytes: SEGMENT_BYTES,
        })
    }
}

fn survivor(found: &retired::Survivor) -> Option<Survivor> {
    let (voters, voters_outgoing) =
        (report::ids(&found.conf_state.voters), report::ids(&found.conf_state.voters_outgoing));
    Some(Survivor {
        member: MemberId::from_wire(found.member.0)?,
        last: (Term(found.last_term.0), Index(found.last_index.0)),
        commit: Index(found.commit.0),
        revision: found.revision.0,
        configuration: Configuration { voters, voters_outgoing, ..Configuration::default() },
        has_halted: found.has_halted,
    })
}
