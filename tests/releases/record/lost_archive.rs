//! Records a backup store with a segment and a base of format 2. Both exist only after a value is lost.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use futures::future::join_all;
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::DeleteRangeRequest;
use outrigger_tests::releases::contents::current_revision;
use outrigger_tests::releases::{Release, SMALL_WAL_FLAGS, writes};
use outrigger_tests::stored_values::Values;

use crate::lost::comparing;
use crate::{pack, write_expected};

const VALUES: Values = Values { numbers: 0..2, value_bytes: 256 };
/// Together, the padding entries exceed the 3.5 MiB that an archiver reads at once.
const PADDING_ENTRIES: u64 = 20;
const PADDING_ENTRY_BYTES: usize = 200 << 10;

pub(crate) async fn record(release: Release) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(release, &folder.path().join("members")).await?;
    let backups = Backups::of(&cluster, folder.path())?;
    let archiver = backups.archiver()?;
    backups.base().await?;
    fail_a_transaction_late(&mut cluster, &backups).await?;
    cluster.put(0, "after", "the loss").await?;
    let revision = current_revision(cluster.member(0)?.address).await?;

    // The base leaves out the lost value once it is superseded.
    cluster.put(0, &Values::key(0), "cured").await?;
    backups.base().await?;
    cluster.put(0, "after", "the base").await?;
    caught_up(&cluster).await?;
    drop(archiver);

    for kind in ["base", "log"] {
        ensure!(backups.formats(kind)?.contains(&2), "no {kind} file has format 2");
    }
    let mut outputs = BTreeMap::new();
    for (revision, wanted) in [(revision, "the loss"), (revision + 2, "cured")] {
        let command = format!("backup extract --prefix= --to-revision={revision}");
        let output = backups.run(&command).await?;
        ensure!(output.contains(wanted) && !output.contains("decided"), "{command}: {output}");
        outputs.insert(command, output);
    }
    pack(release, "lost-archive", folder.path(), &["store"])?;
    write_expected(release, "lost-archive", &outputs)
}

/// Starts three members whose snapshots refer to [`VALUES`].
async fn start(release: Release, folder: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&release.program("outrigger")?, folder, 3).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    VALUES.write(&cluster, 0).await?;
    writes::force_snapshot(&cluster).await?;
    for place in 0..3 {
        // This write follows the snapshot's mark in the WAL. Without the mark, a restart would rebuild the file.
        cluster.put(place, "after", "the snapshot").await?;
    }
    Ok(cluster)
}

/// Puts more than one batch of entries between a transaction and the decision that it fails, so that its batch needs a copy of the decision.
async fn fail_a_transaction_late(cluster: &mut Cluster, backups: &Backups) -> Result<()> {
    cluster.kill_all()?;
    cluster.extra_flags.retain(|flag| !flag.starts_with("--snapshot-every-bytes"));
    (0..3).try_for_each(|place| VALUES.damage(cluster, place, 0).map(drop))?;
    // The transaction waits while member 2 is down, because that member might have an intact copy.
    (0..2).try_for_each(|place| cluster.spawn(place))?;
    cluster.serving().await?;
    let leader = cluster.leader().await?;
    let client = cluster.member(leader)?.etcd()?;
    let mut sender = client.clone();
    tokio::spawn(async move { sender.txn(comparing(0), STEP).await });
    let waiting_index = async || {
        let list = backups.json("lost list").await?;
        list.pointer("/waiting/index")
            .and_then(serde_json::Value::as_u64)
            .ok_or_else(|| anyhow::anyhow!("{list}"))
    };
    let index = cluster.seen("a waiting transaction", waiting_index).await?;
    // Deletes of a long key grow the log and not the keyspace. They commit, but time out behind the transaction.
    let delete =
        DeleteRangeRequest { key: vec![b'x'; PADDING_ENTRY_BYTES].into(), ..DeleteRangeRequest::default() };
    join_all((0..PADDING_ENTRIES).map(|_| async { client.clone().delete(delete.clone(), STEP).await })).await;
    cluster.until(leader, "the padding", |status| status.commit_index >= index + PADDING_ENTRIES).await?;
    cluster.spawn(2)?;
    ensure!(cluster.get(0, "decided").await?.is_none(), "the transaction has succeeded");
    Ok(())
}
