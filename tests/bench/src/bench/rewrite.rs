//! Measures a keyspace whose values are rewritten all the time, as the pages of a singleton's database are.
//!
//! History fills the quota within seconds, so the members keep compacting, taking snapshots and freeing value files.
//! etcd does not compact when its quota is nearly used, and would refuse the writes, so it is not measured.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use outrigger_tests::cluster::Cluster;

use super::system::MEMBERS;
use super::table::Better;
use super::throughput::{label, plan, record};
use super::{Kind, Run, Side, System};
use crate::load::{self, Action, Plan};

const VALUE_BYTES: u32 = 4 << 10;
const DATA_MIB: u32 = 100;
const CLIENTS: u32 = 64;

/// Writes every key once, and then random keys for `--rewrite-seconds`.
pub(super) async fn rewrite(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    if side.kind == Kind::Etcd {
        return std::fs::create_dir_all(folder).context("making the cluster's folder");
    }
    let mut cluster = Cluster::prepare(&side.program, folder, MEMBERS).await?;
    cluster.extra_flags.push("--quota-bytes=512MiB".to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let system = System::Outrigger(Box::new(cluster));
    let plan = Plan {
        keys: (DATA_MIB << 20) / VALUE_BYTES,
        value_size_bytes: VALUE_BYTES as usize,
        warm_up: Duration::ZERO,
        measured: Duration::from_secs_f64(run.options.rewrite_seconds),
        ..plan(run, &system, Action::Put, CLIENTS).await?
    };
    load::fill(&plan, plan.keys.into()).await?;

    let pids = system.pids();
    let written_before = disk_written_bytes(&pids)?;
    let measured = load::run(&plan, &pids).await?;
    let written_bytes = (disk_written_bytes(&pids)? - written_before) as f64 / f64::from(MEMBERS);

    let label = label(&format!("rewriting {DATA_MIB} MiB of 4 KiB values"), CLIENTS);
    let put_bytes = measured.requests as f64 * f64::from(VALUE_BYTES);
    let rate = put_bytes / f64::from(1 << 20) / measured.elapsed.as_secs_f64();
    run.table.add(place, &label, ("MiB/s", Better::Higher), rate);
    run.table.add(place, &label, ("bytes to disk/byte put", Better::Lower), written_bytes / put_bytes);
    record(run, place, &label, &measured);
    let slowest = measured.latencies.quantile(1000);
    run.table.add(place, &label, ("slowest ms", Better::Lower), slowest.as_secs_f64() * 1e3);
    Ok(())
}

/// What these processes have written to files, less what they deleted before the kernel wrote it to the disk.
fn disk_written_bytes(pids: &[u32]) -> Result<u64> {
    let written = |pid: &u32| {
        let io = procfs::process::Process::new(i32::try_from(*pid)?)?.io()?;
        anyhow::Ok(io.write_bytes.saturating_sub(io.cancelled_write_bytes))
    };
    pids.iter().map(written).sum::<Result<u64>>().context("reading the members' I/O counters")
}
