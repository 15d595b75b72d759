//! Measures idle members, memory with many keys, the loss of the leader, and restarts.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use outrigger_tests::proc_stat::Usage;
use outrigger_tests::survivors::Clients;
use outrigger_tests::wait;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::table::Better;
use super::throughput::plan;
use super::{Group, NOISE_LIMIT, Run, Side, System, leases, order};
use crate::load::{self, Action, Caller, Meters};

/// After this long without an accepted write a fail-over has failed.
const FAILOVER_LIMIT: Duration = Duration::from_secs(60);

/// Deadline of one try: the member may not know the new leader yet.
const TRY: Duration = Duration::from_millis(300);

/// Clients of each survivor of a silent leader. A try that was forwarded to it hangs, so one client would add up to [`TRY`].
const STAGGERED_CLIENTS: u32 = 15;

/// Pause between two tries on one member.
const BETWEEN_TRIES: Duration = Duration::from_millis(2);

/// Key and value of the writes around a kill.
const KEY: Bytes = Bytes::from_static(b"failover");

const MIB: f64 = 1024.0 * 1024.0;

/// Measures CPU (the sum of all members) and memory (their mean) at rest, then memory with the whole key set.
pub(super) async fn memory(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let pids = system.pids();
    let idle = Duration::from_secs_f64(run.options.idle_seconds.clamp(0.1, 3600.0));
    let before = Meters::read(&pids)?;
    tokio::time::sleep(idle).await;
    let (elapsed, [servers, _, others]) = Meters::read(&pids)?.since(&before);
    let percent = servers.as_secs_f64() / elapsed.as_secs_f64() * 100.0;
    let label = "idle CPU, all members";
    run.table.add(place, label, ("% of a core", Better::Lower), percent);
    if others.as_secs_f64() / elapsed.as_secs_f64() > NOISE_LIMIT {
        run.table.mark_disturbed(label);
    }
    resident(run, &pids, place, "memory a member, idle")?;

    let keys = run.options.keys;
    load::fill(&plan(run, system, Action::Put, 64).await?, u64::from(keys)).await?;
    settled_memory(run, &pids, place, &format!("memory a member, {keys} keys")).await
}

/// Measures the members' mean memory a few seconds after a load.
pub(super) async fn settled_memory(run: &mut Run, pids: &[u32], place: usize, label: &str) -> Result<()> {
    // Meanwhile followers apply the last entries, and all members release memory that only the load needed.
    tokio::time::sleep(Duration::from_secs_f64(run.options.idle_seconds.clamp(0.1, 5.0))).await;
    resident(run, pids, place, label)
}

fn resident(run: &mut Run, pids: &[u32], place: usize, label: &str) -> Result<()> {
    let (mut all, mut anonymous) = (0.0, 0.0);
    for pid in pids {
        let usage = Usage::of(*pid)?;
        all += mebibytes(usage.rss_bytes);
        anonymous += mebibytes(usage.rss_anon_bytes);
    }
    let members = f64::from(u32::try_from(pids.len()).unwrap_or(1)).max(1.0);
    run.table.add(place, label, ("RSS MiB", Better::Lower), all / members);
    run.table.add(place, label, ("anonymous MiB", Better::Lower), anonymous / members);
    Ok(())
}

/// Rounds to whole KiB, which is the kernel's unit.
fn mebibytes(bytes: u64) -> f64 {
    f64::from(u32::try_from(bytes / 1024).unwrap_or(u32::MAX)) * 1024.0 / MIB
}

/// Number of clients of the survivors while the leader is killed.
const CLIENTS: usize = 64;

/// Kills the leader several times; measures the time until a write is accepted, then what clients of the survivors see.
///
/// Then the first again with a lease for each of the run's keys: a new leader extends them all.
pub(super) async fn failover(run: &mut Run, system: &mut System, place: usize) -> Result<()> {
    kills(run, system, place, (Action::Put, "kill -9 of the leader → first write accepted")).await?;
    for _ in 0..run.options.kills {
        seen_by_clients(run, system, place).await?;
    }
    let count = run.options.keys;
    leases::grant(system.leader_endpoint().await?, count, Duration::from_secs(3600)).await?;
    kills(run, system, place, (Action::Put, &format!("the same with {count} leases"))).await
}

/// Kills the leader several times, and measures how long it takes until a survivor does this for a client.
pub(super) async fn kills(
    run: &mut Run,
    system: &mut System,
    place: usize,
    (action, label): (Action, &str),
) -> Result<()> {
    for _ in 0..run.options.kills {
        let leader = system.leader().await?;
        let survivors = survivors(system, leader, action, 1).await?;
        let killed = Instant::now();
        system.kill(leader)?;
        let gap = first_accepted(survivors, action, killed).await?;
        let unit = ("ms", Better::Lower);
        run.table.add(place, label, unit, gap.as_secs_f64() * 1e3);
        system.revive(leader).await?;
    }
    Ok(())
}

/// Stops the leader several times with its sockets open, as a lost node leaves them, and measures the time until a put is accepted.
pub(super) async fn silent_leader(run: &mut Run, system: &mut System, place: usize) -> Result<()> {
    for _ in 0..run.options.kills {
        let leader = system.leader().await?;
        let survivors = survivors(system, leader, Action::Put, STAGGERED_CLIENTS).await?;
        let stopped = Instant::now();
        system.pause(leader)?;
        let gap = first_accepted(survivors, Action::Put, stopped).await?;
        let label = "SIGSTOP of the leader → first write accepted";
        run.table.add(place, label, ("ms", Better::Lower), gap.as_secs_f64() * 1e3);
        system.kill(leader)?;
        system.revive(leader).await?;
    }
    Ok(())
}

/// A connected client of a member that does not lead.
struct Survivor {
    caller: Caller,
    /// The time of its first try, which spreads a member's clients evenly over [`TRY`].
    delay: Duration,
}

async fn survivors(
    system: &System,
    leader: usize,
    action: Action,
    clients_each: u32,
) -> Result<Vec<Survivor>> {
    let mut endpoints = system.endpoints_for(action);
    endpoints.remove(leader);
    let mut survivors = Vec::new();
    for endpoint in endpoints {
        for client in 0..clients_each {
            let mut caller = Caller::connect(endpoint)?;
            let probe = async || caller.exchange(action, KEY, &KEY).await;
            wait::until_ok("a survivor that answers before the kill", FAILOVER_LIMIT, probe).await?;
            survivors.push(Survivor { caller, delay: TRY * client / clients_each });
        }
    }
    Ok(survivors)
}

async fn seen_by_clients(run: &mut Run, system: &mut System, place: usize) -> Result<()> {
    let leader = system.leader().await?;
    let mut survivors = system.endpoints();
    survivors.remove(leader);
    let clients = Clients::start(&survivors, CLIENTS)?;
    clients.progress(1_000).await?;
    system.kill(leader)?;
    clients.progress(1_000).await?;
    let seen = clients.finish().await?;
    let label = format!("{CLIENTS} clients of the survivors meanwhile");
    let failed = u32::try_from(seen.failures.len()).unwrap_or(u32::MAX);
    run.table.add(place, &label, ("failed requests", Better::Lower), f64::from(failed));
    run.table.add(place, &label, ("longest wait, ms", Better::Lower), seen.longest.as_secs_f64() * 1e3);
    system.revive(leader).await
}

/// Tries all survivors in parallel, as a client with all endpoints and short deadlines does.
async fn first_accepted(survivors: Vec<Survivor>, action: Action, killed: Instant) -> Result<Duration> {
    let mut tries = JoinSet::new();
    for Survivor { mut caller, delay } in survivors {
        tries.spawn(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            while killed.elapsed() < FAILOVER_LIMIT {
                let answer = timeout(TRY, caller.exchange(action, KEY, &KEY)).await;
                if matches!(answer, Ok(Ok(()))) {
                    return Some(killed.elapsed());
                }
                tokio::time::sleep(BETWEEN_TRIES).await;
            }
            None
        });
    }
    match tries.join_next().await {
        Some(Ok(Some(gap))) => Ok(gap),
        Some(Ok(None) | Err(_)) | None => {
            bail!("no write was accepted within {FAILOVER_LIMIT:?} of the kill")
        }
    }
}

/// Measures a start of all members on copies of a store with many puts, until each answers a linearizable read.
pub(super) async fn restart(run: &mut Run, sides: &[Side]) -> Result<()> {
    let mut stopped = Vec::new();
    for side in sides {
        let folder = run.fresh_folder();
        let system = System::start(side, &folder).await?;
        load::fill(&plan(run, &system, Action::Put, 256).await?, run.options.restart_puts).await?;
        stopped.push((folder, Some(system.stop().await?)));
    }
    let label = format!("restart of all after {} puts → all serve", run.options.restart_puts);
    for repetition in 0..run.options.repetitions(Group::Restart) {
        for place in order(repetition, sides.len()) {
            let (Some(side), Some((loaded, range))) = (sides.get(place), stopped.get_mut(place)) else {
                continue;
            };
            let copy = loaded.with_extension(format!("copy-{repetition}"));
            copied(loaded, &copy)?;
            let addresses = range.take().context("the addresses of a stopped cluster")?;
            let start = Instant::now();
            let system = System::start_again(side, addresses, &copy).await?;
            let unit = ("s", Better::Lower);
            run.table.add(place, &label, unit, start.elapsed().as_secs_f64());
            *range = Some(system.stop().await?);
            std::fs::remove_dir_all(&copy).with_context(|| format!("removing {}", copy.display()))?;
        }
    }
    Ok(())
}

/// Copies with `cp`, which does not write holes and preallocated space, and syncs, so that the start does not pay for it.
fn copied(from: &Path, to: &Path) -> Result<()> {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status().context("running cp")?;
    ensure!(status.success(), "copying {} failed", from.display());
    synced(to)
}

/// Syncs the file system of this folder.
pub(super) fn synced(folder: &Path) -> Result<()> {
    let status = Command::new("sync").arg("-f").arg(folder).status().context("running sync")?;
    ensure!(status.success(), "syncing {} failed", folder.display());
    Ok(())
}
