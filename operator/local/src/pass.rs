//! One pass: observe → plan → execute → status, as on Kubernetes, but with processes for pods and a file for the API server.

use std::collections::BTreeSet;
use std::path::PathBuf;

use k8s_openapi::jiff::Timestamp;
use outrigger_resources::admin_client::{AdminError, Callee};
use outrigger_resources::cluster::facts::{Facts, PoolFacts, Volumes};
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::{ClusterId, PerPool, PodId, Pool};
use outrigger_resources::cluster::plan::{Decision, Step, plan};
use outrigger_resources::cluster::rollout::Rollout;
use outrigger_resources::cluster::status::{Context, Findings, draft, text};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_resources::crd::conditions::{self, Reason, Verdict};
use outrigger_resources::members::{self, Work};
use outrigger_text::error_chain;

use crate::loopback::{CLIENT_PORT, PEER_PORT};
use crate::member::State;
use crate::observe;
use crate::record::RecordError;
use crate::runner::Runner;
use crate::view::{MemberView, View};

/// Why a step was not carried out; the next pass looks again.
#[derive(Debug, thiserror::Error)]
enum PassError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error("{0}")]
    Volume(String),
    #[error(transparent)]
    Port(#[from] crate::errors::LocalError),
}

impl Runner {
    /// Runs one pass; an error is shown, and the next pass tries again.
    pub(crate) async fn pass(&mut self) -> Decision {
        let facts = match self.facts().await {
            Ok(facts) => facts,
            Err(error) => {
                let said = error_chain(&error);
                tracing::error!(error = said, "the record cannot be used");
                if let Some(view) = &mut self.view {
                    view.trouble = Some(said);
                }
                // Nothing is decided on a register that cannot be read.
                return Decision::Wait(outrigger_resources::cluster::plan::Wait::Paused);
            }
        };
        let now = Self::now();
        let previous = self.record.content().status.clone();
        let context = Context { previous: &previous, generation: Some(self.generation), now: &now };
        let decision = plan(&facts);
        let status = self.make_status(&facts, &decision, context);
        // The status is written before the step is carried out, so that after a crash it says what was in progress.
        let mut trouble = self.record.set_status(status).err().map(|error| error_chain(&error));
        if let Err(error) = self.match_pods().await {
            let said = error_chain(&error);
            tracing::error!(error = said, "the certificates stay as they are");
            trouble = Some(said);
        }
        self.mark_volumes(&facts);
        if let Decision::Act(step) = &decision {
            tracing::info!(step = text(&decision), "acting");
            if let Err(error) = self.act(step.clone()).await {
                let said = error_chain(&error);
                tracing::warn!(step = text(&decision), error = said, "not done");
                trouble = Some(said);
            }
        }
        self.view = Some(self.make_view(&facts, &decision, trouble));
        decision
    }

    async fn facts(&mut self) -> Result<Facts, RecordError> {
        let wanted = &self.manifest.wanted;
        let pods =
            observe::pods(&wanted.name, &self.members, self.ground.loopback, &self.clients, &mut self.unwell)
                .await;
        let mut facts = Facts {
            name: wanted.name.clone(),
            pools: PerPool::from_fn(|pool| PoolFacts {
                replicas: if pool == Pool::Learners { 0 } else { wanted.sizes[pool] },
                pods_wanted: self.record.content().sizes()[pool],
                ..PoolFacts::default()
            }),
            paused: wanted.paused,
            hibernated: false,
            restore: self.snapshot.as_ref().map(|snapshot| snapshot.wanted(pods.values())),
            repair: wanted.repair,
            restart_outdated: wanted.restart_outdated,
            may_roll: true,
            rollout: Rollout::default(),
            revision_floor: wanted.revision_floor(outrigger_resources::members::revision_floor()),
            founding: self.record.founding()?,
            pods,
            volume_clusters: self.marks.all().clone(),
            // Volumes are never deleted here, only moved aside.
            kept: BTreeSet::new(),
            terminating: BTreeSet::new(),
            fresh_cluster: mint(),
            recovery: Default::default(),
            volumes: Volumes::default(),
        };
        self.stuck.note(&mut facts, outrigger_resources::members::now());
        Ok(facts)
    }

    async fn act(&mut self, step: Step) -> Result<(), PassError> {
        let name = self.manifest.wanted.name.clone();
        let loopback = self.ground.loopback;
        let at = |pod: PodId| loopback.socket(pod, PEER_PORT).to_string();
        match members::call(step, &name, at, &self.clients).await? {
            Work::Called => Ok(()),
            Work::Ours(step) => self.act_here(step).await,
        }
    }

    async fn act_here(&mut self, step: Step) -> Result<(), PassError> {
        match step {
            Step::SetPods { pool, from, to } => {
                (from..to).try_for_each(|ordinal| self.ground.check_ports(pool.pod(ordinal)))?;
                let mut sizes = self.record.content().sizes();
                sizes[pool] = to;
                self.record.set_pods(sizes)?;
                Ok(self.match_pods().await?)
            }
            Step::WriteFounding { expected, next } => Ok(self.record.change_founding(&expected, &next)?),
            Step::ReplaceVolume { pod, lost_node: _ } => {
                self.replace_volume(pod).await.map(drop).map_err(PassError::Volume)
            }
            Step::RestartPod { pod } => {
                if let Some(member) = self.members.get(&pod) {
                    member.restart().await;
                }
                Ok(())
            }
            Step::Stage { pod, member } => {
                let address = self.ground.loopback.socket(pod, PEER_PORT).to_string();
                let callee = Callee { pod: self.manifest.wanted.name.pod(pod), address };
                match &mut self.snapshot {
                    Some(snapshot) => Ok(snapshot.stage(&callee, member, &self.clients).await?),
                    None => Ok(()),
                }
            }
            // The facts have no recovery.
            Step::Recover(_) => Ok(()),
            // `members::call` has carried these out already.
            Step::Found { .. }
            | Step::Unstage { .. }
            | Step::Form { .. }
            | Step::Abandon { .. }
            | Step::Admit { .. }
            | Step::Scrub { .. }
            | Step::Requeue { .. }
            | Step::Transfer { .. } => Ok(()),
        }
    }

    /// Gives a member an empty volume; returns where the old one is now.
    pub(crate) async fn replace_volume(&mut self, ordinal: PodId) -> Result<PathBuf, String> {
        let pod = self.manifest.wanted.name.pod(ordinal);
        let Some(member) = self.members.get(&ordinal) else {
            let last = self.members.keys().rfind(|pod| !pod.is_arbiter()).map_or(0, |last| last.ordinal);
            return Err(format!("there is no {pod}: the members are 0 to {last}"));
        };
        let aside = self.ground.layout.removed(&pod, Timestamp::now().as_millisecond());
        member.wipe(aside.clone()).await.map_err(|error| format!("the volume of {pod} stays: {error}"))?;
        let name = &self.manifest.wanted.name;
        self.marks.clear(&self.ground.layout, name, ordinal).map_err(|error| {
            format!("{pod} starts on an empty volume, but its mark cannot be removed: {error}")
        })?;
        Ok(aside)
    }

    fn mark_volumes(&mut self, facts: &Facts) {
        let Founding::Latched(cluster) = facts.founding else { return };
        for (ordinal, report) in facts.reports() {
            if report.cluster == Some(cluster)
                && let Err(error) = self.marks.set(&self.ground.layout, &facts.name, ordinal, cluster)
            {
                tracing::warn!(pod = facts.name.pod(ordinal), %error, "its volume cannot be marked");
            }
        }
    }

    /// Makes the status from the facts and from what only a local run knows.
    fn make_status(&self, facts: &Facts, decision: &Decision, context: Context<'_>) -> RaftClusterStatus {
        let mut findings = Findings::default();
        let mut made = draft(facts, decision, &mut findings, context);
        made.provisioned_storage = Some(self.manifest.wanted.storage_size.clone());
        self.find_apps(&mut findings, &made);
        let fields = self.manifest.not_enforced();
        let message = format!("local processes do not enforce {}", fields.join(", "));
        let wanted = &self.manifest.wanted;
        let not_enforced = if wanted.tls.is_some() || wanted.auth.is_some() {
            Verdict::yes(Reason::SecurityIgnored, message)
        } else {
            Verdict::yes(Reason::LocalRun, message)
        };
        findings.set(conditions::NOT_ENFORCED, Some(not_enforced));
        let invalid = self.manifest_error.as_ref().map(|error| {
            Verdict::yes(Reason::Refused, format!("the last valid manifest stays in effect: {error}"))
        });
        let gone = self.manifest_gone.then(|| {
            let path = self.options.manifest.display();
            Verdict::yes(Reason::Gone, format!("{path} is gone: the last one that was read stays in effect"))
        });
        findings.set(conditions::MANIFEST_INVALID, invalid);
        findings.set(conditions::MANIFEST_GONE, gone);
        findings.write(&mut made, context);
        made
    }

    fn make_view(&self, facts: &Facts, decision: &Decision, trouble: Option<String>) -> View {
        let content = self.record.content();
        let leader = facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster));
        let layout = &self.ground.layout;
        let members = self.members.iter().map(|(ordinal, member)| {
            let name = facts.name.pod(*ordinal);
            let report = facts.report(*ordinal);
            let progress = leader.zip(report).and_then(|((_, leader), report)| {
                leader.peers.iter().find(|peer| peer.id == report.member)?.progress
            });
            let leads = leader.is_some_and(|(pod, _)| pod == *ordinal);
            MemberView {
                client: self.ground.loopback.socket(*ordinal, CLIENT_PORT).to_string(),
                process: match member.state() {
                    State::Running { process, .. } => Some(process),
                    State::BackOff { .. } | State::Stopped => None,
                },
                restarts: member.restarts(),
                lag_entries: if leads { Some(0) } else { progress.map(|progress| progress.lag) },
                last_contact_ms: progress
                    .filter(|_| !leads)
                    .and_then(|progress| progress.last_contact)
                    .and_then(|contact| u64::try_from(contact.as_millis()).ok()),
                applied_index: report.map(|report| report.applied.0),
                app: self.app_view(*ordinal, report),
                log: layout.log(&name).display().to_string(),
                volume: layout.volume(&name).display().to_string(),
                name,
            }
        });
        View {
            name: facts.name.0.clone(),
            namespace: self.manifest.wanted.namespace.clone(),
            age_seconds: Timestamp::now().as_second().saturating_sub(content.created_unix_seconds),
            replicas: facts.pools[Pool::Main].replicas,
            scaled_from: content.scaled.and(content.followed.as_ref()).map(|followed| followed.replicas),
            status: content.status.clone(),
            members: members.collect(),
            doing: text(decision),
            trouble,
            addresses: self
                .ground
                .instead
                .as_ref()
                .map(|why| format!("{}, because {why}", self.ground.loopback)),
            dns: if self.options.dns { self.ground.dns_server.to_string() } else { "off".to_owned() },
            service: self.ground.service.clone(),
            data_dir: layout.root().display().to_string(),
        }
    }
}

/// A fresh cluster id.
fn mint() -> ClusterId {
    loop {
        if let Some(cluster) = ClusterId::from_wire(rand::random()) {
            return cluster;
        }
    }
}
