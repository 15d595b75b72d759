//! Records the fixtures of a release with its own binaries: `cargo test --workspace --test record_release -- COMMIT`.
//!
//! Add the release to `releases::ALL` first, and record it once, when it is made: the application's sessions are
//! written by the client library of the work tree. Each `NAME.tar.gz` has a `NAME.yaml` with what the release served.
//!
//! | name | content |
//! | --- | --- |
//! | `snapshot` | three volumes whose state is all in a snapshot, with every chunk kind |
//! | `wal` | the same volumes later, with more entries of every kind after the snapshot |
//! | `backup` | the file of `outrigger snapshot save` |
//! | `local` | the manifest and data directory of `outrigger-local` |
//! | `keys` | from level 2: one volume without an application, so its snapshot has the third layout at that level |
//! | `retired` | from level 2: that volume during a recovery, with its data retired and an export staged |
//! | `lost` | from level 3: one volume with lost values, application versions and batches, in its snapshot and in its WAL |
//! | `versioned-backup` | from level 3: a backup with an application version, of format 3 at that level |
//! | `store` | from level 3: a backup store with bases, segments, encrypted files and two cluster IDs; from 0.3.0, with their history records |
//! | `lost-archive` | from 0.3.0: a backup store with a segment and a base of format 2 |
//! | `migrated-snapshot`, `migrated-wal` | from level 4: three volumes with amended keys, idempotency keys and an arbiter |
//! | `keyed-backup` | from level 4: a backup of format 4, with the keys of bulk calls |
//! | `files` | from 0.4.0: a singleton's files in a volume, a backup and a backup store, and the wrapper's directory; from 0.5.0, in format 2 |

mod application;
mod files;
mod lost;
mod lost_archive;
mod migrated;
mod store;
mod versions;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outrigger_proto::etcdserverpb::{AlarmType, PutRequest};
use outrigger_proto::v1::{AdmitRequest, RosterEntry, StagePreviousRequest};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::releases::contents::{Contents, current_revision};
use outrigger_tests::releases::{self, Features, Release, SMALL_WAL_FLAGS, users, writes};
use outrigger_tests::stored_values::Values;
use outrigger_tests::wait;
use serde::Serialize;

/// How many revisions an automatic compaction keeps.
const RETENTION: i64 = 10;

const VOLUMES: [&str; 3] = ["orders-0", "orders-1", "orders-2"];

/// Logs and cached addresses belong to the recording machine. Certificates expire, and missing ones are issued again.
const EXCLUDED: [&str; 5] = ["*.log", "*.sock", "resolved", "certificates/*", "authority/*"];

const MANIFEST: &str = "\
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata: {name: orders}
spec: {replicas: 1}
";

#[tokio::main]
async fn main() -> Result<()> {
    let commit = std::env::args().nth(1).context("usage: record_release COMMIT")?;
    let release = releases::ALL.into_iter().find(|release| release.commit == commit);
    let release = release.with_context(|| format!("{commit} is not in releases::ALL"))?;
    let fixtures = release.fixtures();
    ensure!(!fixtures.exists(), "{} exists: a release is recorded only once", fixtures.display());
    fs::create_dir_all(&fixtures)?;

    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&release.program("outrigger")?, folder.path(), 3).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.has_apps = release.features >= Features::Level1;
    record_snapshot(release, &mut cluster, folder.path()).await.context("recording the snapshot")?;
    record_wal(release, &mut cluster, folder.path()).await.context("recording the WAL")?;
    if release.features >= Features::Level2 {
        record_keys(release).await.context("recording a volume without an application")?;
    }
    if release.features >= Features::Level3 {
        lost::record(release).await.context("recording lost values")?;
        store::record(release).await.context("recording the store")?;
    }
    if release.is_at_least(releases::FIFTH) {
        lost_archive::record(release).await.context("recording an archive of format 2")?;
    }
    if release.features >= Features::Level4 {
        migrated::record(release).await.context("recording the entries of level 4")?;
        files::record(release).await.context("recording a singleton's files")?;
    }
    record_local(release, folder.path()).await.context("recording the local runner")
}

async fn record_snapshot(release: Release, cluster: &mut Cluster, folder: &Path) -> Result<()> {
    set_app_limit(cluster, "1MiB");
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    replace_member(cluster, 2).await?;
    let address = cluster.member(0)?.address;
    writes::round(cluster.member(0)?, release.features, 1).await?;
    writes::compact(address, 6).await?;
    if release.features >= Features::Level2 {
        auto_compact(cluster).await?;
    }
    if release.features >= Features::Level1 {
        save(release, cluster, "saved").await?;
        application::interrupt_save(cluster).await?;
        writes::raise_alarm(address, AlarmType::Nospace, 0xa1).await?;
    }
    writes::force_snapshot(cluster).await?;
    let contents = stop(release, cluster).await?;
    archive(release, "snapshot", folder, &VOLUMES, &contents)
}

async fn record_wal(release: Release, cluster: &mut Cluster, folder: &Path) -> Result<()> {
    set_app_limit(cluster, "1100KiB");
    // At the default interval, the size of the log triggers no further snapshot.
    cluster.extra_flags.retain(|flag| !flag.starts_with("--snapshot-every-bytes"));
    cluster.spawn_all()?;
    cluster.serving().await?;
    // This comes first, because the leader may take a snapshot for the new member.
    replace_member(cluster, 1).await?;
    let member = cluster.member(0)?;
    let snapshot_index = member.status().await?.snapshot_index;
    writes::clear_alarms(member.address).await?;
    writes::round(member, release.features, 2).await?;
    if release.features >= Features::Level2 {
        writes::compact(member.address, current_revision(member.address).await? - 2 * RETENTION).await?;
        auto_compact(cluster).await?;
    } else {
        writes::compact(member.address, 11).await?;
    }
    let member = cluster.member(0)?;
    admit_absent_learner(cluster).await?;
    if release.features >= Features::Level1 {
        save(release, cluster, "saved-in-wal").await?;
        let contents = Contents::of_member(member, release.features, None).await?;
        record_backup(release, "backup", member, &contents)?;
        writes::raise_alarm(member.address, AlarmType::Nospace, 0xa2).await?;
        writes::raise_alarm(member.address, AlarmType::Corrupt, 0xa3).await?;
    }
    ensure!(member.status().await?.snapshot_index == snapshot_index, "a snapshot covers the WAL tail");
    let contents = stop(release, cluster).await?;
    archive(release, "wal", folder, &VOLUMES, &contents)
}

fn record_backup(release: Release, name: &str, member: &ClusterMember, contents: &Contents) -> Result<()> {
    let (folder, mut backup) = (tempfile::tempdir()?, Command::new(release.program("outrigger")?));
    backup.args(["snapshot", "save", "backup.db"]).env("OUTRIGGER_DATA_DIR", &member.data);
    run(backup.current_dir(&folder))?;
    archive(release, name, folder.path(), &["backup.db"], contents)
}

/// The cluster is scaled on the command line, so that only the data directory says that it has three members.
async fn record_local(release: Release, folder: &Path) -> Result<()> {
    let (program, up, prefix) = if release == releases::FIRST {
        (release.program("outrigger-operator")?, "local", Some("local"))
    } else {
        (release.program("outrigger-local")?, "up", None)
    };
    let (range, manifest, data) = (AddressRange::claim()?, folder.join("orders.yaml"), folder.join("data"));
    fs::write(&manifest, MANIFEST)?;
    let mut spec = Spec::new("local", &program, folder.join("local.log"))
        .argument(up)
        .flag("-f", manifest)
        .flag("--data-dir", &data)
        .flag("--loopback", format!("{}/24", range.address(0)))
        .argument("--plain");
    // The members inherit these. Segments of the default size would unpack to 600 MB.
    let small_wal = [("OUTRIGGER_WAL_SEGMENT_BYTES", "1MiB"), ("OUTRIGGER_MAX_REQUEST_BYTES", "256KiB")];
    spec.environment.extend(small_wal.map(|(name, value)| (name.into(), value.into())));
    let mut runner = Process::spawn(spec)?;
    let command = |arguments: &[&str]| {
        run(Command::new(&program).args(prefix).args(arguments).arg("--data-dir").arg(&data))
    };
    let is_ready = |replicas: u64| {
        let view: serde_json::Value = serde_json::from_slice(&command(&["status", "orders", "-o", "json"])?)?;
        ensure!(view.pointer("/status/readyReplicas") == Some(&replicas.into()), "{view}");
        ensure!(view.pointer("/status/phase") == Some(&"Healthy".into()), "{view}");
        Ok(())
    };
    wait::until_ok("one ready member", STEP, async || is_ready(1)).await?;
    writes::keys(range.address(1), release.features, 1).await?;
    command(&["scale", "orders", "--replicas", "3"])?;
    wait::until_ok("three ready members", STEP, async || is_ready(3)).await?;
    writes::keys(range.address(2), release.features, 2).await?;
    let contents = Contents::read(range.address(1), release.features, None).await?;
    command(&["stop", "orders"])?;
    runner.ended(STEP).await?;
    archive(release, "local", folder, &["orders.yaml", "data"], &contents)
}

/// The snapshot refers to the files of two processes. The WAL after it reads one of their values, and adds more.
async fn record_keys(release: Release) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = prepare_single(release, folder.path()).await?;
    cluster.spawn_all()?;
    let id = cluster.found_and_form().await?;
    // The first file is more than two thirds live, so it is not rewritten.
    Values { numbers: 0..12, value_bytes: 256 }.write(&cluster, 0).await?;
    writes::force_snapshot(&cluster).await?;
    restart(&mut cluster).await?;
    writes::round(cluster.member(0)?, release.features, 1).await?;
    auto_compact(&mut cluster).await?;
    writes::force_snapshot(&cluster).await?;
    let member = cluster.member(0)?;
    let kept = PutRequest { key: Values::key(0).into(), ignore_value: true, ..PutRequest::default() };
    member.etcd()?.put(kept, STEP).await?;
    writes::round(member, release.features, 2).await?;
    let contents = stop(release, &mut cluster).await?;
    archive(release, "keys", folder.path(), &["orders-0"], &contents)?;

    cluster.extra_flags.push(format!("--retired-clusters={id:016x}"));
    cluster.spawn_all()?;
    let member_id = cluster.until(0, "the retired data", |status| status.previous.is_some()).await?.member_id;
    let request = StagePreviousRequest { member_id, source: "the data of orders-0".to_owned() };
    cluster.member(0)?.admin()?.stage_previous(request).await?;
    cluster.until(0, "the staged export", |status| status.staged.is_some()).await?;
    cluster.kill_all()?;
    archive(release, "retired", folder.path(), &["orders-0", &format!("orders-0-{id:016x}")], &contents)
}

async fn prepare_single(release: Release, folder: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&release.program("outrigger")?, folder, 1).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.extra_environment = users::environment();
    cluster.has_apps = true;
    Ok(cluster)
}

/// Lets the only member bootstrap itself, as `--restore-from` requires, and returns the cluster ID once it has feature level 3.
async fn found_single(cluster: &mut Cluster) -> Result<u64> {
    cluster.extra_flags.extend(["--found".to_owned(), "--raise-level-after=0s".to_owned()]);
    cluster.spawn_all()?;
    cluster.serving().await?;
    Ok(cluster.until(0, "feature level 3", |status| status.level >= 3 && status.formed).await?.cluster_id)
}

async fn save(release: Release, cluster: &Cluster, prefix: &str) -> Result<()> {
    application::save(cluster, prefix).await?;
    if release.features >= Features::Level2 {
        application::skip_and_stamp(cluster, prefix).await?;
    }
    Ok(())
}

/// Runs the members with a short retention until they have compacted once, which leaves a summary.
async fn auto_compact(cluster: &mut Cluster) -> Result<()> {
    let flags = cluster.extra_flags.clone();
    cluster.extra_flags.push("--auto-compaction-mode=revision".to_owned());
    cluster.extra_flags.push(format!("--auto-compaction-retention={RETENTION}"));
    restart(cluster).await?;
    let member = cluster.member(0)?;
    let wanted = current_revision(member.address).await? - RETENTION;
    let has_compacted = async || {
        let compacted = member.metric("outrigger_kv_compacted_revision").await?;
        ensure!(compacted.cast_signed() == wanted, "the compacted revision is {compacted}, not {wanted}");
        Ok(())
    };
    cluster.seen("an automatic compaction", has_compacted).await?;
    cluster.extra_flags = flags;
    restart(cluster).await
}

async fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.kill_all()?;
    cluster.spawn_all()?;
    cluster.serving().await
}

/// A leader appends an entry when its limit differs from the stored one.
fn set_app_limit(cluster: &mut Cluster, limit: &str) {
    if cluster.has_apps {
        cluster.extra_environment = users::environment();
        cluster.extra_environment.push(("OUTRIGGER_APP_LIMIT_BYTES".into(), limit.into()));
        // The empty results of `application::Replica` would count as a divergence.
        cluster.extra_environment.push(("OUTRIGGER_APP_DETECT_DIVERGENCE".into(), "false".into()));
    }
}

/// Produces configuration changes and a tombstone.
async fn replace_member(cluster: &mut Cluster, ordinal: usize) -> Result<()> {
    let id = cluster.member(ordinal)?.status().await?.member_id;
    cluster.kill(ordinal)?;
    cluster.wipe(ordinal)?;
    cluster.spawn(ordinal)?;
    cluster.back_as_a_new_voter(ordinal, id).await?;
    cluster.configured(3).await?;
    cluster.serving().await
}

/// Changes the desired membership without a join, which could trigger a snapshot.
async fn admit_absent_learner(cluster: &Cluster) -> Result<()> {
    let leader = cluster.member(cluster.leader().await?)?;
    let status = leader.status().await?;
    let mut roster = status.roster;
    roster.push(RosterEntry { name: "orders-3".to_owned(), learner: true });
    let expected_configuration_index = status.configuration_index;
    leader
        .admin()?
        .admit(AdmitRequest { cluster_id: status.cluster_id, expected_configuration_index, roster })
        .await?;
    Ok(())
}

/// Kills the members and returns what they served.
async fn stop(release: Release, cluster: &mut Cluster) -> Result<Contents> {
    cluster.serving().await?;
    let contents = Contents::of_member(cluster.member(0)?, release.features, None).await?;
    cluster.kill_all()?;
    Ok(contents)
}

fn archive(release: Release, name: &str, folder: &Path, paths: &[&str], contents: &Contents) -> Result<()> {
    pack_volumes(release, name, folder, paths)?;
    write_expected(release, name, contents)
}

fn write_expected(release: Release, name: &str, expected: &impl Serialize) -> Result<()> {
    Ok(fs::write(release.fixtures().join(name).with_extension("yaml"), serde_yaml::to_string(expected)?)?)
}

fn pack_volumes(release: Release, name: &str, folder: &Path, paths: &[&str]) -> Result<()> {
    let excluded = EXCLUDED.map(|pattern| format!("--exclude={pattern}"));
    let mut arguments = vec!["--mtime=2000-01-01"];
    arguments.extend(excluded.iter().map(String::as_str));
    arguments.extend(paths);
    pack(release, name, folder, &arguments)
}

/// Needs GNU tar.
fn pack(release: Release, name: &str, folder: &Path, arguments: &[&str]) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-czf"]);
    tar.arg(release.fixtures().join(name).with_extension("tar.gz"));
    run(tar.args(arguments).current_dir(folder)).map(drop)
}

fn run(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}
