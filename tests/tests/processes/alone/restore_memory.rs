//! The memory that verifying and restoring a file of many small keys takes.

use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_core::mvcc::{Content, Import, Version};
use outrigger_core::snapshot::SavedState;
use outrigger_core::types::{ClusterId, Index, MemberId, Term};
use outrigger_etcd_file::{self as etcd_file, Origin};
use outrigger_proto::v1::RestoreRequest;
use outrigger_tests::attacks::peak_bytes;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;

use crate::snapshot::said;

const KEYS: u32 = 300_000;
/// Far below the documented 128 MiB, which would hide the cost of this many keys.
const FIXED_BYTES: u64 = 24 << 20;

/// Keys of 21 bytes with values of 16, written in scattered order.
fn write(path: &Path) -> Result<()> {
    let mut import = Import::new(i64::from(KEYS) + 2);
    for number in 0..KEYS {
        let (key, revision) =
            (format!("/registry/{:011}", number.wrapping_mul(2_654_435_761)), i64::from(number) + 2);
        let content = Content { create_revision: revision, version: 1, lease: 0, value: vec![7; 16].into() };
        import.version(&Version { revision, sub: 0, key: key.as_bytes(), content: Some(content) })?;
    }
    let origin = Origin { cluster: ClusterId(1), member: MemberId(1), applied: Index(1), term: Term(1) };
    let state = SavedState { view: import.finish(), ..SavedState::default() };
    etcd_file::save(&state, origin, &mut File::create_new(path)?)?;
    Ok(())
}

fn peak(cluster: &mut Cluster) -> Result<u64> {
    peak_bytes(cluster)?.pop().context("no member")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verifying_takes_32_bytes_a_key_and_restoring_little_more_than_the_member() -> Result<()> {
    let (folder, outrigger) = (tempfile::tempdir()?, binaries::outrigger()?);
    let mut cluster = Cluster::prepare(&outrigger, &folder.path().join("members"), 1).await?;
    let file = folder.path().join("many.db");
    write(&file)?;
    cluster.spawn_all()?;
    let founding = cluster.founding().await?;
    let idle = peak(&mut cluster)?;

    let (path, member) = (file.display().to_string(), cluster.member(0)?.peer().to_string());
    said(&outrigger, &["snapshot", "stage", &path, "--admin-endpoint", &member, "--timeout", "5m"])?;
    let verifying = peak(&mut cluster)? - idle;
    ensure!(verifying <= FIXED_BYTES + 32 * u64::from(KEYS), "verifying took {} MiB", verifying >> 20);

    let (cluster_id, sha256) = (founding.cluster_id, etcd_file::sha256(&file)?.0.to_vec().into());
    let request = RestoreRequest { founding: Some(founding), sha256, ..RestoreRequest::default() };
    let found = async || Ok(cluster.member(0)?.admin()?.restore(request.clone()).await?);
    cluster.seen("the bootstrap", found).await?;
    cluster.configured(1).await?;
    cluster.form(cluster_id).await?;
    cluster.serving().await?;
    let restoring = peak(&mut cluster)?;

    cluster.kill(0)?;
    cluster.spawn(0)?;
    cluster.serving().await?;
    let restarted = peak(&mut cluster)?;
    ensure!(
        restoring * 10 <= restarted * 13,
        "{} MiB to restore a member of {} MiB",
        restoring >> 20,
        restarted >> 20
    );
    Ok(())
}
