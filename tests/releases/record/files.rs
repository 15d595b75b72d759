//! Records what `outrigger elect --files` stores for the two steps of `files.py`.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use outrigger_settings::singleton::ELECTION;
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::releases::Release;
use outrigger_tests::releases::contents::current_revision;
use outrigger_tests::releases::files::{self, Exports};
use outrigger_tests::releases::writes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::{found_single, pack, prepare_single, write_expected};

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases/record/files.py");

pub(crate) async fn record(release: Release) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = prepare_single(release, folder.path()).await?;
    found_single(&mut cluster).await?;
    let backups = Backups::of(&cluster, folder.path())?;
    let (address, directory) = (cluster.member(0)?.address, backups.folder.join("directory"));
    let (gate, directory) = (SocketAddr::from((address, 8080)), directory.display());
    let archiver = backups.archiver()?;
    let mut wrapper = backups.spawn(
        "wrapper",
        &format!(
            "elect {ELECTION} --files={directory} --gate={gate}:{address}:8090 --program-version=first \
             -- python3 {PROGRAM} {directory} {address} 8090"
        ),
    )?;
    let export = async |name: &str| {
        backups.run(&format!("files export {name}")).await?;
        files::list(&folder.path().join(name))
    };

    // The snapshot and the base have the first step. The WAL and the segments have the second.
    step(&cluster, gate).await.map_err(|error| error.context(wrapper.log_tail(20)))?;
    let (earlier, earlier_revision) = (export("earlier").await?, current_revision(address).await?);
    writes::force_snapshot(&cluster).await?;
    backups.base().await?;
    step(&cluster, gate).await?;
    wrapper.terminate(STEP).await?;
    let latest = export("latest").await?;
    caught_up(&cluster).await?;
    drop(archiver);
    backups.run("snapshot save backup.db").await?;
    cluster.kill_all()?;

    // A database's export includes its WAL, so only the other files equal the program's.
    let own = files::list(&folder.path().join("directory"))?;
    for line in latest.iter().filter(|line| !line.contains(".db ")) {
        ensure!(own.contains(line), "the export has {line}, but the program has left {own:#?}");
    }
    // This format keeps the nanoseconds of the times.
    let paths = ["--format=posix", "--exclude=*.sock", "--exclude=resolved"];
    pack(
        release,
        "files",
        folder.path(),
        &[&paths[..], &["orders-0", "backup.db", "store", "directory"]].concat(),
    )?;
    write_expected(release, "files", &Exports { earlier_revision, earlier, latest })
}

/// The gate holds the program's byte until the step is stored.
async fn step(cluster: &Cluster, gate: SocketAddr) -> Result<()> {
    let exchange = async || {
        let mut stream = TcpStream::connect(gate).await?;
        stream.write_all(b".").await?;
        Ok(stream.read_u8().await?)
    };
    cluster.seen("the program's response", exchange).await.map(drop)
}
