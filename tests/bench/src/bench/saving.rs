//! Measures puts while an application's large state is saved, against the same load without a save.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use outrigger_storage::snapshot_store::snapshot_dir;
use outrigger_tests::cluster::{Cluster, ClusterMember};

use super::applications::{Language, SAVE_BEGAN, with_apps};
use super::table::{Better, Table};
use super::throughput::{label, plan, record};
use super::{Group, Kind, Run, Side, System, order};
use crate::load::{self, Action, Caller};

const CLIENTS: u32 = 64;
/// The size of the commands that make a save due.
const PADDING_BYTES: u64 = 64 << 10;
/// Each poll opens a connection to the measured leader, so they are rare.
const POLL: Duration = Duration::from_millis(50);
const DEADLINE: Duration = Duration::from_secs(300);

/// Measures every Outrigger executable, each repetition on a fresh cluster.
pub(super) async fn saving(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("saving", ["without a save", "during a save"].map(String::from).into());
    for repetition in 0..run.options.repetitions(Group::Saving) {
        for place in order(repetition, sides.len()) {
            let is_wanted =
                |side: &&Side| side.kind == Kind::Outrigger && run.options.wants_at(Group::Saving, place);
            let Some(side) = sides.get(place).filter(is_wanted) else { continue };
            let folder = run.fresh_folder();
            measure(&mut run, side, &folder).await?;
            std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
        }
    }
    Ok(run.table)
}

async fn measure(run: &mut Run, side: &Side, folder: &Path) -> Result<()> {
    let state_bytes = run.options.saved_mib << 20;
    let limit_bytes = 2 * state_bytes;
    let flags = [format!("--app-limit-bytes={limit_bytes}")];
    let (system, _apps) = with_apps(side, folder, Language::Rust, &flags).await?;
    let System::Outrigger(cluster) = &system else { bail!("only Outrigger saves an application's state") };
    let leader = cluster.member(cluster.leader().await?)?;
    Caller::connect(leader.app())?.propose(&format!("size {state_bytes}").into_bytes().into()).await?;

    let (plan, pids) = (plan(run, &system, Action::Put, CLIENTS).await?, system.pids());
    let without = load::run(&plan, &pids).await?;
    ensure!(saved_command(leader).await? == 0, "the state was saved before it was due");
    // The first save is due after a sixteenth of the limit, and the next one of this size after a quarter.
    let begin = async {
        tokio::time::sleep(plan.warm_up).await;
        begin_save(leader, limit_bytes / 16).await
    };
    let mut under_load = Duration::ZERO;
    let end = async {
        under_load = time_to_save(leader, 0).await?;
        snapshots_written(cluster).await
    };
    let during = load::run_between(&plan, &pids, begin, end).await?;
    let saved = leader.status().await?.application.unwrap_or_default();
    ensure!(saved.snapshot_bytes >= state_bytes, "only {} bytes were saved", saved.snapshot_bytes);
    begin_save(leader, limit_bytes / 4).await?;
    let idle = time_to_save(leader, saved.snapshot_command).await?;

    let label = label(&format!("{}: put", side.title), CLIENTS);
    record(run, 0, &label, &without);
    record(run, 1, &label, &during);
    let label = format!("{}: saving {} MiB", side.title, run.options.saved_mib);
    for (unit, took) in [("s under load", under_load), ("s on an idle cluster", idle)] {
        run.table.add(1, &label, (unit, Better::Lower), took.as_secs_f64());
    }
    Ok(())
}

/// Proposes commands of this total size, and waits until the application is asked to save.
async fn begin_save(leader: &ClusterMember, commands_bytes: u64) -> Result<()> {
    let began = SAVE_BEGAN.notified();
    let padding = Bytes::from(vec![7; usize::try_from(PADDING_BYTES)?]);
    let mut caller = Caller::connect(leader.app())?;
    for _ in 0..commands_bytes.div_ceil(PADDING_BYTES) {
        caller.propose(&padding).await?;
    }
    tokio::time::timeout(DEADLINE, began).await.context("the application was not asked to save")
}

async fn saved_command(member: &ClusterMember) -> Result<u64> {
    Ok(member.status().await?.application.unwrap_or_default().snapshot_command)
}

/// The time until a state later than command `after` is saved.
async fn time_to_save(leader: &ClusterMember, after: u64) -> Result<Duration> {
    let start = Instant::now();
    // A status request can time out on a stalled member.
    while !saved_command(leader).await.is_ok_and(|command| command > after) {
        ensure!(start.elapsed() < DEADLINE, "the state was not saved within {DEADLINE:?}");
        tokio::time::sleep(POLL).await;
    }
    Ok(start.elapsed())
}

/// Waits for the snapshots that the save's entries have triggered, which are part of its cost.
async fn snapshots_written(cluster: &Cluster) -> Result<()> {
    let is_unfinished = |file: std::fs::DirEntry| file.path().extension().is_some_and(|end| end == "tmp");
    let is_writing = |member: &ClusterMember| {
        std::fs::read_dir(snapshot_dir(&member.data)).is_ok_and(|files| files.flatten().any(is_unfinished))
    };
    let is_done = async || (!cluster.members.iter().any(is_writing)).then_some(());
    outrigger_tests::wait::until("the members' snapshots", DEADLINE, is_done).await
}
