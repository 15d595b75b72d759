//! The backup store of each release from 0.2.0 on: a cluster ID with a plaintext archive, and its successor with an encrypted one.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use outrigger_tests::archiver::Backups;
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::store::StoreContents;
use outrigger_tests::releases::{FIFTH, Features, Release};
use serde_json::Value;
use tempfile::TempDir;

use super::{check_versioned_restore, for_each_release, prepare, unpack_as};

#[tokio::test]
async fn a_released_store_restores_each_cluster_id_a_revision_a_time_and_encrypted_files() -> Result<()> {
    for_each_release(Features::Level3, check_restores).await
}

async fn check_restores(release: Release) -> Result<()> {
    let (folder, expected) = unpack_as::<StoreContents>(release, "store")?;
    let backups = &backups(&folder).await?;
    ensure!(expected.points.len() == 5, "the fixture has the points {:?}", expected.points.keys());
    let restores = expected.points.iter().map(async |(flags, contents)| {
        restore(backups, flags, contents).await.with_context(|| flags.clone())
    });
    try_join_all(restores).await?;
    backups.refuses("backup fetch --latest=shop/orders refused.db", "pass its private key").await
}

#[tokio::test]
async fn a_released_store_verifies_and_lists_the_same_files_and_changes() -> Result<()> {
    for_each_release(Features::Level3, check_listings).await
}

async fn check_listings(release: Release) -> Result<()> {
    let (folder, expected) = unpack_as::<StoreContents>(release, "store")?;
    let backups = backups(&folder).await?;
    let ids = fs::read_dir(folder.path().join("store/shop/orders"))?.collect::<Result<Vec<_>, _>>()?;
    ensure!(ids.len() == 2, "the fixture has the cluster IDs {ids:?}");
    for id in ids {
        let verify =
            format!("backup verify --identity=key0 --latest=shop/orders/{}", id.file_name().display());
        let verified = backups.run(&verify).await?;
        ensure!(verified.contains("matching hashes") && verified.contains("the archive from"), "{verified}");
    }
    for (command, released) in &expected.outputs {
        let (mut found, released) = (rows(&backups.run(command).await?)?.into_iter(), rows(released)?);
        ensure!(!released.is_empty(), "the release printed nothing for {command}");
        // Later versions may add rows and fields.
        for row in released {
            let fields = row.as_object().context("a row is not an object")?;
            let has_fields = |found: Value| fields.iter().all(|(name, value)| found.get(name) == Some(value));
            ensure!(found.any(has_fields), "{command} no longer prints {row}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_history_records_of_0_3_0_select_the_restored_cluster() -> Result<()> {
    let (folder, _) = unpack_as::<StoreContents>(FIFTH, "store")?;
    let backups = backups(&folder).await?;
    let records = backups.files("history")?;
    ensure!(records.len() >= 2, "the fixture has the records {records:?}");
    for path in records {
        let record: Value = serde_json::from_slice(&fs::read(&path)?)?;
        ensure!(record["format"] == 1, "{} has another format", path.display());
    }
    let fetched = backups.json("backup fetch --latest=shop/orders --identity=key0 end.db").await?;
    ensure!(fetched["choice"].to_string().contains("it has replaced"), "{fetched}");
    Ok(())
}

/// The archive has the intact value, so only the decision in the segment keeps the transaction from succeeding.
#[tokio::test]
async fn the_segment_and_base_of_format_2_of_0_3_0_replay_to_the_same_state() -> Result<()> {
    let (folder, outputs) = unpack_as::<BTreeMap<String, String>>(FIFTH, "lost-archive")?;
    let backups = backups(&folder).await?;
    for kind in ["base", "log"] {
        ensure!(backups.formats(kind)?.contains(&2), "the fixture has no {kind} file of format 2");
    }
    let verified = backups.run("backup verify").await?;
    ensure!(verified.contains("matching hashes"), "{verified}");
    ensure!(outputs.len() == 2, "the fixture has the commands {:?}", outputs.keys());
    for (command, released) in outputs {
        let found = backups.run(&command).await?;
        ensure!(found == released, "{command} prints {found}, not {released}");
    }
    Ok(())
}

/// These commands only read the store, so no member is started.
async fn backups(folder: &TempDir) -> Result<Backups> {
    Backups::of(&prepare(folder, 1).await?, folder.path())
}

async fn restore(backups: &Backups, flags: &str, expected: &Contents) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("backup.db");
    let fetched = backups.json(&format!("backup fetch {flags} --users=restored {}", file.display())).await?;
    ensure!(fetched.get("revision") == Some(&expected.revision.into()), "{fetched}");
    check_versioned_restore(&folder, expected.clone()).await
}

/// The documents of a JSON output, with the elements of an array in its place.
fn rows(output: &str) -> Result<Vec<Value>> {
    let mut rows = Vec::new();
    for document in serde_json::Deserializer::from_str(output).into_iter::<Value>() {
        let document = document?;
        rows.extend(document.as_array().cloned().unwrap_or_else(|| vec![document]));
    }
    Ok(rows)
}
