//! Members compare their replicas of the state machine, and report those that differ.

mod replica;

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_proto::v1;
use outrigger_proto::v1::divergence::Side;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::{client, connected};
use outrigger_tests::local_runner::LocalRunner;
use outrigger_tests::{binaries, wait};

use self::replica::{ODD_RESULT, ODD_STATE, Replica, TOO_LARGE};

const REPORTED_WITHIN: Duration = Duration::from_secs(10);
const RESULTS_COMPARED: &str = "outrigger_app_compared_command{kind=\"result\"}";
const STATES_COMPARED: &str = "outrigger_app_compared_command{kind=\"state\"}";
/// A command of this size makes a save due.
const LARGE_BYTES: usize = 100_000;

async fn cluster(folder: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 3).await?;
    cluster.has_apps = true;
    cluster.extra_flags.push("--app-limit-bytes=1MiB".to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok(cluster)
}

async fn replicas(cluster: &Cluster, odd: usize) -> Result<Vec<Replica>> {
    let members = cluster.members.iter().enumerate();
    let replicas = members.map(|(place, member)| Replica::start(member.app(), place == odd)).collect();
    connected(cluster).await?;
    Ok(replicas)
}

/// Returns the command's number.
async fn propose(cluster: &Cluster, place: usize, command: &[u8]) -> Result<u64> {
    let client = client(cluster.member(place)?.app())?;
    let request =
        v1::ProposeRequest { command: Bytes::copy_from_slice(command), ..v1::ProposeRequest::default() };
    let propose = async || client.clone().propose(request.clone()).await;
    Ok(wait::until_ok("an applied command", STEP, propose).await?.into_inner().number)
}

async fn application(cluster: &Cluster, place: usize) -> Result<v1::ApplicationStatus> {
    cluster.status(place).await?.application.context("no application status")
}

/// Waits until the member reports that it is on this side, against this many voters.
async fn reported(cluster: &Cluster, place: usize, side: Side, peers: usize) -> Result<v1::Divergence> {
    let probe = async || {
        let found = application(cluster, place).await?.divergence.context("no report")?;
        ensure!(found.side() == side && found.peers.len() == peers, "{found:?}");
        Ok(found)
    };
    wait::until_ok(&format!("a report of member {place}"), REPORTED_WITHIN, probe).await
}

/// Waits until every member has compared up to this command, and reports nothing.
async fn agreed(cluster: &Cluster, metric: &str, number: u64) -> Result<()> {
    for (place, member) in cluster.members.iter().enumerate() {
        let probe = async || {
            let compared = member.metric(metric).await?;
            let found = application(cluster, place).await?.divergence;
            ensure!(compared >= number && found.is_none(), "{metric} is {compared}, {found:?}");
            Ok(())
        };
        cluster.seen(&format!("{} to agree up to {number}", member.name), probe).await?;
    }
    Ok(())
}

async fn saved(cluster: &Cluster, number: u64) -> Result<()> {
    for place in 0..cluster.members.len() {
        let probe = async || {
            ensure!(application(cluster, place).await?.snapshot_command >= number, "it is not saved");
            Ok(())
        };
        cluster.seen("a saved state", probe).await?;
    }
    Ok(())
}

/// Proposes one command after the other, so that the replicas are never idle, until `until` ends.
async fn under_load<T>(cluster: &Cluster, until: impl Future<Output = Result<T>>) -> Result<T> {
    async fn load(cluster: &Cluster) -> Result<Infallible> {
        loop {
            propose(cluster, 0, b"load").await?;
        }
    }
    tokio::select! {
        failed = load(cluster) => match failed? {},
        outcome = until => outcome,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outvoted_leader_is_named_and_saves_nothing_until_its_replica_is_rebuilt() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = cluster(folder.path()).await?;
    let odd = cluster.leader().await?;
    let (other, name) = ((odd + 1) % 3, cluster.member(odd)?.name.clone());
    let mut replicas = replicas(&cluster, odd).await?;
    agreed(&cluster, RESULTS_COMPARED, propose(&cluster, other, TOO_LARGE).await?).await?;

    // The odd result arrives together with the state, before any periodic comparison.
    let first = propose(&cluster, other, &[ODD_RESULT, &vec![0; LARGE_BYTES]].concat()).await?;
    saved(&cluster, first).await?;
    let found = reported(&cluster, odd, Side::Minority, 2).await?;
    ensure!((found.command, found.in_state) == (first, false), "{found:?}");
    ensure!(reported(&cluster, other, Side::Majority, 1).await?.peers == [name.as_str()]);
    let series = format!("outrigger_app_diverged_command{{peer=\"{name}\"}}");
    ensure!(cluster.member(other)?.metric(&series).await? == first);
    ensure!(cluster.member(odd)?.metric("outrigger_app_outvoted").await? == 1);
    let line =
        format!("has diverged: this replica differs from {name}, first in the result of command {first}");
    // The status may show a report before it is logged.
    let process = cluster.member(other)?.process.as_ref().context("the member is down")?;
    cluster.seen(&line, async || process.log().contains(&line).then_some(()).context("not logged")).await?;

    let asked = replicas[odd].asked_to_save();
    let last = propose(&cluster, other, &vec![0; LARGE_BYTES]).await?;
    saved(&cluster, last).await?;
    ensure!(replicas[odd].asked_to_save() == asked, "it was asked again");
    ensure!(cluster.member(odd)?.metric("outrigger_app_snapshots_saved_total").await? == 0);

    // Restarting the sidecar does not repair the replica.
    cluster.kill(odd)?;
    cluster.spawn(odd)?;
    connected(&cluster).await?;
    ensure!(reported(&cluster, odd, Side::Minority, 2).await?.command == first);

    replicas[odd] = Replica::start(cluster.member(odd)?.app(), false);
    agreed(&cluster, STATES_COMPARED, last).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarts_raise_no_alarm_and_a_state_that_differs_is_found_under_load() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = cluster(folder.path()).await?;
    let mut replicas = replicas(&cluster, 2).await?;
    saved(&cluster, propose(&cluster, 0, &vec![0; LARGE_BYTES]).await?).await?;
    let before = propose(&cluster, 0, b"before").await?;
    replicas[1] = Replica::start(cluster.member(1)?.app(), false);
    cluster.kill(2)?;
    cluster.spawn(2)?;
    under_load(&cluster, agreed(&cluster, STATES_COMPARED, before + 1)).await?;
    for place in 0..3 {
        let log = cluster.member_mut(place)?.process()?.log();
        ensure!(!log.contains("diverge") && !log.contains("differs"), "{log}");
    }

    let first = propose(&cluster, 0, ODD_STATE).await?;
    let found = under_load(&cluster, reported(&cluster, 2, Side::Minority, 2)).await?;
    ensure!(found.in_state && found.command >= first, "{found:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_learner_is_compared_beside_a_voter_that_does_not_compare() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = cluster(folder.path()).await?;
    let learner = cluster.add_learners(1).await?.start;
    cluster.extra_flags.push("--app-detect-divergence=false".to_owned());
    cluster.kill(2)?;
    cluster.spawn(2)?;
    let _replicas = replicas(&cluster, learner).await?;
    let first = propose(&cluster, 0, ODD_STATE).await?;
    let found = reported(&cluster, learner, Side::Minority, 2).await?;
    ensure!((found.command, found.in_state) == (first, true), "{found:?}");
    ensure!(!found.peers.contains(&cluster.member(2)?.name));
    for voter in 0..3 {
        ensure!(application(&cluster, voter).await?.divergence.is_none());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_python_replicas_with_three_answers_degrade_the_local_cluster() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let manifest = folder.path().join("seats.yaml");
    let spec = "spec: {replicas: 3, application: {}}";
    std::fs::write(
        &manifest,
        format!("apiVersion: outrigger.dev/v1alpha1\nkind: RaftCluster\nmetadata: {{name: seats}}\n{spec}\n"),
    )?;
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let app = format!(
        "PYTHONHASHSEED=${{POD_NAME##*-}} PYTHONPATH='{}' exec '{}' '{}'",
        root.join("sidecar/clients/python").display(),
        binaries::client_in("application-python")?.display(),
        root.join("tests/tests/processes/divergence/seats.py").display(),
    );
    let runner = LocalRunner::start_with(&manifest, folder.path(), &["--app", &app])?;
    let expected = "the state machines of seats-0, seats-1, seats-2 differ, first in the result of command 1; no majority agrees";
    let probe = async || {
        let table = runner.verb("status", &[]).await?;
        ensure!(["StateMachineDiverged", expected].iter().all(|text| table.contains(text)), "{table}");
        ensure!(runner.view().await?.status.phase == "Degraded");
        Ok(())
    };
    wait::until_ok("the condition", STEP, probe).await?;
    runner.stop().await
}
