//! The operator's loop: watches say when to look; each cluster has one pass at a time, and longer waits after each failure.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::{join_all, join3};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::client::ClientBuilder;
use kube::runtime::controller::{Action, Config, Controller, Error};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt as _};
use outrigger_kube::with_deadline;
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::cluster::build::{CLUSTER_LABEL, LEARNER_LABEL, Settings};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::timeout;
use tower::util::MapRequestLayer;

use super::http;
use super::metrics::{Metrics, Outcome};
use super::readers::Readers;
use super::scopes::{check_scopes, scopes, until_readable};
use crate::controller::leader::leadership::{Election, Leadership};
use crate::controller::leader::owners::Owners;
use crate::controller::objects::errors::{ControllerError, PassError};
use crate::controller::objects::events::{self, Teller};
use crate::controller::objects::watched::{Seen, api};
use crate::controller::reconcile::backups::watch_backups;
use crate::controller::reconcile::pass::{Memory, Tools, pass};
use crate::controller::reconcile::requeue::{
    CONCURRENCY, FIRST_BACKOFF, LONGEST_BACKOFF, Passes, Requeue, backoff, paced,
};
use crate::controller::reconcile::rollout_slots::RolloutSlots;
use crate::controller::router::{LabelClient, Router};
use crate::controller::users::{UserIndex, watch_users};

/// The time limit of a pass; each call to a member has its own deadline of a few seconds.
const LONGEST_PASS: Duration = Duration::from_secs(60);
/// The wait until the next pass while a cluster's namespace is being deleted.
const WHILE_A_NAMESPACE_GOES: Duration = Duration::from_secs(15);
/// How long the network plugin may take to add a new operator pod to the NetworkPolicy rules of every node.
const NETWORK_POLICY_DELAY: Duration = Duration::from_secs(10);

/// How to run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The namespaces to look after; all when empty.
    pub namespaces: Vec<String>,
    /// What children are made with.
    pub settings: Settings,
    /// How long certificates are valid.
    pub lifetimes: Lifetimes,
    /// How many clusters restart outdated pods at once.
    pub rolls_at_once: NonZeroU16,
    /// Where probes and metrics are served.
    pub http: SocketAddr,
    /// How one of several operators is chosen to act; `None` if there is only this one.
    pub election: Option<Election>,
}

/// What is kept of one cluster.
#[derive(Debug, Default)]
struct Kept {
    memory: Memory,
    failures: u32,
    requeue: Option<Requeue>,
}

/// Namespace and name.
type Key = (String, String);

struct Shared {
    tools: Arc<Tools>,
    metrics: Arc<Metrics>,
    kept: Mutex<HashMap<Key, Arc<Mutex<Kept>>>>,
    passes: Passes,
    readers: Readers,
    /// Dropped last, when no reconcile of a cluster runs any more.
    _running: Option<oneshot::Sender<()>>,
}

impl Shared {
    /// Removes a deleted cluster from memory and from the metrics.
    async fn forget(&self, key: Key) {
        self.readers.set(key.clone(), BTreeSet::new());
        let Some(kept) = self.kept.lock().await.remove(&key) else { return };
        let mut kept = kept.lock().await;
        let place = (key.0.as_str(), key.1.as_str());
        self.metrics.moved(kept.memory.phase.take(), None);
        self.metrics.judged(place, &std::mem::take(&mut kept.memory.conditions), &[]);
        self.metrics.backed_up(place, None);
        self.metrics.files.set(place, None);
        self.passes.forget(&mut kept.requeue);
        self.tools.rolls.leave(place);
    }
}

/// Runs until SIGTERM or SIGINT.
///
/// # Errors
/// There is no API server, it does not know the resource, a port is taken, or access to the Lease is denied.
pub async fn run(options: Options) -> Result<(), ControllerError> {
    #[cfg(feature = "fail-points")]
    let _places = crate::controller::objects::fail_point::read();
    let metrics = Arc::new(Metrics::default());
    let router = Arc::new(router(&options, &metrics).await?);
    http::serve(options.http, Arc::clone(&metrics), Arc::clone(&router)).await?;
    let client =
        client(config().await?, &metrics).map_err(|error| ControllerError::Config(Box::new(error)))?;
    let stop = stop_signal()?;
    // The router has its own task, so that it runs until the process ends, also while the last reconciles finish.
    let (routing, namespaces) = (Arc::clone(&router), options.namespaces.clone());
    tokio::spawn(async move { routing.run(&scopes(&namespaces)).await });
    let operator = Operator { client, options: &options, metrics, router, stop, started: Instant::now() };
    let Some(election) = &options.election else {
        operator.metrics.leads();
        operator.router.set_holds_lease(true);
        return look_after(operator, None).await;
    };
    campaign(operator, lease_client().await?, election).await
}

async fn router(options: &Options, metrics: &Arc<Metrics>) -> Result<Router, ControllerError> {
    let (config, metrics) = (config().await?, Arc::clone(metrics));
    let connect = move || client(config.clone(), &metrics);
    let invalid = |error| ControllerError::Config(Box::new(error));
    let client = connect().map_err(invalid)?;
    let owners = Owners::new(client.clone(), options.election.as_ref());
    Ok(Router::new(client, LabelClient::new(connect).map_err(invalid)?, owners, options.lifetimes))
}

/// What outlasts a term as the leader. Each term starts without any other state, as a new process would.
#[derive(Clone)]
struct Operator<'a> {
    client: Client,
    options: &'a Options,
    metrics: Arc<Metrics>,
    router: Arc<Router>,
    stop: watch::Receiver<bool>,
    started: Instant,
}

/// Alternates between standby and leading until the operator is stopped.
async fn campaign(
    operator: Operator<'_>,
    lease_client: Client,
    election: &Election,
) -> Result<(), ControllerError> {
    loop {
        let leadership = tokio::select! {
            biased;
            () = stopped(operator.stop.clone()) => return Ok(()),
            won = Leadership::won(lease_client.clone(), election) => won.map_err(|error| ControllerError::Lease(Box::new(error)))?,
        };
        operator.metrics.leads();
        operator.router.set_holds_lease(true);
        let lost = leadership.lost();
        let (running, finished) = oneshot::channel();
        // Dropping the controllers aborts their reconciles. A graceful shutdown would let them act beside the next leader.
        tokio::select! {
            biased;
            () = lost => {}
            ended = look_after(operator.clone(), Some(running)) => {
                leadership.give_back().await;
                return ended;
            }
        }
        operator.router.set_holds_lease(false);
        // An aborted task runs until its next await, and could still set a gauge.
        finished.await.ok();
        operator.metrics.stands_by();
        tracing::warn!(lease = election.lease, "lost the Lease; returning to standby");
    }
}

/// Turns true on SIGTERM or SIGINT.
fn stop_signal() -> Result<watch::Receiver<bool>, ControllerError> {
    let mut terminate = signal(SignalKind::terminate()).map_err(ControllerError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(ControllerError::Signals)?;
    let (stop, stopped) = watch::channel(false);
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("stopping");
        stop.send(true).ok();
        // The sender is kept until nobody waits for the signal any more.
        stop.closed().await;
    });
    Ok(stopped)
}

/// How the API server is reached.
async fn config() -> Result<kube::Config, ControllerError> {
    let inferred = kube::Config::infer().await;
    inferred.map_err(|error| ControllerError::Config(Box::new(kube::Error::InferConfig(error))))
}

/// A client for the Lease alone, with its own connection and shorter timeouts than a watch needs.
async fn lease_client() -> Result<Client, ControllerError> {
    const PATIENCE: Duration = Duration::from_secs(4);
    let mut config = config().await?;
    (config.connect_timeout, config.read_timeout, config.write_timeout) =
        (Some(PATIENCE), Some(PATIENCE), Some(PATIENCE));
    Client::try_from(config).map_err(|error| ControllerError::Config(Box::new(error)))
}

/// A client that counts its calls and gives each a deadline.
fn client(config: kube::Config, metrics: &Arc<Metrics>) -> Result<Client, kube::Error> {
    let metrics = Arc::clone(metrics);
    let counting = MapRequestLayer::new(move |request| {
        metrics.called(&request);
        request
    });
    Ok(with_deadline(ClientBuilder::try_from(config)?.with_layer(&counting).build()))
}

/// Runs passes over all clusters until `stop`; a running pass is finished first.
async fn look_after(
    operator: Operator<'_>,
    running: Option<oneshot::Sender<()>>,
) -> Result<(), ControllerError> {
    let Operator { client, options, metrics, router, stop, started } = operator;
    let scopes = scopes(&options.namespaces);
    match check_scopes(&client, &scopes).await {
        // The API server has just granted the Lease, so it is reachable. Each scope is retried below.
        Err(error @ ControllerError::Unavailable(_)) if options.election.is_some() => {
            tracing::warn!(error = outrigger_text::error_chain(&error), "waiting for the API server");
        }
        checked => checked?,
    }
    let instance =
        options.election.as_ref().map_or("outrigger-operator", |election| election.identity.as_str());
    let teller = Teller::new(client.clone(), instance);
    let (settings, lifetimes) = (options.settings.clone(), options.lifetimes);
    let (rolls, owners) =
        (RolloutSlots::new(options.rolls_at_once), Owners::new(client.clone(), options.election.as_ref()));
    let (users, admitted_by) = (UserIndex::default(), started + NETWORK_POLICY_DELAY);
    let tools =
        Arc::new(Tools { client, settings, lifetimes, teller, rolls, owners, users, router, admitted_by });
    let shared = Arc::new(Shared {
        tools,
        metrics,
        kept: Mutex::default(),
        passes: Passes::default(),
        readers: Readers::default(),
        _running: running,
    });
    let concurrency = concurrency(scopes.len());
    let watches = scopes.iter().map(|scope| async {
        // One that was deleted may come back, with the operator's rights in it.
        let is_readable = tokio::select! {
            () = until_readable(&shared.tools.client, *scope) => true,
            () = stopped(stop.clone()) => false,
        };
        if is_readable {
            let clusters = watch_scope(Arc::clone(&shared), *scope, concurrency, stop.clone());
            let backups = watch_backups(Arc::clone(&shared.tools), *scope, stopped(stop.clone()));
            let users = watch_users(&shared.tools.client, &shared.tools.users, *scope, stopped(stop.clone()));
            join3(clusters, backups, users).await;
        }
    });
    join_all(watches).await;
    Ok(())
}

async fn stopped(mut stop: watch::Receiver<bool>) {
    stop.wait_for(|stop| *stop).await.ok();
}

/// How many passes run at the same time in each of `scopes` scopes.
fn concurrency(scopes: usize) -> u16 {
    let scopes = u16::try_from(scopes).unwrap_or(u16::MAX).max(1);
    (CONCURRENCY / scopes).max(1)
}

/// Looks after one namespace, or after all, until it is told to stop.
async fn watch_scope(
    shared: Arc<Shared>,
    namespace: Option<&str>,
    concurrency: u16,
    stop: watch::Receiver<bool>,
) {
    let client = &shared.tools.client;
    let clusters: Api<Seen> = api(client, namespace);
    let sets: Api<StatefulSet> = api(client, namespace);
    let pods: Api<Pod> = api(client, namespace);
    // Only their metadata is sent, and none of it is kept.
    let secrets: Api<Seen<Secret>> = api(client, namespace);
    let config_maps: Api<Seen<ConfigMap>> = api(client, namespace);
    let (for_secrets, for_config_maps) = (Arc::clone(&shared), Arc::clone(&shared));
    let labelled = watcher::Config::default().labels(CLUSTER_LABEL);
    tracing::info!(namespace, "watching RaftClusters");
    Controller::new(clusters, watcher::Config::default())
        .owns(sets, labelled.clone())
        .watches(pods.clone(), labelled, |pod| cluster_of(&pod))
        .watches(pods, watcher::Config::default().labels(LEARNER_LABEL), |pod| cluster_of(&pod))
        .watches(secrets, watcher::Config::default(), move |secret| for_secrets.readers.of(&secret))
        .watches(config_maps, watcher::Config::default(), move |map| for_config_maps.readers.of(&map))
        .with_config(Config::default().concurrency(concurrency).debounce(Duration::from_millis(100)))
        .graceful_shutdown_on(stopped(stop))
        .run(reconcile, |_, _, _| Action::requeue(LONGEST_BACKOFF), Arc::clone(&shared))
        .for_each(|outcome| {
            let shared = Arc::clone(&shared);
            async move {
                match outcome {
                    Ok(_) => {}
                    // This error is the only report of a deletion.
                    Err(Error::ObjectNotFound(gone)) => {
                        shared.forget((gone.namespace.clone().unwrap_or_default(), gone.name.clone())).await;
                    }
                    Err(error) => tracing::debug!(%error, "the watch was interrupted"),
                }
            }
        })
        .await;
}

/// The RaftCluster that a pod belongs to, by its label.
fn cluster_of(pod: &Pod) -> Option<ObjectRef<Seen>> {
    let name = pod.labels().get(CLUSTER_LABEL).or(pod.labels().get(LEARNER_LABEL))?;
    Some(ObjectRef::new(name).within(pod.namespace()?.as_str()))
}

async fn reconcile(cluster: Arc<Seen>, shared: Arc<Shared>) -> Result<Action, PassError> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let key = (namespace.clone(), name.clone());
    let kept = Arc::clone(shared.kept.lock().await.entry(key.clone()).or_default());
    let mut kept = kept.lock().await;
    let (began, was, before) = (Instant::now(), kept.memory.phase, kept.memory.conditions.clone());
    let passing = pass(&shared.tools, (&namespace, &name), &mut kept.memory);
    // A call that hangs must not hold up a cluster for ever.
    let outcome = match timeout(LONGEST_PASS, passing).await {
        Ok(outcome) => outcome,
        Err(_) => Err(PassError::Hangs(LONGEST_PASS)),
    };
    let passed = |outcome| shared.metrics.passed(outcome, began.elapsed());
    // Also after a pass that failed: the next one compares with what is remembered now.
    shared.metrics.moved(was, kept.memory.phase);
    shared.metrics.judged((&namespace, &name), &before, &kept.memory.conditions);
    shared.metrics.backed_up((&namespace, &name), kept.memory.backup.as_ref());
    shared.metrics.files.set((&namespace, &name), kept.memory.files.as_ref());
    shared.readers.set(key.clone(), kept.memory.inputs.names.clone());
    match outcome {
        Ok(Some(again)) => {
            passed(Outcome::Done);
            kept.failures = 0;
            let others = shared.passes.note(&mut kept.requeue, again);
            Ok(Action::requeue(paced(again, others, shared.passes.took(began.elapsed()))))
        }
        Ok(None) => {
            passed(Outcome::Done);
            drop(kept);
            shared.forget(key).await;
            Ok(Action::await_change())
        }
        Err(PassError::Unreadable(error)) => {
            passed(Outcome::Failed);
            let error = error.to_string();
            tracing::error!(
                namespace,
                name,
                error,
                "this RaftCluster cannot be parsed and is not reconciled"
            );
            shared.tools.teller.tell(&*cluster, vec![events::unreadable(&error)]).await;
            Ok(Action::await_change())
        }
        // Kubernetes deletes the rest of the cluster; a later pass checks whether it has.
        Err(error) if error.is_namespace_going() => {
            passed(Outcome::Done);
            tracing::debug!(namespace, name, "its namespace is being deleted");
            Ok(Action::requeue(WHILE_A_NAMESPACE_GOES))
        }
        // Somebody else wrote meanwhile: no fault.
        Err(error) if error.is_conflict() => {
            passed(Outcome::Conflict);
            Ok(Action::requeue(FIRST_BACKOFF))
        }
        Err(error) => {
            passed(Outcome::Failed);
            let wait = backoff(kept.failures);
            kept.failures = kept.failures.saturating_add(1);
            let said = outrigger_text::error_chain(&error);
            tracing::warn!(namespace, name, error = said, again_in = ?wait, "reconcile failed");
            Ok(Action::requeue(wait))
        }
    }
}

#[cfg(test)]
mod tests;
