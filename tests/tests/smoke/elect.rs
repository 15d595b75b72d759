//! `outrigger elect`. Its other process tests are in tests/ecosystem, and need Python packages.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_proto::v1::SingletonRequest;
use outrigger_settings::singleton::{ELECTION, VARIABLE};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::process::{Process, Spec};

use crate::fixture::started;

/// All processes of a run share a lock, and one of them leaves the session and ignores SIGTERM.
const PROGRAM: &str = r#"cd "$0"; exec 9>lock; flock -n 9 || echo OVERLAP >>runs
setsid sh -c "trap '' TERM; echo $1 >>runs; sleep 600" & wait"#;

fn candidate(cluster: &Cluster, place: usize, folder: &Path) -> Result<Process> {
    let member = cluster.member(place)?;
    let mut spec = Spec::new("wrapper", &binaries::outrigger()?, folder.join(format!("wrapper-{place}.log")))
        .argument("elect")
        .argument(ELECTION)
        .flag("--value", &member.name)
        .flag("--endpoint", format!("http://{}", member.client()))
        .flag("--socket", folder.join(format!("socket-{place}")));
    spec.environment.push((VARIABLE.into(), r#"{"graceSeconds":1}"#.into()));
    let spec = ["--", "sh", "-c", PROGRAM].into_iter().fold(spec, Spec::argument);
    Process::spawn(spec.argument(folder).argument(place.to_string()))
}

/// Waits until these members' programs have run, and the members report the candidates with these phases.
async fn reach(cluster: &Cluster, folder: &Path, runs: &str, queue: &[(usize, &str)]) -> Result<()> {
    let cluster_id = cluster.status(0).await?.cluster_id;
    let is_reached = async || {
        let found = fs::read_to_string(folder.join("runs"))?;
        ensure!(found == runs, "the runs are {found:?}");
        let response = cluster.member(2)?.admin()?.singleton(SingletonRequest { cluster_id }).await?;
        let found = response.into_inner().candidates;
        ensure!(found.len() == queue.len(), "the candidates are {found:?}");
        for (found, (place, phase)) in found.iter().zip(queue) {
            ensure!(found.member == cluster.member(*place)?.name && found.phase == *phase, "{found:?}");
        }
        Ok(())
    };
    cluster.seen("the expected candidates", is_reached).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_starts_only_after_the_last_process_of_a_stopped_or_killed_wrapper() -> Result<()> {
    let (folder, cluster) = started().await?;
    let folder = folder.path();
    let mut first = candidate(&cluster, 0, folder)?;
    reach(&cluster, folder, "0\n", &[(0, "verified")]).await?;
    let mut second = candidate(&cluster, 1, folder)?;
    reach(&cluster, folder, "0\n", &[(0, "verified"), (1, "standby")]).await?;
    first.terminate(STEP).await?;
    reach(&cluster, folder, "0\n1\n", &[(1, "verified")]).await?;
    let _third = candidate(&cluster, 2, folder)?;
    second.kill()?;
    reach(&cluster, folder, "0\n1\n2\n", &[(2, "verified")]).await
}
