//! Gathers the facts of the voters and the learners.

use futures::future::OptionFuture;
use k8s_openapi::jiff::Timestamp;
use kube::Client;

use super::{Turn, founding, mint};
use crate::admin_client::AdminClients;
use crate::cluster::facts::Facts;
use crate::cluster::recovery::{self, Recovery};
use crate::cluster::validate::Wanted;
use crate::controller::backup::restores;
use crate::controller::objects::errors::PassError;
use crate::controller::observed::observe::Observed;
use crate::controller::observed::{nodes, storage};
use crate::crd::RaftCluster;
use crate::members::{self, LostNodes, Unwell};

/// How long the pods of one StatefulSet have been unhealthy.
#[derive(Debug, Default)]
pub(super) struct Trackers {
    unwell: Unwell,
    lost_nodes: LostNodes,
}

/// What the facts of both StatefulSets are read from.
#[derive(Clone, Copy)]
struct Source<'a> {
    client: &'a Client,
    clients: Option<&'a AdminClients>,
    live: &'a RaftCluster,
    now: Timestamp,
}

impl Turn<'_> {
    pub(super) async fn facts(
        &mut self,
        live: &RaftCluster,
        observed: &Observed,
        clients: Option<&AdminClients>,
    ) -> Result<Facts, PassError> {
        let (client, wanted, of_learners) = (&self.tools.client, self.wanted, self.wanted.of_learners());
        let rolls = wanted.restart_outdated && self.acts();
        let source = Source { client, clients, live, now: self.now.0 };
        let memory = &mut *self.memory;
        let voters = source.gather(wanted, observed, &mut memory.voters);
        let learners =
            observed.learners.as_deref().map(|set| source.gather(&of_learners, set, &mut memory.learners));
        // Both are asked at once, because a learner's position is compared with the leader's.
        let (voters, learners) = tokio::join!(voters, OptionFuture::from(learners));
        let mut facts = Facts { learners: learners.transpose()?.map(Box::new), ..voters? };
        facts.recovery = recovery::read(live, self.now)?;
        facts.restore = restores::wanted(client, (live, wanted), &facts.founding, &facts.pods).await?;
        let outdated = facts.all_pods().filter(|pod| pod.outdated).count();
        let turn = (wanted.namespace.as_str(), wanted.name.0.as_str());
        facts.may_roll = rolls && self.tools.rolls.may_roll(turn, outdated, members::now());
        if let Some(learners) = &mut facts.learners {
            learners.may_roll = facts.may_roll;
        }
        memory.stuck.note(&mut facts, members::now());
        memory.one_ready.note(&mut facts, members::now());
        Ok(facts)
    }
}

impl Source<'_> {
    /// The facts of one StatefulSet, without those that concern the whole cluster.
    async fn gather(
        self,
        wanted: &Wanted,
        observed: &Observed,
        trackers: &mut Trackers,
    ) -> Result<Facts, PassError> {
        let rollout = observed.rollout(self.live, self.now);
        let mut pods = observed.ask(&wanted.name, self.clients, &rollout, &mut trackers.unwell).await;
        nodes::note_lost(self.client, observed, &mut pods).await?;
        let volumes = storage::facts(self.client, wanted, observed, &mut pods).await;
        trackers.lost_nodes.note(&mut pods, members::now());
        Ok(Facts {
            may_roll: false,
            name: wanted.name.clone(),
            replicas: wanted.replicas,
            paused: wanted.paused,
            hibernated: wanted.hibernated,
            hibernated_pods: wanted.hibernated_pods,
            restore: None,
            repair: wanted.repair,
            restart_outdated: wanted.restart_outdated,
            rollout,
            founding: founding(self.live)?,
            recovery: Recovery::default(),
            pods_wanted: observed.pods_wanted(),
            pods,
            volume_clusters: observed.volume_clusters(),
            kept: observed.kept(),
            terminating: observed.terminating(),
            volumes,
            fresh_cluster: mint(),
            learners: None,
        })
    }
}
