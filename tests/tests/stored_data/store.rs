//! The backup store of 0.2.0: a cluster ID with a plaintext archive, and its successor with an encrypted one.

use std::fs;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use outrigger_tests::archiver::Backups;
use outrigger_tests::releases::FOURTH;
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::store::StoreContents;
use serde_json::Value;
use tempfile::TempDir;

use super::{check_versioned_restore, prepare, unpack_as};

#[tokio::test]
async fn the_store_of_0_2_0_restores_each_cluster_id_a_revision_a_time_and_encrypted_files() -> Result<()> {
    let (folder, expected) = unpack_as::<StoreContents>(FOURTH, "store")?;
    let backups = &backups(&folder).await?;
    ensure!(expected.points.len() == 5, "the fixture has the points {:?}", expected.points.keys());
    let restores = expected.points.iter().map(async |(flags, contents)| {
        restore(backups, flags, contents).await.with_context(|| flags.clone())
    });
    try_join_all(restores).await?;
    backups.refuses("backup fetch --latest=shop/orders refused.db", "pass its private key").await
}

#[tokio::test]
async fn the_store_of_0_2_0_verifies_and_lists_the_same_files_and_changes() -> Result<()> {
    let (folder, expected) = unpack_as::<StoreContents>(FOURTH, "store")?;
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

/// These commands only read the store, so no member is started.
async fn backups(folder: &TempDir) -> Result<Backups> {
    Backups::of(&prepare(folder, 1).await?, folder.path())
}

async fn restore(backups: &Backups, flags: &str, expected: &Contents) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("backup.db");
    let fetched = backups.json(&format!("backup fetch {flags} {}", file.display())).await?;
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
