//! Counts the elections of a saturated cluster whose members have a CPU limit of 100m and are 20 ms apart.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::delay::Relay;
use outrigger_tests::process::Process;

use super::system::MEMBERS;
use super::throughput::plan_at;
use super::{Better, Group, Kind, Run, Side, Table, order};
use crate::load::{self, Action, Plan};

const ELECTION_TIMEOUTS: [&str; 2] = ["1s", "500ms"];
const ROUND_TRIP: Duration = Duration::from_millis(20);
/// Of the default period of 100 ms, which the kubelet uses too.
const QUOTA_MICROS: &str = "10000";
/// Clients, and the bytes of their values. The heaviest load comes first, so that it meets a cluster that has been idle.
const LOADS: [(u32, usize); 3] = [(256, 100_000), (256, 256), (2048, 256)];

pub(super) async fn elections(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("throttled", ELECTION_TIMEOUTS.map(str::to_owned).into());
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("elections are counted on outrigger: add it to --systems")?;
    for place in (0..run.options.repetitions(Group::Throttled))
        .flat_map(|repetition| order(repetition, ELECTION_TIMEOUTS.len()))
    {
        let folder = run.fresh_folder();
        measure(&mut run, side, &folder, place).await?;
        fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
    }
    Ok(run.table)
}

async fn measure(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    let timeout = ELECTION_TIMEOUTS.get(place).context("an election timeout")?;
    // These are dropped after the cluster, because only an empty cgroup can be removed.
    let (mut limits, mut relays) = (Vec::new(), Vec::new());
    let range = AddressRange::claim()?;
    for last in 1..=MEMBERS {
        relays.push(Relay::start(range.address(last), ROUND_TRIP).await?);
    }
    let mut cluster = Cluster::prepare_on(range, &side.program, folder, MEMBERS).await?;
    cluster.is_relayed = true;
    for member in 0..MEMBERS.into() {
        let process =
            Process::spawn(cluster.spec(member, MEMBERS.into())?.replaced("--election-timeout", timeout)?)?;
        limits.push(CpuLimit::impose(process.pid())?);
        cluster.member_mut(member)?.process = Some(process);
    }
    cluster.found_and_form().await?;
    tokio::time::sleep(Duration::from_secs_f64(run.options.idle_seconds.clamp(0.0, 3600.0))).await;
    for (clients, value_size_bytes) in LOADS {
        let (endpoints, before) = (cluster.endpoints(), term(&cluster).await?);
        let usual = plan_at(run, *endpoints.first().context("a member")?, Action::Put, clients);
        let result = load::run(&Plan { endpoints, value_size_bytes, keys: 1000, ..usual }, &[]).await?;
        let label = format!("put of {value_size_bytes} B, {clients} clients");
        let elections = u32::try_from(term(&cluster).await? - before)?;
        run.table.add(place, &label, ("elections", Better::Lower), elections.into());
        let rate = f64::from(u32::try_from(result.requests)?) / result.elapsed.as_secs_f64();
        run.table.add(place, &label, ("requests/s", Better::Higher), rate);
    }
    Ok(())
}

async fn term(cluster: &Cluster) -> Result<u64> {
    cluster.seen("a leader", async || Ok(cluster.leader_status().await?.term)).await
}

/// A cgroup with one process.
struct CpuLimit(PathBuf);

impl CpuLimit {
    fn impose(pid: u32) -> Result<Self> {
        let is_v2 = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
        let (root, file) =
            if is_v2 { ("/sys/fs/cgroup", "cpu.max") } else { ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us") };
        let directory = Path::new(root).join(format!("outrigger-bench-{pid}"));
        fs::create_dir(&directory)
            .with_context(|| format!("creating {}: run as root", directory.display()))?;
        let limit = Self(directory);
        fs::write(limit.0.join(file), QUOTA_MICROS).context("setting the CPU limit")?;
        fs::write(limit.0.join("cgroup.procs"), pid.to_string())
            .context("moving a member into its cgroup")?;
        Ok(limit)
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        // An empty cgroup that stays does no harm.
        drop(fs::remove_dir(&self.0));
    }
}
