//! Clients that write numbered records through a node port. Like a load balancer, they try the next node after a failure.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use tokio::task::JoinSet;

use crate::subject::{CHANGE, Subject};

const WRITERS: u64 = 2;
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(5);
/// This many more acknowledged writes count as progress.
const PROGRESS: usize = 10;

/// They write until they are dropped.
pub(crate) struct Writers {
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

#[derive(Clone, Default)]
struct State {
    acknowledged: BTreeSet<u64>,
    last_error: String,
}

impl Writers {
    /// `write` gets each number once, and succeeds if the program has acknowledged it.
    pub(crate) async fn start<F>(
        cluster: &Subject,
        write: impl Fn(SocketAddr, u64) -> F + Clone + Send + 'static,
    ) -> Result<Self>
    where
        F: Future<Output = Result<()>> + Send,
    {
        let port = node_port(cluster).await?;
        let nodes = "jsonpath={.items[*].status.addresses[?(@.type=='InternalIP')].address}";
        let nodes = cluster.kubectl.run(&["get", "nodes", "-o", nodes]).await?;
        let nodes: Vec<IpAddr> = nodes.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let state: Arc<Mutex<State>> = Arc::default();
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            let (state, write, nodes) = (Arc::clone(&state), write.clone(), nodes.clone());
            tasks.spawn(async move {
                let mut number = writer;
                for node in nodes.into_iter().cycle() {
                    loop {
                        tokio::time::sleep(PAUSE).await;
                        number += WRITERS;
                        let result =
                            tokio::time::timeout(TIMEOUT, write(SocketAddr::new(node, port), number)).await;
                        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
                        if let Err(error) = result.unwrap_or_else(|late| Err(late.into())) {
                            state.last_error = format!("{node}: {error:#}");
                            break;
                        }
                        state.acknowledged.insert(number);
                    }
                }
            });
        }
        let writers = Self { state, _tasks: tasks };
        writers.after_progress().await.map(|_| writers)
    }

    /// Waits for more acknowledged writes, and returns all.
    pub(crate) async fn after_progress(&self) -> Result<BTreeSet<u64>> {
        let state = || self.state.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let before = state().acknowledged.len();
        wait::until_ok("acknowledged writes", CHANGE, async || {
            let State { acknowledged, last_error } = state();
            ensure!(acknowledged.len() >= before + PROGRESS, "too few; the last error: {last_error}");
            Ok(acknowledged)
        })
        .await
    }
}

/// Fails with the acknowledged records that are not among those found.
pub(crate) fn ensure_kept(what: &str, acknowledged: &BTreeSet<u64>, found: &BTreeSet<u64>) -> Result<()> {
    let lost = Vec::from_iter(acknowledged.difference(found));
    ensure!(lost.is_empty(), "of {} acknowledged {what}, these are lost: {lost:?}", acknowledged.len());
    Ok(())
}

/// The node port of the leader Service's first port.
pub(crate) async fn node_port(cluster: &Subject) -> Result<u16> {
    service_field(cluster, "ports[0].nodePort").await?.parse().context("the node port")
}

/// A port on the leader Service's cluster IP.
pub(super) async fn service(cluster: &Subject, port: u16) -> Result<SocketAddr> {
    Ok(SocketAddr::new(service_field(cluster, "clusterIP").await?.parse()?, port))
}

async fn service_field(cluster: &Subject, field: &str) -> Result<String> {
    let name = format!("{}-leader", cluster.name);
    cluster.kubectl.run(&["get", "service", &name, "-o", &format!("jsonpath={{.spec.{field}}}")]).await
}
