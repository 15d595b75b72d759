//! Measures what a memory limit costs. It shrinks a member's buffers, and makes it return freed memory sooner.
//!
//! Two clusters take turns, so that changes in the host's speed affect them alike. etcd has no such setting, and is not measured.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use outrigger_tests::cluster::Cluster;

use super::system::MEMBERS;
use super::table::Better;
use super::throughput::{label, plan};
use super::{Kind, Run, Side, System};
use crate::load::{self, Action, Plan};

const CLIENTS: u32 = 64;
const TURNS: usize = 6;
const TURN: Duration = Duration::from_millis(500);

pub(super) async fn puts(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    std::fs::create_dir_all(folder).context("making the clusters' folder")?;
    if side.kind == Kind::Etcd {
        return Ok(());
    }
    let limit = run.options.limit_mib;
    let (mut free, mut limited) =
        ((start(side, folder, 0).await?, 0), (start(side, folder, limit).await?, 0));
    for turn in 0..TURNS {
        let order = if turn % 2 == 0 { [&mut free, &mut limited] } else { [&mut limited, &mut free] };
        for (system, requests) in order {
            let plan =
                Plan { warm_up: TURN / 5, measured: TURN, ..plan(run, system, Action::Put, CLIENTS).await? };
            *requests += load::run(&plan, &system.pids()).await?.requests;
        }
    }
    let label = label(&format!("put with a memory limit of {limit} MiB"), CLIENTS);
    run.table.add(
        place,
        &label,
        ("% of those without", Better::Higher),
        100.0 * limited.1 as f64 / free.1 as f64,
    );
    Ok(())
}

/// A limit of 0 is none.
async fn start(side: &Side, folder: &Path, limit_mib: u64) -> Result<System> {
    let mut cluster = Cluster::prepare(&side.program, &folder.join(limit_mib.to_string()), MEMBERS).await?;
    cluster.extra_flags.push(format!("--memory-limit={}", limit_mib << 20));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok(System::Outrigger(Box::new(cluster)))
}
