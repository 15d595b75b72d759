//! Members of one architecture open the volumes, snapshots and backups of the other. `make test-arm64` runs this.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::releases::application::ListApp;
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::{Features, SMALL_WAL_FLAGS, users, writes};
use outrigger_tests::stored_values::{self, Values};

const AMD64: &str = "OUTRIGGER_AMD64_BIN";
const ARM64: &str = "OUTRIGGER_ARM64_BIN";
/// Each value spans more than one 64 KiB page.
const VALUES: Values = Values { numbers: 0..4, value_bytes: 70_000 };

#[tokio::test]
async fn arm64_opens_what_amd64_wrote() -> Result<()> {
    migrate(&program(AMD64)?, &program(ARM64)?).await
}

#[tokio::test]
async fn amd64_opens_what_arm64_wrote() -> Result<()> {
    migrate(&program(ARM64)?, &program(AMD64)?).await
}

async fn migrate(writer: &Path, reader: &Path) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut cluster = prepare(writer, &directory.path().join("original"), 3).await?;
    let expected = fill(&mut cluster).await.context("writing")?;
    let backup = directory.path().join("backup.db");
    let mut save = Command::new(writer);
    save.args(["snapshot", "save"]).arg(&backup).env("OUTRIGGER_DATA_DIR", &cluster.member(0)?.data);
    ensure!(save.status()?.success(), "{save:?} failed");

    // All members change at once, so that none can get the data from a peer of the writer's architecture.
    cluster.kill_all()?;
    cluster.program = reader.to_owned();
    cluster.spawn_all()?;
    check_members(&cluster, &expected).await.context("opening the volumes")?;

    check_mixed(&mut cluster, writer).await.context("running both architectures in one cluster")?;
    cluster.kill_all()?;
    check_restore(reader, &backup, expected).await.context("restoring the backup")
}

/// Leaves a snapshot with value files on each volume, and entries after it that only the WAL has.
async fn fill(cluster: &mut Cluster) -> Result<Contents> {
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    write(cluster, 0, 1).await?;
    VALUES.write(cluster, 0).await?;
    writes::force_snapshot(cluster).await?;
    write(cluster, 0, 2).await?;
    for (place, member) in cluster.members.iter().enumerate() {
        cluster
            .until(place, "a WAL tail", |now| (1..now.applied_index).contains(&now.snapshot_index))
            .await?;
        let stored_bytes = stored_values::file_bytes(&member.data)?;
        ensure!(stored_bytes >= VALUES.bytes(), "{} has {stored_bytes} bytes of value files", member.name);
    }
    read(cluster, 0).await
}

/// Replaces one member with an empty one that runs `program`, and writes through it.
async fn check_mixed(cluster: &mut Cluster, program: &Path) -> Result<()> {
    let id = cluster.status(2).await?.member_id;
    cluster.kill(2)?;
    cluster.wipe(2)?;
    cluster.program = program.to_owned();
    cluster.spawn(2)?;
    cluster.back_as_a_new_voter(2, id).await?;
    cluster.configured(3).await?;
    cluster.serving().await?;
    write(cluster, 2, 3).await?;
    check_members(cluster, &read(cluster, 0).await?).await
}

async fn check_restore(program: &Path, backup: &Path, expected: Contents) -> Result<()> {
    let mut cluster = prepare(program, &backup.with_file_name("restored"), 1).await?;
    cluster.extra_flags.extend(["--found".to_owned(), format!("--restore-from={}", backup.display())]);
    cluster.spawn_all()?;
    cluster.serving().await?;
    VALUES.check(&cluster, 0).await?;
    let found = read(&cluster, 0).await?;
    // A restore creates a new cluster at a higher revision, without history.
    let Contents { keys, leases, metadata, application, users, .. } = expected;
    found.check(&Contents { keys, leases, metadata, application, users, ..found.clone() })
}

async fn check_members(cluster: &Cluster, expected: &Contents) -> Result<()> {
    cluster.serving().await?;
    for (ordinal, member) in cluster.members.iter().enumerate() {
        read(cluster, ordinal).await?.check(expected).with_context(|| member.name.clone())?;
        VALUES.check(cluster, ordinal).await?;
    }
    Ok(())
}

async fn write(cluster: &Cluster, ordinal: usize, round: i64) -> Result<()> {
    let member = cluster.member(ordinal)?;
    writes::round(member, Features::Level2, round).await?;
    ListApp::connect(member).await?.append(&format!("round-{round}"), 2).await
}

async fn read(cluster: &Cluster, ordinal: usize) -> Result<Contents> {
    Contents::of_member(cluster.member(ordinal)?, Features::Level2, None).await
}

async fn prepare(program: &Path, directory: &Path, size: u8) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(program, directory, size).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.extra_environment = users::environment();
    cluster.has_apps = true;
    Ok(cluster)
}

fn program(variable: &str) -> Result<PathBuf> {
    let path = std::env::var_os(variable);
    path.map(PathBuf::from).with_context(|| format!("{variable} is not set: run `make test-arm64`"))
}
