//! Continuous backup under faults, with damaged files, and with the stock `age` and `etcdutl`.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use outrigger_backup::archive::time_text;
use outrigger_tests::archiver::{Backups, KEYS, caught_up, reported};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::releases::{SMALL_WAL_FLAGS, writes};
use serde_json::{Value, json};
use tempfile::TempDir;

pub(crate) const FETCH: &str = "backup fetch --latest=shop/orders out.db";

pub(crate) async fn start(size: u8) -> Result<(TempDir, Cluster, Backups)> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.path().join("members"), size).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let backups = Backups::of(&cluster, folder.path())?;
    Ok((folder, cluster, backups))
}

pub(crate) async fn restores(backups: &Backups, flags: &str, keys: u64) -> Result<()> {
    let fetched = backups.json(&format!("{FETCH} {flags}")).await?;
    ensure!(fetched.get("keys") == Some(&json!(keys)), "{flags}: expected {keys} keys: {fetched}");
    Ok(())
}

/// Writes through the leader, because some tests have killed other members.
pub(crate) async fn put(cluster: &Cluster, key: &str) -> Result<()> {
    cluster.put(cluster.leader().await?, key, "secret value").await
}

fn damage(file: &Path) -> Result<()> {
    let mut bytes = fs::read(file)?;
    *bytes.last_mut().context("an empty file")? ^= 1;
    Ok(fs::write(file, bytes)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_prefix_is_found_and_put_back_after_members_and_the_archiver_failed() -> Result<()> {
    let (folder, mut cluster, backups) = start(3).await?;
    backups
        .refuses("backup save --base --label=a --connect-retry=0s", "start `outrigger backup archive` first")
        .await?;
    restores(&backups, "", 0).await.context("a failed base has left no backup")?;

    let mut archiver = backups.archiver()?;
    backups.base().await?;
    for place in 0..3 {
        cluster.kill(place)?;
        put(&cluster, &format!("orders/{place}")).await?;
        caught_up(&cluster).await?;
        cluster.spawn(place)?;
        cluster.serving().await?;
    }
    backups.run("lease grant 600 --id=7").await?;
    backups.run("put orders/lock a --lease=7").await?;
    archiver.kill()?;
    let _archiver = backups.archiver()?;
    let before = caught_up(&cluster).await?;
    let time = time_text(reported(&cluster, |_| true).await?.window_end_millis + 1);
    for command in ["del --prefix orders/", "lease revoke 7", "put orders/1 newer"] {
        backups.run(command).await?;
    }
    caught_up(&cluster).await?;
    let segments = backups.files("log")?;

    let deletion = backups.json("backup log --prefix=orders/ --deletes --since=1d").await?;
    ensure!(deletion["count"] == 4 && deletion["revision"] == before + 1, "{deletion}");
    ensure!(backups.run("backup log --by-user=nobody -o json").await?.is_empty());
    ensure!(backups.json("backup fetch --to-revision=2 out.db").await?["keys"] == 1, "--name is ignored");
    restores(&backups, "", 1).await?;
    restores(&backups, &format!("--to-time={time}"), 4).await?;
    let mut etcdutl = Command::new(binaries::etcdutl()?);
    let status =
        etcdutl.args(["snapshot", "status", "out.db", "-w", "json"]).current_dir(&folder).output()?;
    ensure!(serde_json::from_slice::<Value>(&status.stdout)?["revision"] == before, "{status:?}");
    backups.refuses(&format!("{FETCH} --to-time=2020-01-01T00:00:00Z"), "before the recovery window").await?;
    backups.refuses(&format!("{FETCH} --to-time=2200-01-01T00:00:00Z"), "The last reachable point").await?;
    ensure!(backups.files("log")? == segments, "an idle cluster was archived");

    let keys = backups.run(&format!("backup extract --prefix=orders/ --to-revision={before}")).await?;
    fs::write(folder.path().join("keys"), &keys)?;
    ensure!(backups.json("import keys").await? == json!({"written": 2, "existing": 1, "lease_ended": 1}));
    ensure!(backups.run("get orders/1").await?.contains("newer"));
    backups.run("import keys --overwrite").await?;
    ensure!(backups.run("get --prefix orders/").await?.matches("secret value").count() == 3);
    fs::write(folder.path().join("keys"), keys.lines().take(2).collect::<String>())?;
    backups.refuses("import keys", "ends after 1 of 4 keys").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_files_need_their_key_and_damage_names_the_last_reachable_point() -> Result<()> {
    let (folder, cluster, mut backups) = start(1).await?;
    let plaintext = backups.json("backup save --label=a").await?;
    backups.refuses(&format!("backup archive --encrypt-to={}", KEYS[0].1), "not a public key").await?;
    backups.variables.insert("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned());
    let _archiver = backups.archiver()?;
    put(&cluster, "first").await?;
    let backup = folder.path().join("store").join(backups.base().await?);
    let mut forgetful = backups.clone();
    forgetful.variables.remove("OUTRIGGER_ENCRYPT_TO");
    let stored = backups.json("backup list").await?;
    forgetful.refuses("backup save --base --label=b", "pass --encrypt-to").await?;
    ensure!(backups.json("backup list").await? == stored, "a plaintext backup was stored");
    for key in ["a", "b", "c"] {
        put(&cluster, key).await?;
        caught_up(&cluster).await?;
    }
    let (segment, base) =
        (backups.files("log")?.into_iter().nth_back(1).unwrap(), backups.files("base")?.remove(0));
    for file in [&backup, &base, &segment] {
        let has_value = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains("secret value");
        let opened =
            Command::new("age").args(["-d", "-i", "key0"]).arg(file).current_dir(&folder).output()?;
        ensure!(
            opened.status.success() && has_value(&opened.stdout) && !has_value(&fs::read(file)?),
            "{file:?}"
        );
    }
    backups.refuses(&format!("snapshot status {}", backup.display()), "age --decrypt").await?;
    backups.refuses(FETCH, "pass its private key").await?;
    backups
        .refuses(&format!("{FETCH} --identity=key1 --to-revision=4 --allow-partial"), "another key")
        .await?;
    restores(&backups, "--identity=key0", 4).await?;
    backups
        .run(&format!("backup fetch --identity=key0 --key={} old.db", plaintext["key"].as_str().unwrap()))
        .await?;
    ensure!(backups.json("backup verify").await?["checksums_only"] == true);
    ensure!(backups.json("backup verify --identity=key0").await?["checksums_only"] == false);

    damage(&backup)?;
    restores(&backups, "--identity=key0", 4).await?;
    // The second flip undoes the first.
    damage(&backup)?;

    for problem in ["damaged", "missing"] {
        if problem == "damaged" {
            damage(&segment)?
        } else {
            fs::remove_file(&segment)?
        }
        backups.refuses("backup verify", problem).await?;
        backups.refuses("backup verify --identity=key0", problem).await?;
        backups.refuses("backup log --identity=key0", problem).await?;
        backups
            .refuses(&format!("{FETCH} --identity=key0"), "The last reachable point is revision 3 ")
            .await?;
        restores(&backups, "--identity=key0 --allow-partial", 2).await?;
        restores(&backups, "--identity=key0 --to-revision=3", 2).await?;
    }
    backups.variables.insert("OUTRIGGER_ENCRYPT_TO", format!("{},{}", KEYS[0].0, KEYS[1].0));
    backups.base().await?;
    for key in ["key0", "key1"] {
        restores(&backups, &format!("--identity={key} --to-revision=5"), 4).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_wal_and_a_rolled_back_volume_are_gaps() -> Result<()> {
    let (folder, mut cluster, backups) = start(1).await?;
    let mut archiver = backups.archiver()?;
    backups.base().await?;
    let (data, copy) = (cluster.member(0)?.data.clone(), folder.path().join("copy"));
    cluster.kill(0)?;
    ensure!(Command::new("cp").arg("-a").args([&data, &copy]).status()?.success());
    cluster.spawn(0)?;
    put(&cluster, "undone").await?;
    backups.run("backup save --label=before-the-rollback").await?;
    caught_up(&cluster).await?;
    ensure!(archiver.terminate(STEP).await?.success());

    // The new history reuses the indexes and the term of the old one.
    cluster.kill(0)?;
    fs::remove_dir_all(&data)?;
    fs::rename(&copy, &data)?;

    cluster.spawn(0)?;
    for key in ["a", "b"] {
        put(&cluster, key).await?;
    }
    archiver = backups.archiver()?;
    let gap = reported(&cluster, |report| report.needs_base && report.gap_after_millis > 0).await?;
    backups.refuses(FETCH, "after a gap").await?;
    backups.refuses("backup verify", "has no base").await?;
    backups.base().await?;
    ensure!(!backups.run("backup extract --prefix=").await?.contains("undone"));

    archiver.kill()?;
    cluster.until(0, "the report's expiry", |status| status.archive.is_none()).await?;
    writes::pad_log(cluster.member(0)?.address, 24 << 20).await?;
    writes::force_snapshot(&cluster).await?;
    let _archiver = backups.archiver()?;
    reported(&cluster, |report| report.needs_base && report.gap_after_millis > gap.gap_after_millis).await?;
    backups.base().await?;
    put(&cluster, "c").await?;
    caught_up(&cluster).await?;
    restores(&backups, "", 3).await?;
    ensure!(backups.json("backup list --archive").await?.as_array().unwrap().len() == 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archiver_that_returns_late_makes_no_gap() -> Result<()> {
    let (_folder, cluster, backups) = start(1).await?;
    let mut late = backups.archiver()?;
    backups.base().await?;
    late.pause()?;
    let other = backups.archiver()?;
    for _ in 0..3 {
        writes::pad_log(cluster.member(0)?.address, 8 << 20).await?;
        put(&cluster, "a").await?;
        caught_up(&cluster).await?;
    }
    writes::force_snapshot(&cluster).await?;
    drop(other);
    late.resume()?;
    put(&cluster, "b").await?;
    caught_up(&cluster).await?;
    // Both write to one log. Each read the store at its start, and the late one again when the member refused it.
    let log = late.log();
    ensure!(log.matches("archiving folder=").count() >= 3 && !log.contains("has a gap"), "{log}");
    restores(&backups, "", 2).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_inside_an_outage_is_refused_and_retention_keeps_the_window() -> Result<()> {
    let (_folder, cluster, backups) = start(1).await?;
    let mut archiver = backups.archiver()?;
    backups.base().await?;
    put(&cluster, "a").await?;
    caught_up(&cluster).await?;
    let last = reported(&cluster, |_| true).await?.window_end_millis;
    archiver.kill()?;
    put(&cluster, "b").await?;
    cluster.until(0, "the report's expiry", |status| status.archive.is_none()).await?;
    let _archiver = backups.archiver()?;
    caught_up(&cluster).await?;
    backups.refuses(&format!("{FETCH} --to-time={}", time_text(last + 12_000)), "was not following").await?;
    restores(&backups, "--to-revision=3", 2).await?;
    for command in ["backup verify", "backup log", "backup list --archive"] {
        backups.warns(command, "was not following").await?;
    }

    backups.base().await?;
    put(&cluster, "c").await?;
    caught_up(&cluster).await?;
    for base in backups.files("base")? {
        File::open(&base)?.set_modified(UNIX_EPOCH)?;
        let (stem, rest) = base.to_str().unwrap().rsplit_once(".sha256").unwrap();
        fs::rename(&base, format!("{}-1.sha256{rest}", stem.rsplit_once('-').unwrap().0))?;
    }
    backups.base().await?;
    ensure!(
        (backups.files("base")?.len(), backups.files("log")?.len()) == (2, 2),
        "{:?}",
        backups.files("log")
    );
    backups.refuses(&format!("{FETCH} --to-revision=2"), "before the recovery window").await?;
    backups.run("backup verify").await?;
    damage(&backups.files("base")?[1])?;
    ensure!(
        backups.run("backup extract --prefix=c").await?.contains("secret value"),
        "the earlier base was not used"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_of_an_unrelated_earlier_cluster_needs_its_id() -> Result<()> {
    let (folder, earlier, backups) = start(1).await?;
    let archiver = backups.archiver()?;
    backups.base().await?;
    put(&earlier, "a").await?;
    caught_up(&earlier).await?;
    let millis = reported(&earlier, |_| true).await?.window_end_millis + 1;
    let between = time_text(millis);
    // A backup's name has whole seconds, so in this second the newer cluster would seem to have started already.
    let has_passed = async || {
        ensure!(UNIX_EPOCH.elapsed()?.as_secs() > millis.cast_unsigned() / 1000, "it is still {between}");
        Ok(())
    };
    earlier.seen("the next second", has_passed).await?;
    // In decimal, as `etcdctl -w json` prints it.
    let earlier_id = earlier.leader_status().await?.cluster_id;
    drop((archiver, earlier));

    let (_volumes, newer, _) = start(1).await?;
    let backups = Backups::of(&newer, folder.path())?;
    let _archiver = backups.archiver()?;
    backups.run("backup save --base --label=a --take-over").await?;
    for command in [FETCH, "backup extract --prefix=a"] {
        backups.refuses(&format!("{command} --to-time={between}"), "before the recovery window").await?;
    }
    backups
        .refuses(&format!("{FETCH} --to-time={between} --allow-partial"), "before the recovery window")
        .await?;
    let named = format!("--to-time={between} --allow-partial --cluster-ids={earlier_id}");
    restores(&backups, &named, 1).await
}
