//! One operator replica reconciles at a time: the holder of a Lease.
//!
//! A Lease is no fence: an operator that has lost it may not know so for a moment. So every write that matters is a compare-and-set: by
//! resource version for the register and the objects, by configuration index for the membership, by uid for deletions. An operator that
//! learns of the loss, or that could not renew the Lease for nearly its whole duration, aborts its work and returns to standby.

use std::future::Future;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::election::{LASTS, Move, Sighting};
use crate::controller::objects::apply::MANAGER;

/// How often the Lease is read by a stand-by, and renewed by its holder.
const EVERY: Duration = Duration::from_secs(2);
/// The time limit for reading the Lease and writing it once.
const ATTEMPT: Duration = Duration::from_secs(4);
/// A holder that could not renew the Lease for this long gives it up, well before another operator may take it.
const RENEWED_WITHIN: Duration = Duration::from_secs(10);
const _: () = assert!(RENEWED_WITHIN.as_secs() < LASTS.as_secs());

/// On a Lease: the namespaces that its release looks after, separated by commas; absent if it looks after all.
pub(crate) const WATCHES_ANNOTATION: &str = "outrigger.dev/watches";

/// Where the Lease is, and who asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Election {
    /// Its namespace: the operator's own.
    pub namespace: String,
    /// Its name.
    pub lease: String,
    /// The name of this process in the Lease: its pod's name.
    pub identity: String,
    /// The namespaces that it looks after; all when empty. Other releases read it from the Lease.
    pub watches: Vec<String>,
}

/// A Lease that is held, with the task that renews it.
#[derive(Debug)]
pub(crate) struct Leadership {
    lost: watch::Receiver<bool>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Leadership {
    /// Waits until this process leads.
    ///
    /// # Errors
    /// The API server does not allow it to use the Lease.
    pub(crate) async fn won(client: Client, election: &Election) -> Result<Self, kube::Error> {
        let mut elector = Elector::new(client, election);
        tracing::info!(lease = election.lease, identity = election.identity, "waiting to lead");
        let renewed = elector.win().await?;
        tracing::info!(identity = election.identity, "leading");
        let ((lose, lost), (stop, stopped)) = (watch::channel(false), oneshot::channel());
        let task = tokio::spawn(async move {
            elector.hold(renewed, stopped).await;
            lose.send(true).ok();
        });
        Ok(Self { lost, stop, task })
    }

    /// Resolves when the Lease is lost, or when the task that renews it has ended.
    pub(crate) fn lost(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut lost = self.lost.clone();
        async move {
            // An error means that the channel is closed, because the task has ended.
            lost.wait_for(|lost| *lost).await.ok();
        }
    }

    /// Gives the Lease back, so that the next operator need not wait until it expires.
    pub(crate) async fn give_back(self) {
        let Self { lost: _, stop, task } = self;
        // This fails only if the task has ended, and then the Lease is lost already.
        stop.send(()).ok();
        if let Err(error) = task.await {
            tracing::warn!(%error, "the Lease's task ended");
        }
    }
}

/// The result of one attempt to hold the Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// This process holds it, and has just renewed it.
    Held,
    /// Another process holds it.
    Taken,
    /// Somebody else wrote it meanwhile; the next attempt reads who.
    Contended,
}

struct Elector {
    api: Api<Lease>,
    election: Election,
    seen: Sighting,
}

impl Elector {
    fn new(client: Client, election: &Election) -> Self {
        // Only a placeholder: each attempt reads the Lease before it decides.
        let seen = Sighting::new(None, Instant::now());
        Self { api: Api::namespaced(client, &election.namespace), election: election.clone(), seen }
    }

    /// Tries until this process holds the Lease; returns when the successful attempt began.
    async fn win(&mut self) -> Result<Instant, kube::Error> {
        loop {
            let began = Instant::now();
            match timeout_at(began + ATTEMPT, self.attempt()).await {
                Ok(Ok(Outcome::Held)) => return Ok(began),
                Ok(Ok(Outcome::Taken | Outcome::Contended)) => {}
                // Waiting does not help if the rights are missing.
                Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403) => {
                    return Err(kube::Error::Api(status));
                }
                Ok(Err(error)) => tracing::warn!(%error, "cannot read the Lease"),
                Err(_) => {
                    tracing::warn!(within = ?ATTEMPT, "the API server did not report who holds the Lease")
                }
            }
            sleep_until(began + EVERY).await;
        }
    }

    /// Renews the Lease until it is lost, or until `stop`, when it is given back.
    async fn hold(mut self, mut renewed: Instant, mut stop: oneshot::Receiver<()>) {
        let mut next = renewed + EVERY;
        loop {
            let end = renewed + RENEWED_WITHIN;
            tokio::select! {
                _ = &mut stop => return self.release().await,
                () = sleep_until(next.min(end)) => {}
            }
            let began = Instant::now();
            next = began + EVERY;
            match timeout_at(end.min(began + ATTEMPT), self.attempt()).await {
                Ok(Ok(Outcome::Held)) => renewed = began,
                Ok(Ok(Outcome::Taken)) => {
                    let holder = self.seen.holder();
                    tracing::error!(holder, "another operator holds the Lease");
                    return;
                }
                Ok(Ok(Outcome::Contended)) => {}
                Ok(Err(error)) => tracing::warn!(%error, "the Lease was not renewed"),
                Err(_) => {
                    tracing::warn!("the API server did not respond in time, and the Lease was not renewed")
                }
            }
            if renewed.elapsed() >= RENEWED_WITHIN {
                tracing::error!(within = ?RENEWED_WITHIN, "the Lease could not be renewed");
                return;
            }
        }
    }

    /// Reads the Lease, and takes or renews it if this process may.
    async fn attempt(&mut self) -> Result<Outcome, kube::Error> {
        let found = self.api.get_opt(&self.election.lease).await?;
        let now = Instant::now();
        self.seen.note(found, now);
        let written = match self.seen.next(&self.election.identity, now) {
            Move::Wait => return Ok(Outcome::Taken),
            Move::Create => {
                let name = Some(self.election.lease.clone());
                let annotations =
                    self.watches().map(|watches| [(WATCHES_ANNOTATION.to_owned(), watches)].into());
                let metadata = ObjectMeta { name, annotations, ..ObjectMeta::default() };
                let spec = serde_json::from_value(self.taken()).map_err(kube::Error::SerdeError)?;
                self.api.create(&PostParams::default(), &Lease { metadata, spec }).await
            }
            Move::Take => self.write(self.taken()).await,
            Move::Renew => self.write(json!({"renewTime": micros()})).await,
        };
        match written {
            Ok(lease) => {
                self.seen.note(Some(lease), now);
                Ok(Outcome::Held)
            }
            // Made, written or deleted by somebody else since it was read.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(Outcome::Contended),
            Err(error) => Err(error),
        }
    }

    /// What this process writes into a Lease that it takes over.
    fn taken(&self) -> Value {
        let transitions = self.seen.lease().and_then(|lease| lease.spec.as_ref()?.lease_transitions);
        let now = micros();
        json!({
            "holderIdentity": self.election.identity,
            "leaseDurationSeconds": LASTS.as_secs(),
            "acquireTime": now,
            "renewTime": now,
            "leaseTransitions": transitions.map_or(0, |count| count.saturating_add(1)),
        })
    }

    fn watches(&self) -> Option<String> {
        (!self.election.watches.is_empty()).then(|| self.election.watches.join(","))
    }

    /// Writes the Lease if it has not changed since it was read.
    async fn write(&self, spec: Value) -> Result<Lease, kube::Error> {
        let version = self.seen.lease().and_then(kube::ResourceExt::resource_version);
        let annotations = json!({WATCHES_ANNOTATION: self.watches()});
        let metadata = json!({"resourceVersion": version, "annotations": annotations});
        let patch = json!({"metadata": metadata, "spec": spec});
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        self.api.patch(&self.election.lease, &how, &Patch::Merge(&patch)).await
    }

    async fn release(&self) {
        let written = self.write(json!({"holderIdentity": null, "renewTime": micros()}));
        match timeout_at(Instant::now() + ATTEMPT, written).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the Lease was not released; it will expire"),
            Err(_) => tracing::warn!("the Lease was not released in time; it will expire"),
        }
    }
}

/// The present time, for people only: no decision depends on it.
fn micros() -> Value {
    json!(MicroTime(Timestamp::now()))
}

#[cfg(test)]
mod tests;
