use outrigger_resources::cluster::build::LEADER_LABEL;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::*;
use crate::controller::router::labeler::{HEAD_START, Labeler, REQUEST_TIMEOUT, SUCCESSOR_WAIT};
use crate::controller::router::listener::Reported;

/// The list, the stamps and the leader's label.
const MOVE: Duration = ROUND_TRIP.saturating_mul(3);
/// Longer than any wait of the labeler.
const SETTLE: Duration = Duration::from_secs(60);

/// One replica's labeler.
struct Replica {
    reports: watch::Sender<Reported>,
    pod_changes: watch::Sender<Vec<String>>,
    errors: watch::Receiver<Option<String>>,
    task: JoinHandle<()>,
}

impl Replica {
    async fn start(server: &Server, holds_lease: bool) -> Self {
        Self::with_delays(server, holds_lease, |_| ROUND_TRIP).await
    }

    /// `delay` gives the time that each request takes on the first, second and later connections.
    async fn with_delays(server: &Server, holds_lease: bool, delay: fn(usize) -> Duration) -> Self {
        let mut target = target(cluster("pg", "leader"));
        let live = server.api.get(&format!("{CLUSTERS}/pg"));
        target.is_gated = live.is_some_and(|live| live["status"]["leaderService"]["gated"] == true);
        let (client, server, connections) = (server.api.client(), server.clone(), AtomicUsize::new(0));
        let connect = move || Ok(server.client(delay(connections.fetch_add(1, Ordering::Relaxed))));
        let owners = Owners::new(client.clone(), None);
        let router = Router::new(client, LabelClient::new(connect).unwrap(), owners, Lifetimes::default());
        router.set_holds_lease(holds_lease);
        let (reports, reported) = watch::channel(Reported::default());
        let (pod_versions, pod_changes) = watch::channel(Vec::new());
        let (errors, label_errors) = watch::channel(None);
        let task = tokio::spawn(async move {
            let target = &target;
            Labeler { shared: &router.shared, target, reported, pod_changes, errors }.run().await;
        });
        sleep(SETTLE).await;
        Self { reports, pod_changes: pod_versions, errors: label_errors, task }
    }

    fn report(&self, version: u64, pod: Option<&str>) {
        let leader = pod.map_or(Leader::Unknown, |pod| Leader::Pod(pod.to_owned()));
        self.reports.send_replace(Reported { leader, version });
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Server {
    /// Two voters and a learner. `pg-0` was labeled as the leader at version 1.
    async fn routed() -> Self {
        let server = Self::new();
        ["pg-0", "pg-1", "pg-learners-0"].into_iter().for_each(|pod| server.create(pod));
        let replica = Replica::start(&server, true).await;
        replica.report(1, Some("pg-0"));
        server.until_selected(&["pg-0"]).await;
        server
    }

    fn create(&self, pod: &str) {
        let label = if pod.contains("learners") { LEARNER_LABEL } else { CLUSTER_LABEL };
        let metadata = json!({"name": pod, "uid": pod, "labels": {label: "pg"}});
        self.api.put(&format!("{PODS}/{pod}"), json!({"metadata": metadata}));
    }

    fn selected(&self) -> Vec<String> {
        let pods = self.api.list(PODS).into_iter();
        let selected = pods.filter(|pod| pod["metadata"]["labels"][LEADER_LABEL] == "pg");
        selected.map(|pod| pod["metadata"]["name"].as_str().unwrap().to_owned()).collect()
    }

    /// Returns how long it took, rounded down to whole round trips.
    async fn until_selected(&self, pods: &[&str]) -> Duration {
        let start = Instant::now();
        until(|| self.selected() == pods).await;
        ROUND_TRIP * u32::try_from(start.elapsed().as_millis() / ROUND_TRIP.as_millis()).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn the_holder_moves_the_label_in_three_round_trips_and_the_other_replica_writes_nothing() {
    let server = Server::routed().await;
    let replicas = [Replica::start(&server, true).await, Replica::start(&server, false).await];
    let writes = server.api.writes();
    replicas.iter().for_each(|replica| replica.report(2, Some("pg-learners-0")));
    assert_eq!(server.until_selected(&["pg-learners-0"]).await, MOVE);
    sleep(SETTLE).await;
    assert_eq!(server.api.writes() - writes, 3);

    let requests = server.requests.load(Ordering::Relaxed);
    replicas.iter().for_each(|replica| replica.report(3, Some("pg-learners-0")));
    sleep(SETTLE).await;
    assert_eq!(server.requests.load(Ordering::Relaxed), requests, "only the version has changed");
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_the_lease_gives_the_holder_one_head_start_for_a_failover() {
    let server = Server::routed().await;
    let replica = Replica::start(&server, false).await;
    replica.report(2, None);
    assert_eq!(server.until_selected(&[]).await, HEAD_START + ROUND_TRIP * 2);
    sleep(Duration::from_secs(3)).await;
    replica.report(3, Some("pg-1"));
    assert_eq!(server.until_selected(&["pg-1"]).await, MOVE);
}

#[tokio::test(start_paused = true)]
async fn a_second_change_during_the_list_is_written_in_the_same_move() {
    let server = Server::routed().await;
    let replica = Replica::start(&server, true).await;
    replica.report(2, None);
    sleep(ROUND_TRIP / 2).await;
    replica.report(3, Some("pg-1"));
    assert!(server.until_selected(&["pg-1"]).await < MOVE);
}

#[tokio::test(start_paused = true)]
async fn a_terminating_leader_keeps_its_label_briefly_so_that_one_move_suffices() {
    for has_successor in [true, false] {
        let server = Server::routed().await;
        let replica = Replica::start(&server, true).await;
        let path = format!("{PODS}/pg-0");
        let mut pod = server.api.get(&path).unwrap();
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        server.api.put(&path, pod);
        let writes = server.api.writes();
        replica.report(2, None);
        if has_successor {
            sleep(SUCCESSOR_WAIT).await;
            replica.report(3, Some("pg-1"));
            server.until_selected(&["pg-1"]).await;
        } else {
            assert_eq!(server.until_selected(&[]).await, SUCCESSOR_WAIT + ROUND_TRIP * 2);
        }
        assert_eq!(server.api.writes() - writes, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn with_gates_the_former_leader_stays_selected_until_the_next_one_is() {
    let server = Server::routed().await;
    let mut gated = cluster("pg", "leader");
    gated["status"]["leaderService"]["gated"] = json!(true);
    server.api.put(&format!("{CLUSTERS}/pg"), gated);
    let replica = Replica::start(&server, true).await;
    replica.report(2, None);
    sleep(SETTLE).await;
    assert_eq!(server.selected(), ["pg-0"]);
    replica.report(3, Some("pg-1"));
    until(|| server.selected() != ["pg-0"]).await;
    assert_eq!(server.selected(), ["pg-0", "pg-1"]);
    server.until_selected(&["pg-1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_swallowed_connection_costs_one_timeout() {
    let server = Server::routed().await;
    let delay = |connection| if connection == 0 { SETTLE * 60 } else { ROUND_TRIP };
    let replica = Replica::with_delays(&server, false, delay).await;
    replica.report(2, Some("pg-1"));
    assert_eq!(server.until_selected(&["pg-1"]).await, HEAD_START + REQUEST_TIMEOUT + MOVE);
    until(|| replica.errors.borrow().is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn an_api_server_that_is_slower_than_the_timeout_still_gets_the_label() {
    let server = Server::routed().await;
    let replica = Replica::with_delays(&server, true, |_| REQUEST_TIMEOUT * 3).await;
    replica.report(2, Some("pg-1"));
    server.until_selected(&["pg-1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lags_writes_nothing_until_its_version_has_caught_up() {
    let server = Server::routed().await;
    let (current, lagging) = (Replica::start(&server, true).await, Replica::start(&server, false).await);
    current.report(5, Some("pg-1"));
    server.until_selected(&["pg-1"]).await;
    let writes = server.api.writes();
    lagging.report(4, Some("pg-0"));
    sleep(SETTLE).await;
    assert_eq!(server.api.writes(), writes);
    lagging.report(6, Some("pg-0"));
    server.until_selected(&["pg-0"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_missed_an_edit_of_the_source_writes_nothing() {
    let server = Server::new();
    server.create("pg-0");
    server.api.put(&format!("{CLUSTERS}/pg"), cluster("pg", "edited"));
    let replica = Replica::start(&server, true).await;
    replica.report(1, Some("pg-0"));
    sleep(SETTLE).await;
    assert_eq!(server.api.writes(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_new_leader_is_not_labeled_while_the_former_one_keeps_its_label() {
    let server = Server::routed().await;
    server.api.refuse(&format!("{PODS}/pg-0"), 403);
    let replica = Replica::start(&server, true).await;
    replica.report(2, Some("pg-1"));
    sleep(SETTLE).await;
    assert_eq!(server.selected(), ["pg-0"]);
    assert_eq!(replica.errors.borrow().as_deref(), Some("labeling pod pg-0: as the test asks"));
    server.api.allow(&format!("{PODS}/pg-0"));
    server.until_selected(&["pg-1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_the_list_has_missed_is_stamped_before_the_leader_is_labeled() {
    let server = Server::routed().await;
    let replica = Replica::start(&server, true).await;
    replica.report(2, Some("pg-1"));
    sleep(ROUND_TRIP * 3 / 2).await;
    server.create("pg-learners-1");
    server.until_selected(&["pg-1"]).await;
    let created = server.api.get(&format!("{PODS}/pg-learners-1")).unwrap();
    assert!(created["metadata"]["annotations"]["outrigger.dev/leader-stamp"].is_string(), "{created}");
}

#[tokio::test(start_paused = true)]
async fn a_terminating_leader_keeps_its_label_and_a_recreated_one_gets_it_again() {
    let (server, path) = (Server::routed().await, format!("{PODS}/pg-0"));
    let replica = Replica::start(&server, true).await;
    let mut terminating = server.api.get(&path).unwrap();
    terminating["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    server.api.put(&path, terminating);
    replica.report(1, Some("pg-0"));
    sleep(SETTLE).await;
    assert_eq!(server.selected(), ["pg-0"]);
    server.create("pg-0");
    replica.pod_changes.send_replace(Vec::new());
    assert_eq!(server.until_selected(&["pg-0"]).await, MOVE);
}
