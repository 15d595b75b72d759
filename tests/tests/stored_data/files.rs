//! A singleton's files, as each release from 0.4.0 on stored them. Only the command line reads them here.
//!
//! The fixture has the volume `orders-0`, its `backup.db`, the backup store `store`, and the wrapper's `directory`.

use anyhow::{Context, Result, ensure};
use outrigger_tests::archiver::Backups;
use outrigger_tests::releases::files::{self, Exports};
use outrigger_tests::releases::{Features, SEVENTH, SIXTH};
use serde_json::Value;

use super::{for_each_release, prepare, restore, start, unpack_as};

#[tokio::test]
async fn a_released_volume_exports_the_same_files_now_and_at_an_earlier_revision() -> Result<()> {
    for_each_release(Features::Level4, async |release| {
        let (folder, expected) = unpack_as::<Exports>(release, "files")?;
        let mut cluster = prepare(&folder, 1).await?;
        start(&mut cluster).await?;
        let backups = Backups::of(&cluster, folder.path())?;
        check(&backups, "files export", &expected.latest).await?;
        check(&backups, &format!("files export --rev={}", expected.earlier_revision), &expected.earlier).await
    })
    .await
}

#[tokio::test]
async fn a_cluster_that_is_restored_from_a_released_backup_exports_the_same_files() -> Result<()> {
    for_each_release(Features::Level4, async |release| {
        let (folder, expected) = unpack_as::<Exports>(release, "files")?;
        std::fs::remove_dir_all(folder.path().join("orders-0"))?;
        let cluster = restore(&folder).await?;
        check(&Backups::of(&cluster, folder.path())?, "files export", &expected.latest).await
    })
    .await
}

#[tokio::test]
async fn the_same_files_are_extracted_from_a_released_store() -> Result<()> {
    for_each_release(Features::Level4, async |release| {
        let (folder, expected) = unpack_as::<Exports>(release, "files")?;
        let backups = Backups::of(&prepare(&folder, 1).await?, folder.path())?;
        check(&backups, "backup extract-files", &expected.latest).await?;
        let earlier = format!("backup extract-files --to-revision={}", expected.earlier_revision);
        check(&backups, &earlier, &expected.earlier).await
    })
    .await
}

#[tokio::test]
async fn stored_files_outlast_a_delete_of_all_keys_and_an_import_of_keys() -> Result<()> {
    let (folder, expected) = unpack_as::<Exports>(SEVENTH, "files")?;
    let mut cluster = prepare(&folder, 1).await?;
    start(&mut cluster).await?;
    let backups = Backups::of(&cluster, folder.path())?;
    for command in ["del --prefix o", "put outrigger.dev/files/_/head other"] {
        backups.refuses(command, "`outrigger files remove`").await?;
    }
    let older = backups
        .run(&format!("backup extract --prefix=o --to-revision={}", expected.earlier_revision))
        .await?;
    std::fs::write(folder.path().join("keys"), older + r#"{"key":"other","value":"imported"}"#)?;
    backups.refuses("import keys --overwrite", "`outrigger backup extract-files`").await?;
    ensure!(cluster.get(0, "other").await?.as_deref() == Some("imported"));
    check(&backups, "files export", &expected.latest).await?;

    backups.run(&format!("backup extract-files --to-revision={} older", expected.earlier_revision)).await?;
    backups.run("files import --replace older").await?;
    check(&backups, "files export", &expected.earlier).await
}

/// What no fixture contains could become unreadable without failing a test.
#[tokio::test]
async fn the_fixtures_have_both_formats_and_what_format_2_added() -> Result<()> {
    for (release, format) in [(SIXTH, 1), (SEVENTH, 2)] {
        let folder = release.extract("files")?;
        let mut cluster = prepare(&folder, 1).await?;
        start(&mut cluster).await?;
        let head = cluster.get(0, "outrigger.dev/files/_/head").await?.context("no head")?;
        ensure!(serde_json::from_str::<Value>(&head)?["format"] == format, "{} has {head}", release.commit);
    }
    let (_, Exports { latest, .. }) = unpack_as(SEVENTH, "files")?;
    for wanted in [
        "sparse.bin has holes",
        "first-name is also nested/second-name",
        "link link target=nested/deeper/secret",
        "chunks.bin file mode=644 size=250000 ",
        "open.log file mode=644 size=23 ",
    ] {
        ensure!(latest.iter().any(|line| line.starts_with(wanted)), "{wanted:?} is not in {latest:#?}");
    }
    Ok(())
}

/// Runs a command that writes a directory, and compares that.
async fn check(backups: &Backups, command: &str, expected: &[String]) -> Result<()> {
    let parent = tempfile::tempdir()?;
    let directory = parent.path().join("files");
    backups.run(&format!("{command} {}", directory.display())).await?;
    let found = files::list(&directory)?;
    ensure!(!found.is_empty() && found == expected, "{command} wrote {found:#?}, expected {expected:#?}");
    Ok(())
}
