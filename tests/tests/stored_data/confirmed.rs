//! A volume and an archive in which `lost confirm` of 0.2.0 has failed an acknowledged transaction. Later versions refuse that, but replay it.
//!
//! `tests/releases/record/confirmed.py` wrote the fixture.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use outrigger_tests::archiver::Backups;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::releases::{FOURTH, contents, writes};
use serde::Deserialize;

use super::{prepare, start, unpack_as};

/// What 0.2.0 served after the confirmation.
#[derive(Deserialize)]
struct Expected {
    revision: i64,
    /// All keys but the lost one. The keys that the failure has undone have no value.
    keys: BTreeMap<String, Option<String>>,
    /// `HashKV` needs every value, so this is the hash after the lost key was deleted and compacted.
    hash: u32,
    /// The output of `backup extract` at the end of the archive.
    extract: String,
}

async fn check_keys(cluster: &Cluster, expected: &Expected) -> Result<()> {
    for (key, value) in &expected.keys {
        let found = cluster.get(0, key).await?;
        ensure!(found == *value, "{key} is {found:?}, not {value:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_volume_with_a_confirmed_failure_replays_to_the_same_state() -> Result<()> {
    let (folder, expected) = unpack_as::<Expected>(FOURTH, "confirmed")?;
    let mut cluster = prepare(&folder, 1).await?;
    let export = format!("snapshot export {} out.db --skip-damaged", cluster.member(0)?.data.display());
    let backups = Backups::of(&cluster, folder.path())?;
    let exported = backups.json(&export).await?;
    // Leaving out the lost key takes a revision.
    ensure!(exported["revision"] == expected.revision + 1, "{exported}");

    start(&mut cluster).await?;
    check_keys(&cluster, &expected).await?;
    let address = cluster.member(0)?.address;
    let revision = contents::current_revision(address).await?;
    ensure!(revision == expected.revision, "the revision is {revision}");
    backups.run("del lost").await?;
    backups.run("put b compacted").await?;
    writes::compact(address, revision + 2).await?;
    backups.run("put b hashed").await?;
    ensure!(contents::hash(address, revision + 3).await? == expected.hash, "the hash differs");
    Ok(())
}

#[tokio::test]
async fn an_archive_with_a_confirmed_failure_replays_to_the_same_state() -> Result<()> {
    let (folder, expected) = unpack_as::<Expected>(FOURTH, "confirmed")?;
    let backups = Backups::of(&prepare(&folder, 1).await?, folder.path())?;
    // The second base has the hash of the state that 0.2.0 had.
    let verified = backups.run("backup verify").await?;
    ensure!(verified.contains("matching hashes"), "{verified}");
    let extract =
        backups.run(&format!("backup extract --prefix=a/ --to-revision={}", expected.revision)).await?;
    ensure!(extract == expected.extract, "{extract}");
    Ok(())
}
