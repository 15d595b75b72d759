//! Measures large stores: memory, the time to write them, cold reads, and a restart.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};

use super::lifecycle::{settled_memory, synced};
use super::table::Better;
use super::throughput::{label, plan};
use super::{NOISE_LIMIT, Run, Side, System, c_tools};
use crate::load::{self, Action, Batches, Meters, Plan};

const LARGE_VALUE_BYTES: usize = 10_000;
const CLIENTS: u32 = 64;

/// Writes each key once with a large value, then reads some from the disk.
pub(super) async fn large_values(run: &mut Run, system: &System, folder: &Path, place: usize) -> Result<()> {
    let keys = run.options.large_values;
    let plan =
        Plan { keys, value_size_bytes: LARGE_VALUE_BYTES, ..plan(run, system, Action::Put, CLIENTS).await? };
    fill(run, system, place, &plan).await?;
    cold_reads(run, system, folder, place, Plan { action: Action::Read, ..plan }).await
}

/// Writes each of many keys once, and restarts all members.
pub(super) async fn many_keys(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    let system = System::start(side, folder).await?;
    let keys = run.options.many_keys;
    let plan = Plan { keys, ..plan(run, &system, Action::Put, 256).await? };
    fill(run, &system, place, &plan).await?;
    let addresses = system.stop().await?;
    synced(folder)?;
    let start = Instant::now();
    let _system = System::start_again(side, addresses, folder).await?;
    let label = format!("restart of all with {keys} keys → all serve");
    run.table.add(place, &label, ("s", Better::Lower), start.elapsed().as_secs_f64());
    Ok(())
}

async fn fill(run: &mut Run, system: &System, place: usize, plan: &Plan) -> Result<()> {
    let pids = system.pids();
    let store = format!("{} keys × {} B", plan.keys, plan.value_size_bytes);
    let before = Meters::read(&pids)?;
    load::fill(plan, u64::from(plan.keys)).await?;
    let (elapsed, [_, _, others]) = Meters::read(&pids)?.since(&before);
    let label = label(&format!("writing {store}"), plan.clients);
    run.table.add(place, &label, ("s", Better::Lower), elapsed.as_secs_f64());
    if others.div_duration_f64(elapsed) > NOISE_LIMIT {
        run.table.mark_disturbed(&label);
    }
    settled_memory(run, &pids, place, &format!("memory a member, {store}")).await
}

/// Reads a fifth of the keys, each once, after the members' files were dropped from the page cache.
async fn cold_reads(run: &mut Run, system: &System, folder: &Path, place: usize, plan: Plan) -> Result<()> {
    let pids = system.pids();
    let mut page_out = Command::new(c_tools::built("page_out", &run.folder)?);
    page_out.arg(folder.canonicalize()?).args(pids.iter().map(ToString::to_string));
    let output = page_out.output().context("running page_out")?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        run.table.note_client(format!("No cold reads of system {place}: {}", error.trim()));
        return Ok(());
    }
    let reads = plan.keys.div_ceil(5);
    let (disk_before, before) = (disk_read_bytes(&pids)?, Meters::read(&pids)?);
    let latencies = Batches::connect(&plan)?.send(reads).await?;
    let (elapsed, [_, _, others]) = Meters::read(&pids)?.since(&before);
    let disk_bytes = disk_read_bytes(&pids)? - disk_before;
    let (label, reads) = (label("cold read of a large value", plan.clients), f64::from(reads));
    run.table.add(place, &label, ("requests/s", Better::Higher), reads / elapsed.as_secs_f64());
    for (unit, value) in [
        ("p50 ms", latencies.quantile(500).as_secs_f64() * 1e3),
        ("p99 ms", latencies.quantile(990).as_secs_f64() * 1e3),
        ("KiB from disk/request", disk_bytes as f64 / 1024.0 / reads),
    ] {
        run.table.add(place, &label, (unit, Better::Lower), value);
    }
    if others.div_duration_f64(elapsed) > NOISE_LIMIT {
        run.table.mark_disturbed(&label);
    }
    Ok(())
}

/// What these processes have read from the disk, and not from the page cache.
fn disk_read_bytes(pids: &[u32]) -> Result<u64> {
    let read = |pid: &u32| anyhow::Ok(procfs::process::Process::new(i32::try_from(*pid)?)?.io()?.read_bytes);
    pids.iter().map(read).sum::<Result<u64>>().context("reading the members' I/O counters")
}
