//! Listens to a `WatchLeader` stream from each voter, and publishes the newest response.
//!
//! A reconcile runs every few seconds and waits for unreachable members, which is too slow for a failover.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::select_all;
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::leader_service::reports::{Leader, Reports, Unavailable};
use tokio::sync::{Notify, watch};

use super::target::Target;

/// What the voters report.
#[derive(Clone, Debug, Default)]
pub(super) struct Reported {
    pub(super) leader: Leader,
    /// For a key or an election, it grows with every write to the cluster.
    pub(super) version: u64,
}

pub(super) struct Listener<'a> {
    pub(super) target: &'a Target,
    pub(super) voters: watch::Receiver<Vec<Callee>>,
    /// `None` until the CA's Secret has been read.
    pub(super) clients: watch::Receiver<Option<Arc<AdminClients>>>,
    pub(super) stream_failed: &'a Notify,
    pub(super) reports: watch::Sender<Reported>,
}

impl Listener<'_> {
    pub(super) async fn run(mut self) {
        let mut reports = Reports::default();
        loop {
            let voters = self.voters.borrow_and_update().clone();
            let clients = self.clients.borrow_and_update().clone();
            reports.expect(voters.iter().map(|voter| voter.pod.clone()));
            let mut streams = Vec::new();
            for voter in voters {
                let Some(clients) = clients.clone() else { break };
                let pod = voter.pod.clone();
                let responses = clients.watch_leader(voter, self.target.request());
                streams.push(responses.map(move |response| (pod.clone(), response)).boxed());
            }
            let mut responses = select_all(streams);
            let changed = loop {
                self.publish(&reports);
                tokio::select! {
                    changed = self.voters.changed() => break changed,
                    changed = self.clients.changed() => break changed,
                    Some((pod, response)) = responses.next() => {
                        if response.is_err() {
                            self.stream_failed.notify_one();
                        }
                        reports.record(pod, response.map_err(|error| failure(&error)));
                    }
                }
            };
            if changed.is_err() {
                return;
            }
        }
    }

    fn publish(&self, reports: &Reports) {
        let (leader, cluster) = (reports.leader(), &self.target.cluster.name);
        let is_arbiter =
            matches!(&leader, Leader::Pod(pod) if cluster.pod_id(pod).is_some_and(PodId::is_arbiter));
        let leader = if is_arbiter { Leader::Arbiter } else { leader };
        self.reports.send_replace(Reported { leader, version: reports.version() });
    }
}

fn failure(error: &AdminError) -> Unavailable {
    tracing::debug!(%error, "a leader stream has ended");
    Unavailable
}
