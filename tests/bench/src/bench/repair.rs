//! Measures the repair of damaged values on a follower, and what a scrub costs the clients.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::stored_values::Values;
use outrigger_tests::stored_values::copies::{REPAIRS, StoredCopy, check_undamaged};
use tokio::process::Command;

use super::lifecycle::synced;
use super::system::MEMBERS;
use super::throughput::{label, plan_at, record};
use super::{Better, Group, Kind, Run, Side, Table, order};
use crate::load::{self, Action, Measurement, Plan};

/// The table's columns.
const BASE: usize = 0;
const AFFECTED: usize = 1;
const VALUE_BYTES: usize = 100_000;
/// Further values, which push the measured ones out of a member's write buffer.
const PADDING_VALUES: usize = 4;
const WRITERS: usize = 8;
const FIRST_READS: usize = 15;
const CLIENTS: u32 = 64;
/// The load uses few keys, because each round has to wait until they are scrubbed.
const MAX_LOAD_KEYS: u32 = 10_000;
/// Rounds with and without a scrub. An even number lets each go first equally often.
const ROUNDS: u32 = 4;
const SCRUB_TIMEOUT: Duration = Duration::from_secs(600);
/// A member updates its metrics of values once a second.
const METRICS_DELAY: Duration = Duration::from_secs(2);

/// Each repetition uses a fresh cluster.
pub(super) async fn repair(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("repair", vec!["without".to_owned(), "with".to_owned()]);
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("repair is measured on outrigger: add it to --systems")?;
    let values = Values { numbers: 0..run.options.repair_values as usize, value_bytes: VALUE_BYTES };
    for _ in 0..run.options.repetitions(Group::Repair) {
        let folder = run.fresh_folder();
        let cluster = Cluster::start(&side.program, &folder, MEMBERS).await?;
        fill(&cluster, &values).await?;
        synced(&folder)?;
        let follower = (cluster.leader().await? + 1) % cluster.members.len();
        first_reads(&mut run.table, &cluster, follower, &values).await?;
        repair_all(&mut run.table, &cluster, follower, &values).await?;
        scrub_cost(&mut run, &cluster).await?;
        drop(cluster);
        std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
    }
    Ok(run.table)
}

async fn fill(cluster: &Cluster, values: &Values) -> Result<()> {
    let (leader, end) = (cluster.leader().await?, values.numbers.end);
    let put = |number| async move { cluster.put(leader, &Values::key(number), &values.value(number)).await };
    futures::stream::iter(values.numbers.clone()).map(Ok).try_for_each_concurrent(WRITERS, put).await?;
    Values { numbers: end..end + PADDING_VALUES, ..*values }.write(cluster, leader).await?;
    cluster.serving().await
}

/// Reads pairs of an intact and a damaged value, neither of which is in the value cache.
///
/// One value is damaged at a time, because a member that finds damage repairs the rest of the file in the background.
async fn first_reads(table: &mut Table, cluster: &Cluster, follower: usize, values: &Values) -> Result<()> {
    let member = cluster.member(follower)?;
    let mut client = member.etcd()?;
    for pair in 0..FIRST_READS.min(values.numbers.len() / 2) {
        let (damaged, before) = (2 * pair + AFFECTED, member.metric(REPAIRS).await?);
        damage(cluster, member, &Values { numbers: damaged..damaged + 1, ..*values }).await?;
        // Neither measured read pays for connecting or for waking an idle cluster.
        client.get(&"absent".into(), false, STEP).await?;
        for column in [BASE, AFFECTED] {
            let (number, start) = (2 * pair + column, Instant::now());
            let (found, _) = client.get(&Values::key(number).into(), false, STEP).await?;
            let ms = start.elapsed().as_secs_f64() * 1e3;
            ensure!(found.is_some_and(|found| found.value == values.value(number)), "value {number} differs");
            table.add(column, "damage: first linearizable read on a follower", ("ms", Better::Lower), ms);
        }
        wait_for_repairs(cluster, member, before + 1).await?;
    }
    Ok(())
}

/// Times a scrub of intact values, and then one that has to repair them all.
async fn repair_all(table: &mut Table, cluster: &Cluster, follower: usize, values: &Values) -> Result<()> {
    let (member, count) = (cluster.member(follower)?, values.numbers.len() as u64);
    let label = format!("damage: scrub and repair of {count} values × {VALUE_BYTES} B");
    for column in [BASE, AFFECTED] {
        let mut expected = member.metric(REPAIRS).await?;
        if column == AFFECTED {
            damage(cluster, member, values).await?;
            expected += count;
        }
        let start = Instant::now();
        scrub(cluster, member).await?;
        wait_for_repairs(cluster, member, expected).await?;
        table.add(column, &label, ("s", Better::Lower), start.elapsed().as_secs_f64());
    }
    let repairs = member.metric(REPAIRS).await?;
    values.check(cluster, follower).await?;
    tokio::time::sleep(METRICS_DELAY).await;
    ensure!(member.metric(REPAIRS).await? == repairs, "the scrub left damaged values on {}", member.name);
    Ok(())
}

async fn scrub_cost(run: &mut Run, cluster: &Cluster) -> Result<()> {
    let leader = cluster.member(cluster.leader().await?)?.client();
    let keys = run.options.keys.min(MAX_LOAD_KEYS);
    let mut plan = Plan { keys, ..plan_at(run, leader, Action::Put, CLIENTS) };
    load::fill_keys(&plan).await?;
    for (name, action) in [("scrub: linearizable read", Action::Read), ("scrub: put", Action::Put)] {
        plan.action = action;
        for column in (0..ROUNDS).flat_map(|round| order(round, 2)) {
            let scrubbed = if column == AFFECTED { &cluster.members[..] } else { &[] };
            record(run, column, &label(name, CLIENTS), &load_round(cluster, &plan, scrubbed).await?);
        }
    }
    Ok(())
}

/// Runs the load while these members scrub, and waits for the end of their last pass.
async fn load_round(cluster: &Cluster, plan: &Plan, scrubbed: &[ClusterMember]) -> Result<Measurement> {
    let pids: Vec<u32> =
        cluster.members.iter().filter_map(|member| Some(member.process.as_ref()?.pid())).collect();
    let is_over = &Cell::new(false);
    let scrubs = scrubbed.iter().map(|member| async move {
        while !is_over.get() {
            scrub(cluster, member).await?;
        }
        anyhow::Ok(())
    });
    let measure = async {
        let measurement = load::run(plan, &pids).await?;
        is_over.set(true);
        if plan.action == Action::Put {
            // Every round starts with the same number of versions.
            let mut client = cluster.member(0)?.etcd()?;
            let (_, revision) = client.get(&"absent".into(), false, STEP).await?;
            client.compact(revision, STEP).await?;
        }
        anyhow::Ok(measurement)
    };
    Ok(tokio::try_join!(measure, try_join_all(scrubs))?.0)
}

async fn damage(cluster: &Cluster, member: &ClusterMember, values: &Values) -> Result<()> {
    let copies = cluster.seen("the values in files", async || values.copies(&member.data)).await?;
    copies.iter().try_for_each(StoredCopy::flip)?;
    synced(&member.data)
}

async fn scrub(cluster: &Cluster, member: &ClusterMember) -> Result<()> {
    let mut command = Command::new(&cluster.program);
    command.args(["scrub", "--wait", "--admin-endpoint", &member.peer().to_string()]).kill_on_drop(true);
    let output = tokio::time::timeout(SCRUB_TIMEOUT, command.output()).await;
    let output = output.with_context(|| format!("waiting for the scrub of {}", member.name))??;
    ensure!(output.status.success(), "scrub of {}: {}", member.name, String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Waits until the member has counted `expected` repairs and has no damaged file.
async fn wait_for_repairs(cluster: &Cluster, member: &ClusterMember, expected: u64) -> Result<()> {
    let is_repaired = async || {
        let repairs = member.metric(REPAIRS).await?;
        ensure!(repairs >= expected, "{REPAIRS} is {repairs}");
        check_undamaged(member).await
    };
    cluster.seen(&format!("{expected} repairs by {}", member.name), is_repaired).await
}
