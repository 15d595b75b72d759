//! Several cluster IDs in one folder, and archivers that die, fall behind or lose their credentials.

use std::fs::{self, File};
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use outrigger_backup::archive::time_text;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{ListMetadataRequest, SetMetadataRequest};
use outrigger_tests::archiver::{Backups, KEYS, caught_up, reported};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::releases::writes;
use outrigger_tests::s3_server::{KEY, S3Server, SECRET};
use serde_json::json;

use crate::archive::{FETCH, put, restores, start};

const READERS: [&str; 3] = [FETCH, "backup extract --prefix=", "backup verify"];

/// A cluster that starts with the file that was fetched last, and backs up to the same folder.
pub(crate) async fn restored(folder: &Path, name: &str) -> Result<(Cluster, Backups)> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.join(name), 1).await?;
    cluster.extra_flags =
        vec!["--found".to_owned(), format!("--restore-from={}", folder.join("out.db").display())];
    cluster.spawn_all()?;
    cluster.until(0, "feature level 3", |status| status.level >= 3).await?;
    let backups = Backups::of(&cluster, folder)?;
    Ok((cluster, backups))
}

/// Adds what the operator tells its Jobs.
fn on_kubernetes(mut backups: Backups) -> Backups {
    backups
        .variables
        .extend(["OUTRIGGER_SITE", "OUTRIGGER_KUBERNETES_ID"].map(|name| (name, "k".to_owned())));
    backups
}

async fn id(cluster: &Cluster) -> Result<String> {
    Ok(format!("{:016x}", cluster.leader_status().await?.cluster_id))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn latest_never_returns_what_a_rollback_has_discarded() -> Result<()> {
    let (folder, first, backups) = start(1).await?;
    let backups = on_kubernetes(backups);
    let archiver = backups.archiver()?;
    backups.base().await?;
    for key in ["good", "bad", "worse"] {
        put(&first, key).await?;
    }
    caught_up(&first).await?;
    let older = id(&first).await?;
    drop((archiver, first));
    restores(&backups, "--to-revision=2", 1).await?;

    let (second, backups) = restored(folder.path(), "second").await?;
    let backups = on_kubernetes(backups);
    let (_archiver, newer) = (backups.archiver()?, id(&second).await?);
    reported(&second, |report| report.needs_base).await?;
    for command in READERS {
        backups.refuses(command, &newer).await?;
    }
    restores(&backups, "--allow-partial", 1).await?;
    backups
        .refuses(&format!("{FETCH} --to-revision=99 --allow-partial"), "a restore has rolled back")
        .await?;

    put(&second, "new").await?;
    File::open(folder.path().join("store").join(backups.base().await?))?.set_modified(UNIX_EPOCH)?;
    let fetched = backups.json(FETCH).await?;
    ensure!(fetched["keys"] == 2 && fetched["choice"].to_string().contains("it has replaced"), "{fetched}");
    restores(&backups, &format!("--to-revision=4 --cluster-ids={newer}"), 3).await?;
    ensure!(backups.json("snapshot status out.db").await?["metadata"] == 0);
    backups.refuses(&format!("{FETCH} --cluster-ids={older}"), "set --latest to its folder").await?;
    let end_of = |id| format!("backup fetch --latest=shop/orders/{id} --require-current out.db");
    backups.refuses(&end_of(&older), &format!("replaced by shop/orders/{newer}")).await?;
    backups.run(&end_of(&newer)).await?;

    let member = format!("--member={} --member-id=1", second.member(0)?.peer());
    let again =
        format!("backup stage --latest=shop/orders --to-revision=2 --own-folder=shop/orders {member}");
    backups.refuses(&again, "has newer data").await?;
    let refusal =
        backups.run(&format!("{again} --discard-cluster-ids={newer} --connect-retry=0s")).await.unwrap_err();
    ensure!(!refusal.to_string().contains("has newer data"), "only the running member may refuse: {refusal}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_and_an_empty_recreation_are_ambiguous_until_a_person_decides() -> Result<()> {
    let (folder, production, backups) = start(1).await?;
    put(&production, "a").await?;
    backups.run("backup save --label=a").await?;
    restores(&backups, "", 1).await?;
    let (drill, of_drill) = restored(folder.path(), "drill").await?;
    ensure!(of_drill.json("backup save --label=a").await?["warnings"].to_string().contains("--take-over"));
    backups.refuses(FETCH, "--take-over").await?;
    put(&production, "b").await?;
    let drill = id(&drill).await?;
    ensure!(backups.json("backup save --label=b").await?["warnings"].to_string().contains(&drill));
    for command in READERS {
        backups.refuses(command, "is ambiguous").await?;
    }
    fs::remove_dir_all(folder.path().join("store/shop/orders").join(drill))?;
    restores(&backups, "", 2).await?;

    let (_volumes, empty, _) = start(1).await?;
    let of_empty = Backups::of(&empty, folder.path())?;
    of_empty.run("backup save --label=a").await?;
    backups.refuses(FETCH, "started empty").await?;
    backups.refuses(&format!("{FETCH} --s3-prefix=drill"), "use --folder-path").await?;
    ensure!(of_empty.json("backup save --label=b --take-over").await?["warnings"] == json!([]));
    restores(&backups, "", 0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_is_found_under_the_prefix_unless_the_top_has_backups_too() -> Result<()> {
    let (_folder, cluster, top) = start(1).await?;
    let mut prefixed = top.clone();
    prefixed.variables.insert("OUTRIGGER_FOLDER_PATH", "prod".to_owned());
    prefixed.run("backup save --label=a").await?;
    restores(&prefixed, "", 0).await?;
    put(&cluster, "a").await?;
    top.run("backup save --label=a").await?;
    prefixed.refuses(FETCH, "backups in both shop/orders and prod/shop/orders").await?;
    let decimal = cluster.leader_status().await?.cluster_id;
    for (flag, keys) in [
        ("--name=shop/orders", 0),
        ("--latest=/shop/orders", 1),
        (&format!("--latest=/shop/orders/{decimal}"), 1),
    ] {
        ensure!(prefixed.json(&format!("backup fetch {flag} out.db")).await?["keys"] == keys, "{flag}");
    }
    top.refuses(&format!("{FETCH} --to-revision=1 --cluster-ids=abc"), "no files of the cluster ID abc").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_verification_starts_again_if_retention_overtakes_it() -> Result<()> {
    let (folder, cluster, backups) = start(1).await?;
    let _archiver = backups.archiver()?;
    for _ in 0..2 {
        backups.base().await?;
        writes::pad_log(cluster.member(0)?.address, 4 << 20).await?;
        caught_up(&cluster).await?;
    }
    let scratch = folder.path().join("scratch");
    fs::create_dir(&scratch)?;
    let mut verify = backups.spawn("verify", &format!("backup verify --work-dir={}", scratch.display()))?;
    // Its first scratch file shows that it has listed the folder. It reads the bases only after the newest backup.
    while fs::read_dir(&scratch)?.next().is_none() {
        ensure!(verify.log().is_empty(), "it has ended too early: {}", verify.log());
    }
    verify.pause()?;
    fs::remove_file(backups.files("base")?.first().context("no base")?)?;
    verify.resume()?;
    let has_passed = async || {
        ensure!(verify.log().contains("matching hashes"), "{}", verify.log());
        Ok(())
    };
    cluster.seen("the verification", has_passed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_time_restores_and_a_dead_archiver_fails_the_verification() -> Result<()> {
    let (_folder, cluster, backups) = start(1).await?;
    let mut archiver = backups.archiver()?;
    backups.base().await?;
    put(&cluster, "a").await?;
    caught_up(&cluster).await?;
    let idle = time_text(reported(&cluster, |_| true).await?.window_end_millis + 1);
    backups.base().await?;
    restores(&backups, &format!("--to-time={idle}"), 1).await?;
    archiver.kill()?;
    put(&cluster, "b").await?;
    let saved = backups.json("backup save --base --label=a").await?;
    ensure!(saved["warnings"].to_string().contains("check that the archiver runs"), "{saved}");
    let refuses = |command| backups.refuses(command, "check that the archiver runs");
    tokio::try_join!(refuses("backup verify"), refuses("backup log"))?;
    for command in [FETCH, "backup list"] {
        backups.warns(command, "check that the archiver runs").await?;
    }
    restores(&backups, "", 2).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_key_needs_a_base_and_plaintext_after_it_must_be_asked_for() -> Result<()> {
    let (_folder, cluster, mut plaintext) = start(1).await?;
    let mut backups = plaintext.clone();
    for (key, _) in KEYS {
        backups.variables.insert("OUTRIGGER_ENCRYPT_TO", key.to_owned());
        let mut archiver = backups.archiver()?;
        reported(&cluster, |report| report.needs_base && report.window_start_millis == 0).await?;
        backups.base().await?;
        put(&cluster, key).await?;
        caught_up(&cluster).await?;
        archiver.terminate(STEP).await?;
    }
    restores(&backups, "--identity=key1", 2).await?;
    backups.refuses(&format!("{FETCH} --identity=key0"), "another key").await?;
    restores(&backups, "--identity=key0 --allow-partial", 1).await?;

    for command in ["backup save --label=a", "backup archive"] {
        plaintext.refuses(command, "--encrypt-to=none").await?;
    }
    plaintext.variables.insert("OUTRIGGER_ENCRYPT_TO", "none".to_owned());
    let archiver = plaintext.archiver()?;
    put(&cluster, "readable").await?;
    cluster.seen("the plaintext segment", async || restores(&backups, "--identity=key1", 3).await).await?;
    let saved = backups.json("backup save --base --label=a").await?.to_string();
    for text in [archiver.log(), saved, backups.run("backup verify").await?] {
        ensure!(text.contains("stored in plaintext"), "{text}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_keep_the_wal_until_the_archiver_has_working_credentials() -> Result<()> {
    let (folder, cluster, mut backups) = start(1).await?;
    let s3 = S3Server::start(&cluster.range, folder.path()).await?;
    s3.bucket("backups")?;
    backups.variables.remove("OUTRIGGER_FOLDER");
    backups.variables.extend([
        ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
        ("OUTRIGGER_CREDENTIALS_DIR", folder.path().display().to_string()),
        ("OUTRIGGER_S3_ENDPOINT", s3.url.clone()),
        ("OUTRIGGER_S3_REGION", "eu-1".to_owned()),
        ("OUTRIGGER_S3_BUCKET", "s3://backups/prod".to_owned()),
        ("OUTRIGGER_S3_CA_FILE", s3.authority.display().to_string()),
    ]);
    let set_secret = |secret| fs::write(folder.path().join("AWS_SECRET_ACCESS_KEY"), secret);
    set_secret(SECRET)?;
    fs::write(folder.path().join("AWS_ACCESS_KEY_ID"), KEY)?;
    // The server rejects any token. This one is left from a former Secret.
    backups.variables.insert("AWS_SESSION_TOKEN", "expired".to_owned());
    let mut killed = backups.archiver()?;
    backups.base().await?;
    killed.kill()?;

    set_secret("revoked")?;
    let archiver = backups.archiver()?;
    reported(&cluster, |report| report.problem.contains("SignatureDoesNotMatch")).await?;
    put(&cluster, "a").await?;
    writes::pad_log(cluster.member(0)?.address, 40 << 20).await?;
    writes::force_snapshot(&cluster).await?;
    put(&cluster, "b").await?;
    set_secret(SECRET)?;
    caught_up(&cluster).await.with_context(|| archiver.log())?;
    let fetched =
        backups.json("backup fetch --latest=s3://backups/prod/shop/orders --to-revision=2 out.db").await?;
    ensure!(fetched["keys"] == 1, "{fetched}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_names_a_key_that_is_too_large_and_goes_on() -> Result<()> {
    let (folder, _cluster, backups) = start(1).await?;
    let lines =
        [json!({"key": "large", "value": "x".repeat(3 << 19)}), json!({"key": "small", "value": "kept"})];
    fs::write(folder.path().join("keys"), lines.map(|line| line.to_string()).join("\n"))?;
    backups.refuses("import keys", "skipped \"large\": the request is too large").await?;
    backups.refuses("import keys", "skipped \"small\": it exists").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ancestry_is_not_listed_and_takes_none_of_the_256_metadata_keys() -> Result<()> {
    let (_folder, cluster, _) = start(1).await?;
    let mut admin = AdminClient::new(lazy_channel(cluster.member(0)?.peer())?);
    ensure!(admin.list_metadata(ListMetadataRequest {}).await?.get_ref().keys.is_empty());
    ensure!(!cluster.leader_status().await?.ancestry.is_empty());
    for number in 1..=257 {
        let set =
            admin.set_metadata(SetMetadataRequest { key: number.to_string(), value: Some("1".into()) }).await;
        ensure!(set.is_ok() == (number <= 256), "key {number}: {set:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_archiver_reports_a_lost_segment_and_another_cluster_in_its_folder() -> Result<()> {
    let (folder, cluster, backups) = start(1).await?;
    let mut archiver = backups.archiver()?;
    backups.base().await?;
    for key in ["lost", "kept"] {
        put(&cluster, key).await?;
        caught_up(&cluster).await?;
    }
    fs::remove_file(backups.files("log")?.iter().nth_back(1).context("no segment")?)?;
    // A restart saves the wait for its next listing.
    archiver.kill()?;
    let _archiver = backups.archiver()?;
    reported(&cluster, |report| report.needs_base && report.window_start_millis == 0).await?;

    let (_volumes, empty, _) = start(1).await?;
    Backups::of(&empty, folder.path())?.run("backup save --label=a").await?;
    let saved = backups.json("backup save --base --label=a").await?;
    let report = reported(&cluster, |report| !report.needs_base).await?;
    for problem in [saved["restore_problem"].to_string(), report.restore_problem] {
        ensure!(problem.contains(&id(&empty).await?), "{problem}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_of_a_range_reads_only_from_its_base_to_its_end() -> Result<()> {
    let (_folder, cluster, backups) = start(1).await?;
    let _archiver = backups.archiver()?;
    for keys in [&["early"][..], &["wanted", "next", "late"]] {
        backups.base().await?;
        for key in keys {
            put(&cluster, key).await?;
            caught_up(&cluster).await?;
        }
    }
    let (bases, segments) = (backups.files("base")?, backups.files("log")?);
    for file in segments.iter().rev().skip(3).chain(segments.last()).chain(bases.first()) {
        fs::write(file, "unreadable")?;
    }
    ensure!(backups.run("backup log --from-revision=3 --to-revision=3").await?.contains("wanted"));
    backups.refuses("backup log", "incomplete").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_backups_succeed_and_another_file_under_a_backups_key_is_refused() -> Result<()> {
    let (folder, cluster, backups) = start(1).await?;
    let (_volumes, other, _) = start(1).await?;
    let of_other = Backups::of(&other, folder.path())?;
    put(&other, "a").await?;
    let (older, foreign) = tokio::try_join!(
        backups.json("backup save --label=a"),
        of_other.json("backup save --label=a --name=shop/other")
    )?;
    put(&cluster, "a").await?;
    let saved = [older, foreign, backups.json("backup save --label=b").await?];
    let ([older, foreign, key], store) =
        (saved.each_ref().map(|it| it["key"].as_str().unwrap()), folder.path().join("store"));
    for wrong in [older, foreign] {
        fs::copy(store.join(wrong), store.join(key))?;
        for command in READERS.into_iter().chain([format!("backup fetch --key={key} out.db").as_str()]) {
            backups.refuses(command, "is not the file that was stored").await?;
        }
    }
    Ok(())
}
