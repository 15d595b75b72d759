//! Members on volumes of an exact size, each a tmpfs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use outrigger_proto::v1::StatusResponse;
use outrigger_tests::attacks::{WITHIN, report};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::DeleteRangeRequest;

use crate::writes::{NO_COMPACTION, SMALL_FILES, Shape, TIMED_OUT, caught_up, delete_and_compact};

const QUOTA_BYTES: u64 = 192 << 20;
/// 4 × quota + 512Mi, where the constant is eight WAL segments.
const MINIMUM_BYTES: u64 = 4 * QUOTA_BYTES + 8 * (6 << 20);
/// 1.25 × quota + 2Gi, in the same segments.
const LARGE_QUOTA_MINIMUM_BYTES: u64 = QUOTA_BYTES / 4 * 5 + 32 * (6 << 20);
/// Stands for a far larger quota, beside which the 2Gi are little. Two full states do not fit.
const TIGHT_BYTES: u64 = QUOTA_BYTES / 4 * 5 + 16 * (6 << 20);
const VALUES: Shape = Shape { key_bytes: 24, value_bytes: 32 << 10, lease: 0 };
const KEYS: Shape = Shape { key_bytes: 32 << 10, value_bytes: 0, lease: 0 };
const FILES_BYTES: &str = "outrigger_value_files_size_bytes";

struct Tmpfs(PathBuf);

impl Tmpfs {
    fn mount(path: &Path, bytes: u64) -> Result<Self> {
        fs::create_dir_all(path)?;
        let status = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"])
            .arg(path)
            .status()?;
        ensure!(status.success(), "cannot mount a tmpfs on {}: run as root", path.display());
        Ok(Self(path.to_owned()))
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // `umount` prints its own error.
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

/// The fields are dropped in this order.
struct Fixture {
    cluster: Cluster,
    shape: Shape,
    batches: u64,
    _volumes: Vec<Tmpfs>,
    _folder: tempfile::TempDir,
}

impl Fixture {
    async fn start(members: u8, volume_bytes: u64, shape: Shape) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), members).await?;
        let volumes = cluster
            .members
            .iter()
            .map(|member| Tmpfs::mount(&member.data, volume_bytes))
            .collect::<Result<_>>()?;
        cluster.extra_flags = vec![format!("--quota-bytes={QUOTA_BYTES}"), NO_COMPACTION.to_owned()];
        cluster.extra_flags.extend(SMALL_FILES.map(str::to_owned));
        cluster.spawn_all()?;
        cluster.found_and_form().await?;
        Ok(Self { cluster, shape, batches: 0, _volumes: volumes, _folder: folder })
    }

    /// Waits for a leader, because one whose disk is full transfers its leadership.
    async fn leader_status(&self) -> Result<StatusResponse> {
        self.cluster.seen("a leader", async || self.cluster.leader_status().await).await
    }

    /// Writes new keys until one is refused, and returns the keyspace's size. Every value file gets equal shares of 16 prefixes.
    async fn fill(&mut self) -> Result<u64> {
        let mut client = self.cluster.member(0)?.etcd()?;
        self.cluster.put(0, "probe", "").await?;
        loop {
            self.batches += 1;
            let keys = (0..16).map(|prefix| format!("{prefix:02}/{}", self.batches));
            if self.shape.write(&mut client, keys).await?.is_some() {
                return Ok(self.leader_status().await?.db_size_bytes.unsigned_abs());
            }
        }
    }

    /// Writes new keys of this size in all, none of which may be refused.
    async fn fill_batches(&mut self, bytes: u64) -> Result<()> {
        let mut client = self.cluster.member(0)?.etcd()?;
        for _ in 0..bytes / (16 * (self.shape.key_bytes + self.shape.value_bytes) as u64) {
            self.batches += 1;
            let keys = (0..16).map(|prefix| format!("{prefix:02}/{}", self.batches));
            let refusal = self.shape.write(&mut client, keys).await?;
            ensure!(refusal.is_none(), "{refusal:?}");
        }
        Ok(())
    }

    /// Fails if a refusal below this size does not end by itself.
    async fn fill_to(&mut self, bytes: u64) -> Result<()> {
        while self.fill().await? < bytes {}
        Ok(())
    }

    async fn delete_below(&self, prefix: &'static str) -> Result<()> {
        let mut client = self.cluster.member(0)?.etcd()?;
        delete_and_compact(&mut client, "00", prefix).await?;
        // A compaction keeps the tombstones of its own revision.
        delete_and_compact(&mut client, "probe", "").await
    }

    /// Fails if a refusal of the delete or the compaction does not end by itself.
    async fn delete_all(&self) -> Result<()> {
        let delete = async |key: &'static str, end: &'static str| {
            let mut client = self.cluster.member(0)?.etcd()?;
            let request = DeleteRangeRequest { key: key.into(), range_end: end.into(), ..<_>::default() };
            let header = client.delete(request, WITHIN).await?.header.context("no header")?;
            anyhow::Ok(header.revision)
        };
        self.cluster.seen("a delete", async || delete("00", "16").await).await?;
        // A compaction keeps the tombstones of its own revision.
        let revision = self.cluster.seen("a delete", async || delete("probe", "").await).await?;
        let compact = async || Ok(self.cluster.member(0)?.etcd()?.compact(revision, WITHIN).await?);
        self.cluster.seen("a compaction", compact).await.map(drop)
    }

    /// Kills a follower, and returns it with its last index.
    async fn kill_a_follower(&mut self) -> Result<(usize, u64)> {
        let follower = self.a_follower().await?;
        caught_up(&self.cluster, follower).await?;
        let last = self.cluster.status(follower).await?.last_index;
        self.cluster.kill(follower)?;
        Ok((follower, last))
    }

    /// It is not the member that gets the writes.
    async fn a_follower(&self) -> Result<usize> {
        Ok(if self.cluster.leader().await? == 2 { 1 } else { 2 })
    }

    /// Takes all free space of a member's volume.
    fn add_ballast(&self, place: usize) -> Result<()> {
        let mut ballast = fs::File::create(self.cluster.member(place)?.data.join("ballast"))?;
        let filled = std::io::copy(&mut std::io::repeat(0), &mut ballast);
        ensure!(filled.is_err_and(|error| error.kind() == std::io::ErrorKind::StorageFull));
        Ok(())
    }

    /// Replaces the keys below the prefix while a follower is down, until it needs a snapshot. Returns that follower.
    async fn install_at_the_quota(&mut self, prefix: &'static str) -> Result<usize> {
        let (follower, last) = self.kill_a_follower().await?;
        while self.leader_status().await?.first_index <= last + 2 {
            self.delete_below(prefix).await?;
            self.fill_to(QUOTA_BYTES).await?;
        }
        self.cluster.spawn(follower)?;
        caught_up(&self.cluster, follower).await?;
        for place in 0..3 {
            self.cluster
                .until(place, "the quota and a complete reserve", |now| {
                    now.db_size_bytes.unsigned_abs() >= QUOTA_BYTES && !now.disk_full
                })
                .await?;
        }
        Ok(follower)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_minimum_volume_holds_a_quota_of_values_their_garbage_and_an_install() -> Result<()> {
    let mut test = Fixture::start(3, LARGE_QUOTA_MINIMUM_BYTES, VALUES).await?;
    test.fill_to(QUOTA_BYTES).await?;
    for _ in 0..3 {
        // Files that are 11/16 live are rewritten only near the quota.
        test.delete_below("05").await?;
        test.fill_to(QUOTA_BYTES).await?;
    }
    let are_dense = async || {
        let bytes = test.cluster.member(2)?.metric(FILES_BYTES).await?;
        ensure!(bytes < QUOTA_BYTES / 4 * 5, "they take {bytes} bytes");
        Ok(())
    };
    test.cluster.seen("dense value files", are_dense).await?;
    // The running members now rewrite every file at once.
    let follower = test.install_at_the_quota("09").await?;
    let in_memory = test.cluster.status(follower).await?.keyspace_memory_bytes;
    ensure!(in_memory < QUOTA_BYTES / 64, "{in_memory} bytes did not fit on the volume");
    for (place, member) in test.cluster.members.iter_mut().enumerate() {
        let log = member.process()?.log_tail(1000);
        ensure!(place == follower || !log.contains("the disk is full"), "{log}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_room_for_two_states_installs_a_snapshot() -> Result<()> {
    let mut test = Fixture::start(3, TIGHT_BYTES, VALUES).await?;
    test.fill_to(QUOTA_BYTES).await?;
    let follower = test.install_at_the_quota("09").await?;
    let in_memory = test.cluster.status(follower).await?.keyspace_memory_bytes;
    ensure!(in_memory < QUOTA_BYTES / 64, "{in_memory} bytes did not fit on the volume");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_fill_the_volume_before_the_quota_can_be_replaced_and_installed() -> Result<()> {
    let mut test = Fixture::start(3, TIGHT_BYTES, KEYS).await?;
    test.fill_to(QUOTA_BYTES / 4).await?;
    let (follower, last) = test.kill_a_follower().await?;
    while test.leader_status().await?.first_index <= last + 2 {
        test.delete_all().await?;
        test.fill_to(QUOTA_BYTES / 4).await?;
    }
    test.delete_all().await?;
    test.cluster.spawn(follower)?;
    test.cluster.put(0, "probe", "").await?;
    caught_up(&test.cluster, follower).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_a_reserve_recovers_through_its_own_clients_deletes() -> Result<()> {
    let mut test = Fixture::start(3, MINIMUM_BYTES, KEYS).await?;
    let follower = test.a_follower().await?;
    test.add_ballast(follower)?;
    // Its log has a few segments, so it stops long before.
    test.fill_batches(QUOTA_BYTES / 4).await?;
    let (cluster, leader) = (&test.cluster, test.leader_status().await?);
    let stopped = cluster.status(follower).await?;
    ensure!(stopped.disk_full && stopped.last_index + 16 < leader.last_index, "{stopped:?}");

    // It cannot apply these requests, so they time out although they take effect.
    let mut client = cluster.member(follower)?.etcd()?;
    let request = DeleteRangeRequest { key: "00".into(), range_end: "16".into(), ..<_>::default() };
    let refusal = client.delete(request, WITHIN).await.err();
    ensure!(refusal.as_ref().is_none_or(|it| it.message().starts_with(TIMED_OUT)), "{refusal:?}");
    cluster.until(0, "the delete", |now| now.keys == 0).await?;
    // A compaction keeps the tombstones of its own revision.
    cluster.put(0, "probe", "").await?;
    caught_up(cluster, 0).await?;
    drop(client.compact(cluster.status(0).await?.revision, WITHIN).await);
    caught_up(cluster, follower).await?;
    cluster.put(follower, "probe", "again").await?;
    Ok(())
}

/// Keys are in every snapshot, and the WAL grows to a snapshot's size, so these members may need their reserve.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_minimum_volume_holds_a_quota_of_keys_and_an_install() -> Result<()> {
    let mut test = Fixture::start(3, MINIMUM_BYTES, KEYS).await?;
    test.fill_to(QUOTA_BYTES).await?;
    for _ in 0..2 {
        test.install_at_the_quota("16").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_collects_its_sparse_files_in_the_reserve() -> Result<()> {
    let mut test = Fixture::start(1, QUOTA_BYTES, VALUES).await?;
    // A reserve with room for the values would take half of the volume.
    test.fill_to(QUOTA_BYTES / 10 * 6).await?;
    let bytes = test.cluster.status(0).await?.db_size_bytes.unsigned_abs();
    report(&format!("full at {} MiB", bytes >> 20))?;
    // No file becomes empty, and the reserve holds the live values of only a few.
    test.delete_below("06").await?;
    test.fill_to(bytes / 10 * 9).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_takes_several_snapshots_while_writes_are_refused() -> Result<()> {
    let mut test = Fixture::start(1, QUOTA_BYTES, VALUES).await?;
    test.fill_to(QUOTA_BYTES / 10 * 6).await?;
    test.cluster.kill(0)?;
    // With a third of the reserve, one snapshot frees too little for writes to resume.
    let data = &test.cluster.member(0)?.data;
    fs::write(data.join("snap/reserve"), vec![0; 8 << 20])?;
    test.add_ballast(0)?;
    test.cluster.spawn(0)?;
    test.cluster.leader().await?;
    test.cluster.until(0, "a full disk", |now| now.disk_full).await?;
    test.delete_below("06").await?;
    test.cluster.put(0, "probe", "").await?;
    Ok(())
}
