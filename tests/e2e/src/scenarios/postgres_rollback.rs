//! examples/postgres is rolled back to a backup whose keys name a primary that has since become a lagging standby.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::postgres::database::{Postgres, SCENARIO, WAL_RECEIVER, sql};
use super::postgres::rows::{commit_after, now};
use super::recover::ensure_replaced;
use crate::kubectl::Kubectl;
use crate::{Outcome, World, seen};

/// It bootstraps the new cluster, so its Patroni reaches the restored keys before the others do.
const LAGGING: &str = "pg-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut pg = Postgres::deploy(world, kubectl, SCENARIO).await?;
    let result = roll_back(world, &mut pg).await;
    pg.finish(result).await
}

async fn roll_back(world: &World, pg: &mut Postgres) -> Result<()> {
    let kubectl = &pg.kubectl().clone();
    pg.enable_backups().await?;
    pg.arrange(LAGGING, "pg-1").await?;
    world.plugin(kubectl, &["backup", "pg", "--name", "before", "--wait"]).await?;
    pg.arrange("pg-1", "pg-2").await?;

    ensure!(pg.signal(LAGGING, WAL_RECEIVER, "STOP").await?, "{LAGGING} has no WAL receiver");
    // Without its connection, the standby cannot catch up from the socket's buffer.
    let disconnect = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = '{LAGGING}'"
    );
    sql(kubectl, "pg-1", &disconnect).await?;
    let acknowledged = commit_after(kubectl, now() + Duration::from_secs(3)).await?.row;
    let replicated: u64 = sql(kubectl, LAGGING, "SELECT max(id) FROM orders").await?.trim().parse()?;
    ensure!(replicated < acknowledged, "{LAGGING} does not lag");
    seen(&format!("{LAGGING}, the backup's primary, lacks {} acknowledged rows", acknowledged - replicated));

    let old = pg.cluster.status().await?;
    world.plugin(kubectl, &["recover", "pg", "--from-backup", "before", "--yes"]).await?;
    pg.check("the keys are rolled back").await?;
    ensure_replaced(&old, &pg.cluster.status().await?)?;
    ensure!(pg.topology.primary != LAGGING, "{LAGGING} is the primary");
    Ok(())
}
