//! A seeded property: restoring to any archived revision equals a snapshot that was taken at that revision.

use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_core::mvcc::KeySpace;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_etcd_file as etcd_file;
use outrigger_proto::etcdserverpb::AuthUserAddRequest;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::releases::application::ListApp;
use outrigger_tests::releases::contents::current_revision;
use outrigger_tests::releases::{Features, users, writes};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// The keys, leases, users, application state and metadata that a restore of the file has.
fn restored(file: &Path) -> Result<impl PartialEq + std::fmt::Debug + use<>> {
    let (found, state) = etcd_file::restore(file, Some(1), u64::MAX)?;
    Ok((
        [found.keys, found.leases, found.users, found.commands],
        KeySpace::digest(&state.view),
        state.metadata,
    ))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_revision_restores_what_the_cluster_had() -> Result<()> {
    let seed = std::env::var("OUTRIGGER_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let (folder, mut random) = (tempfile::tempdir()?, StdRng::seed_from_u64(seed));
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.path().join("members"), 1).await?;
    (cluster.has_apps, cluster.extra_environment) = (true, users::environment());
    cluster.extra_flags.extend(["--found".to_owned(), "--raise-level-after=0s".to_owned()]);
    cluster.spawn_all()?;
    cluster.until(0, "feature level 3", |status| status.level >= 3).await?;
    let (member, backups) = (cluster.member(0)?, Backups::of(&cluster, folder.path())?);
    let (app, mut archivers) = (ListApp::connect(member).await?, vec![backups.archiver()?]);
    backups.base().await?;

    let mut kinds: Vec<u8> = (0..8).cycle().take(24).collect();
    kinds.shuffle(&mut random);
    let mut expected = Vec::new();
    for (step, kind) in (1..).zip(kinds) {
        match kind {
            0 => writes::round(member, Features::Level1, step).await?,
            1 => app.append(&format!("item{step}"), random.random_range(1..20)).await?,
            2 => drop(backups.run(&format!("del --prefix {}", random.random_range(1..3))).await?),
            3 => {
                let user = AuthUserAddRequest {
                    name: format!("user{step}"),
                    password: "a".into(),
                    ..<_>::default()
                };
                AuthClient::new(lazy_channel(cluster.endpoints()[0])?).user_add(user).await?;
            }
            4 => writes::compact(member.address, current_revision(member.address).await?).await?,
            5 => drop(backups.base().await?),
            6 => archivers.push(backups.archiver()?),
            _ => archivers[0] = backups.archiver()?,
        }
        cluster
            .put(0, &random.random_range(1..30).to_string(), &"v".repeat(random.random_range(0..9000)))
            .await?;
        backups.run("snapshot save live.db").await?;
        expected.push((current_revision(member.address).await?, restored(&folder.path().join("live.db"))?));
    }
    caught_up(&cluster).await?;
    for (revision, expected) in expected {
        backups
            .run(&format!(
                "backup fetch --latest=shop/orders --to-revision={revision} --users=restored replayed.db"
            ))
            .await?;
        let found = restored(&folder.path().join("replayed.db"))?;
        ensure!(found == expected, "seed {seed}, revision {revision}: {found:?}, not {expected:?}");
    }
    ensure!(backups.run("backup verify").await?.contains("matching hashes"));
    Ok(())
}
