//! A value of which no member has an intact copy costs its key, and nothing else.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::etcdserverpb::watch_request::RequestUnion;
use outrigger_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RequestOp,
    RequestUnion as Operation, TargetUnion, TxnRequest, lazy_channel,
};
use outrigger_tests::releases::contents;
use outrigger_tests::stored_values::{self, Values};
use serde_json::Value;
use tokio::process::Command;
use tonic::{Code, Status};

use crate::value_repair::{VALUES, all_values, comparing, filled, filled_for_replay, snapshot};

/// The standard output, or the standard error as the error.
async fn run(command: &mut Command) -> Result<String> {
    let output = tokio::time::timeout(3 * STEP, command.kill_on_drop(true).output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

async fn outrigger(cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
    let endpoint = format!("--endpoint={}", cluster.member(0)?.client());
    let output =
        run(Command::new(binaries::outrigger()?).args(arguments).args([&endpoint, "--output=json"])).await?;
    Ok(serde_json::from_str(&output)?)
}

async fn lists(cluster: &Cluster, state: &str, numbers: &[usize]) -> Result<()> {
    let is_listed = async || {
        let list = outrigger(cluster, &["lost", "list"]).await?;
        let keys = list
            .get(state)
            .and_then(Value::as_array)
            .context("no list")?
            .iter()
            .map(|value| value["key"].clone());
        ensure!(keys.eq(numbers.iter().map(|number| Values::key(*number))), "{list}");
        Ok(())
    };
    cluster.seen(&format!("{numbers:?} as {state}"), is_listed).await
}

async fn waits(cluster: &Cluster) -> Result<()> {
    let is_waiting = async || {
        let list = outrigger(cluster, &["lost", "list"]).await?;
        ensure!(list.pointer("/waiting/value/key") == Some(&Values::key(0).into()), "{list}");
        Ok(())
    };
    cluster.seen("a waiting applier", is_waiting).await
}

/// Waits until `lost confirm` is refused although all members respond, and returns the entry that waits.
async fn is_refused(cluster: &Cluster) -> Result<u64> {
    let needs_restore = async || {
        let list = outrigger(cluster, &["lost", "list"]).await?;
        let is_everyone_there =
            list.pointer("/waiting/unreachableMembers") == Some(&Value::Array(Vec::new()));
        ensure!(list.pointer("/waiting/remedy") == Some(&"restore".into()) && is_everyone_there, "{list}");
        list.pointer("/waiting/index").and_then(Value::as_u64).context("no index")
    };
    let index = cluster.seen("an entry that needs a restore", needs_restore).await?;
    let refusal = outrigger(cluster, &["lost", "confirm"]).await.err().context("the entry was decided")?;
    let parts =
        [&format!("entry {index}"), &Values::key(0), "may have been acknowledged", "recover", "export"];
    ensure!(parts.iter().all(|part| refusal.to_string().contains(part)), "{refusal}");
    Ok(index)
}

/// A new cluster of one member, in a folder beside the file.
async fn restored(file: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &file.with_extension("cluster"), 1).await?;
    cluster.extra_flags = vec!["--found".to_owned(), format!("--restore-from={}", file.display())];
    cluster.spawn_all()?;
    cluster.serving().await?;
    Ok(cluster)
}

/// Counts to 20 in `counter`, each time comparing its last revision. Returns the final one.
async fn count_by_swaps(cluster: &Cluster) -> Result<i64> {
    let (mut client, mut revision) = (cluster.member(0)?.etcd()?, 0);
    for count in 1..=20 {
        let compare = Compare {
            key: "counter".into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Compare::default()
        };
        let put =
            PutRequest { key: "counter".into(), value: count.to_string().into(), ..PutRequest::default() };
        let success = vec![RequestOp { request: Some(Operation::RequestPut(put)) }];
        let response =
            client.txn(TxnRequest { compare: vec![compare], success, ..TxnRequest::default() }, STEP).await?;
        ensure!(response.succeeded, "swap {count} failed");
        revision = response.header.context("no header")?.revision;
    }
    Ok(revision)
}

fn damage_all(cluster: &Cluster, number: usize) -> Result<()> {
    (0..cluster.members.len()).try_for_each(|place| VALUES.damage(cluster, place, number).map(drop))
}

fn is_loss<T>(response: Result<T, Status>) -> Result<()> {
    let status = response.err().context("the request succeeded")?;
    ensure!(status.code() == Code::DataLoss && status.message().contains("large/000"), "{status}");
    Ok(())
}

async fn first_events(
    cluster: &Cluster,
    start_revision: i64,
) -> Result<Result<Option<WatchResponse>, Status>> {
    let create = WatchCreateRequest {
        key: Values::key(0).into(),
        start_revision,
        prev_kv: true,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client = WatchClient::new(lazy_channel(cluster.member(0)?.client())?);
    let mut responses = client.watch(stream::iter([request]).chain(stream::pending())).await?.into_inner();
    ensure!(responses.message().await?.is_some_and(|response| response.created), "no watcher");
    Ok(tokio::time::timeout(STEP, responses.message()).await?)
}

#[tokio::test]
async fn a_lost_key_fails_with_data_loss_until_it_is_overwritten_or_deleted() -> Result<()> {
    for size in [1, 3] {
        let folder = tempfile::tempdir()?;
        let mut cluster = filled(&folder, size).await?;
        damage_all(&cluster, 0)?;
        damage_all(&cluster, 1)?;
        is_loss(cluster.member(0)?.etcd()?.get(&Values::key(0).into(), false, STEP).await)?;
        let list = outrigger(&cluster, &["lost", "list"]).await?;
        ensure!(list.to_string().contains(&Values::key(0)), "{list}");
        lists(&cluster, "lost", &[0, 1]).await?;
        snapshot(&cluster).await?;
        cluster.kill_all()?;
        cluster.spawn_all()?;
        for place in 0..size.into() {
            Values { numbers: 2..6, ..VALUES }.check(&cluster, place).await?;
            is_loss(cluster.member(place)?.etcd()?.range(all_values(), STEP).await)?;
        }
        let (mut client, endpoint) =
            (cluster.member(0)?.etcd()?, format!("--endpoints={}", cluster.member(0)?.client()));
        is_loss(client.txn(comparing(CompareResult::Equal, 0..1), STEP).await)?;
        is_loss(
            client
                .put(
                    PutRequest { key: Values::key(0).into(), ignore_value: true, ..PutRequest::default() },
                    STEP,
                )
                .await,
        )?;
        is_loss(first_events(&cluster, 1).await?)?;
        let file = folder.path().join("backup.db").display().to_string();
        for arguments in [["get", "--prefix", "large/"], ["snapshot", "save", &file]] {
            let error = run(Command::new(binaries::etcdctl()?).arg(&endpoint).args(arguments))
                .await
                .err()
                .context("etcdctl succeeded")?;
            ensure!(error.to_string().contains("large/000"), "{error}");
        }

        let revision = contents::current_revision(cluster.member(0)?.address).await?;
        cluster.put(0, &Values::key(0), "cured").await?;
        client
            .delete(DeleteRangeRequest { key: Values::key(1).into(), ..DeleteRangeRequest::default() }, STEP)
            .await?;
        lists(&cluster, "lost", &[]).await?;
        ensure!(client.range(all_values(), STEP).await?.kvs.len() == 5);
        let cure = first_events(&cluster, revision + 1).await??.context("no event")?.events.remove(0);
        ensure!(cure.kv.is_some_and(|pair| pair.value == "cured") && cure.prev_kv.is_none());
        run(Command::new(binaries::etcdctl()?).arg(&endpoint).args(["snapshot", "save", &file])).await?;
        run(Command::new(binaries::etcdutl()?)
            .args(["snapshot", "restore", &file, "--data-dir"])
            .arg(folder.path().join("etcd")))
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_base_can_be_taken_once_a_lost_value_is_overwritten() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = filled(&folder, 1).await?;
    let backups = Backups::of(&cluster, folder.path())?;
    let _archiver = backups.archiver()?;
    damage_all(&cluster, 0)?;
    backups.refuses("backup save --base --label=a", "large/000").await?;
    cluster.put(0, &Values::key(0), "cured").await?;
    backups.base().await?;
    cluster.put(0, "after", "the base").await?;
    caught_up(&cluster).await?;
    backups.run("backup verify").await?;
    ensure!(backups.json("backup fetch --latest=shop/orders out.db").await?["keys"] == 7);
    Ok(())
}

#[tokio::test]
async fn a_transaction_that_failed_for_a_lost_value_stays_failed_when_the_value_turns_up() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled_for_replay(&folder, 3).await?;
    let file = stored_values::files(&cluster.member(1)?.data)?.remove(0);
    let intact = fs::read(&file)?;
    damage_all(&cluster, 0)?;
    is_loss(cluster.member(0)?.etcd()?.txn(comparing(CompareResult::Greater, 0..1), STEP).await)?;
    cluster.put(1, "after", "the loss").await?;
    cluster.kill_all()?;
    fs::write(&file, intact)?;
    cluster.spawn_all()?;
    for place in 0..3 {
        ensure!(cluster.get(place, "decided").await?.is_none(), "member {place} has applied it");
        VALUES.check(&cluster, place).await?;
    }
    lists(&cluster, "lost", &[]).await
}

#[tokio::test]
async fn a_transaction_waits_for_the_member_with_the_last_copy() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled(&folder, 3).await?;
    cluster.kill(2)?;
    cluster.put(0, "with", "two members").await?;
    (0..2).try_for_each(|place| VALUES.damage(&cluster, place, 0).map(drop))?;
    let mut client = cluster.member(0)?.etcd()?;
    tokio::spawn(async move { client.txn(comparing(CompareResult::Greater, 0..1), STEP).await });
    waits(&cluster).await?;
    let refusal = outrigger(&cluster, &["lost", "confirm"]).await.err().context("the entry was decided")?;
    ensure!(refusal.to_string().contains(&cluster.member(2)?.name), "{refusal}");
    cluster.spawn(2)?;
    for place in 0..3 {
        ensure!(cluster.get(place, "decided").await?.as_deref() == Some("yes"));
        VALUES.check(&cluster, place).await?;
    }
    lists(&cluster, "lost", &[]).await
}

#[tokio::test]
async fn a_transaction_that_a_removed_member_may_have_applied_is_never_failed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled_for_replay(&folder, 3).await?;
    let old_id = cluster.status(2).await?.member_id;
    cluster.kill(2)?;
    cluster.put(0, "with", "two members").await?;
    damage_all(&cluster, 0)?;
    let mut client = cluster.member(0)?.etcd()?;
    tokio::spawn(async move { client.txn(comparing(CompareResult::Greater, 0..1), STEP).await });
    waits(&cluster).await?;
    cluster.wipe(2)?;
    cluster.spawn(2)?;
    cluster.until(0, "the removal", |status| status.members.iter().all(|member| member.id != old_id)).await?;
    let index = is_refused(&cluster).await?;
    cluster.kill_all()?;
    let (data, file) = (cluster.member(0)?.data.display().to_string(), folder.path().join("export.db"));
    let export =
        ["snapshot", "export", &data, &file.display().to_string(), "--skip-damaged", "--assume=skip"];
    ensure!(outrigger(&cluster, &export).await?["skippedEntries"] == serde_json::json!([index]));
    ensure!(restored(&file).await?.get(0, "decided").await?.is_none());
    Ok(())
}

#[tokio::test]
async fn a_person_confirms_a_loss_for_an_absent_member_and_its_replacement_joins() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled(&folder, 3).await?;
    let old_id = cluster.status(2).await?.member_id;
    damage_all(&cluster, 0)?;
    cluster.kill(2)?;
    cluster.put(0, "with", "two members").await?;
    let read = cluster.member(0)?.etcd()?.get(&Values::key(0).into(), true, STEP).await;
    ensure!(read.is_err_and(|status| status.code() == Code::Unavailable));
    lists(&cluster, "unrepaired", &[0]).await?;
    cluster.seen("a confirmed loss", async || outrigger(&cluster, &["lost", "confirm"]).await).await?;
    is_loss(cluster.member(1)?.etcd()?.get(&Values::key(0).into(), false, STEP).await)?;

    cluster.wipe(2)?;
    cluster.spawn(2)?;
    cluster.back_as_a_new_voter(2, old_id).await?;
    Values { numbers: 1..6, ..VALUES }.check(&cluster, 2).await?;
    is_loss(cluster.member(2)?.etcd()?.get(&Values::key(0).into(), false, STEP).await)
}

#[tokio::test]
async fn an_acknowledged_transaction_is_replayed_by_checksum_or_with_a_copy_that_turns_up() -> Result<()> {
    for result in [CompareResult::Equal, CompareResult::Greater] {
        let folder = tempfile::tempdir()?;
        let mut cluster = filled_for_replay(&folder, 3).await?;
        ensure!(cluster.member(0)?.etcd()?.txn(comparing(result, 0..1), STEP).await?.succeeded);
        count_by_swaps(&cluster).await?;
        cluster.kill_all()?;
        let file = stored_values::files(&cluster.member(1)?.data)?.remove(0);
        let intact = fs::read(&file)?;
        damage_all(&cluster, 0)?;
        cluster.spawn_all()?;
        if result == CompareResult::Greater {
            is_refused(&cluster).await?;
            cluster.kill(1)?;
            fs::write(&file, intact)?;
            cluster.spawn(1)?;
        }
        for place in 0..3 {
            ensure!(cluster.get(place, "decided").await?.is_some());
            ensure!(cluster.get(place, "counter").await?.as_deref() == Some("20"));
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_refused_confirmation_the_archive_and_an_export_restore_every_write() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled_for_replay(&folder, 1).await?;
    let backups = Backups::of(&cluster, folder.path())?;
    let _archiver = backups.archiver()?;
    backups.base().await?;
    ensure!(cluster.member(0)?.etcd()?.txn(comparing(CompareResult::Greater, 0..1), STEP).await?.succeeded);
    let revision = count_by_swaps(&cluster).await?;
    caught_up(&cluster).await?;
    let old_id = cluster.status(0).await?.cluster_id;
    cluster.kill_all()?;
    damage_all(&cluster, 0)?;
    cluster.spawn_all()?;

    let index = is_refused(&cluster).await?;
    let list = backups.run("lost list").await?;
    ensure!(list.contains("export") && !list.contains("lost confirm"), "{list}");
    backups.refuses("snapshot save early.db", &Values::key(0)).await?;
    backups.refuses("backup save --stale --label=early --connect-retry=0s", &Values::key(0)).await?;
    backups.run("backup fetch --latest=shop/orders archived.db").await?;

    cluster.kill_all()?;
    let export = format!("snapshot export {} exported.db --skip-damaged", cluster.member(0)?.data.display());
    backups.refuses(&export, r#"if value("large/000") > "0" then {put "decided"} else {}"#).await?;
    backups.refuses(&format!("{export} --assume=1=true"), &format!("--assume {index}=true")).await?;
    backups.refuses(&format!("{export} --assume=1=true --assume=true"), "names index 1").await?;
    backups.refuses(&format!("{export} --assume=false --assume=true"), "two different results").await?;
    let report = backups.run(&format!("{export} --assume={index}=true")).await?;
    ensure!(report.contains(&format!("assumed true for the transaction at index {index}")), "{report}");

    for (name, first_value) in [("archived.db", 0), ("exported.db", 1)] {
        let new = restored(&folder.path().join(name)).await?;
        ensure!(new.get(0, "counter").await?.as_deref() == Some("20"), "{name}");
        ensure!(new.get(0, "decided").await?.is_some(), "{name}");
        Values { numbers: first_value..6, ..VALUES }.check(&new, 0).await?;
        let status = new.status(0).await?;
        ensure!(status.cluster_id != old_id && status.revision > revision, "{status:?}");
    }
    Ok(())
}

#[tokio::test]
async fn an_export_ignores_damaged_history_and_skips_damaged_keys_on_request() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled_for_replay(&folder, 1).await?;
    ensure!(cluster.member(0)?.etcd()?.txn(comparing(CompareResult::Equal, 0..1), STEP).await?.succeeded);
    cluster.put(0, &Values::key(0), "replaced").await?;
    cluster.kill(0)?;
    let [data, file] =
        [&cluster.member(0)?.data, &folder.path().join("export.db")].map(|path| path.display().to_string());
    let export = ["snapshot", "export", &data, &file, "--skip-damaged"];
    let keys_in_file = async || {
        outrigger(&cluster, &["snapshot", "status", &file]).await?["keys"].as_u64().context("no count")
    };
    outrigger(&cluster, &export[..4]).await?;
    let keys = keys_in_file().await?;

    damage_all(&cluster, 0)?;
    outrigger(&cluster, &export[..4]).await?;
    ensure!(keys_in_file().await? == keys);

    damage_all(&cluster, 1)?;
    let refusal = outrigger(&cluster, &export[..4]).await.err().context("a key was dropped silently")?;
    ensure!(refusal.to_string().contains("--skip-damaged"), "{refusal}");
    ensure!(outrigger(&cluster, &export).await?["skipped"][0]["key"] == Values::key(1));
    ensure!(keys_in_file().await? == keys - 1);
    Ok(())
}

#[tokio::test]
async fn a_value_that_is_left_only_in_a_cache_is_repaired_from_it() -> Result<()> {
    for size in [1, 3] {
        let folder = tempfile::tempdir()?;
        let mut cluster = filled(&folder, size).await?;
        VALUES.check(&cluster, usize::from(size) - 1).await?;
        damage_all(&cluster, 0)?;
        outrigger(&cluster, &["scrub", "--wait"]).await?;
        lists(&cluster, "lost", &[]).await?;
        cluster.kill_all()?;
        cluster.spawn_all()?;
        for place in 0..size.into() {
            VALUES.check(&cluster, place).await?;
        }
    }
    Ok(())
}
