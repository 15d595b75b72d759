//! The JSON output of the commands of `outrigger`.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result};
use outrigger_client::{Application, StateMachine};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::wait;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::product::{Items, Product, json_fields};

/// Commands and their arguments, in the order in which they run. `DIR` is a temporary directory, and `ADMIN` the admin port.
const COMMANDS: [(&str, &str); 21] = [
    ("put", "a 1"),
    ("put", "a 2 --prev-kv"),
    ("get", "a"),
    ("txn", "version(\"a\")=2"),
    ("del", "a --prev-kv"),
    ("compaction", "2"),
    ("lease grant", "600 --id 1"),
    ("lease keep-alive", "1 --once"),
    ("lease timetolive", "1 --keys"),
    ("lease list", ""),
    ("lease revoke", "1"),
    ("metadata put", "a 1"),
    ("metadata list", ""),
    ("metadata delete", "a"),
    ("alarm list", ""),
    ("alarm disarm", ""),
    ("snapshot save", "DIR/snapshot"),
    ("snapshot status", "DIR/snapshot"),
    ("backup save", "--members ADMIN --folder DIR --name a/b --label c --work-dir DIR"),
    ("status", ""),
    ("member list", ""),
];

pub(crate) async fn json(product: &Product, member: &ClusterMember, command: &str) -> Result<Value> {
    let (client, admin) = (member.client(), member.peer());
    product.json(&format!("outrigger --endpoint {client} --admin-endpoint {admin} {command}")).await
}

/// The commands for a member of a cluster. They leave a snapshot and a backup in `directory`.
pub(crate) async fn online(
    product: &Product,
    leader: &ClusterMember,
    directory: &Path,
    items: &mut Items,
) -> Result<()> {
    for (command, arguments) in COMMANDS {
        let arguments = arguments
            .replace("ADMIN", &leader.peer().to_string())
            .replace("DIR", &directory.to_string_lossy());
        add(product, leader, command, &arguments, items).await?;
    }
    if product.has_command("outrigger watch").await? {
        json_fields("watch ", &first_event(product, leader).await?, items);
    }
    Ok(())
}

/// The commands that need no cluster. They read the data of a stopped member and the files that [`online`] left.
pub(crate) async fn offline(
    product: &Product,
    data: &Path,
    directory: &Path,
    items: &mut Items,
) -> Result<()> {
    let mut unfounded = Cluster::prepare(&product.bin.join("outrigger"), &directory.join("empty"), 1).await?;
    unfounded.spawn_all()?;
    let empty = unfounded.member(0)?;
    let id = wait::until_ok("an empty member", STEP, async || empty.status().await).await?.member_id;
    let (data, directory) = (data.display(), directory.display());
    std::fs::create_dir(format!("{data}-000000000000000a"))?;
    for (command, arguments) in [
        ("wal dump", data.to_string()),
        ("snapshot export", format!("{data} {directory}/exported")),
        ("snapshot stage", format!("{directory}/snapshot")),
        ("retired list", data.to_string()),
        ("retired delete", data.to_string()),
    ] {
        add(product, empty, command, &arguments, items).await?;
    }
    let backups =
        add(product, empty, "backup list", &format!("--folder {directory} --name a/b"), items).await?;
    if let Some(key) = backups.pointer("/0/key").and_then(Value::as_str) {
        let backup = format!("--folder {directory} --key {key}");
        add(product, empty, "backup fetch", &format!("{backup} {directory}/fetched"), items).await?;
        let target = format!("--member {} --member-id {id:016x} --work-dir {directory}", empty.peer());
        add(product, empty, "backup stage", &format!("{backup} {target}"), items).await?;
    }
    Ok(())
}

/// The commands for a member with a connected state machine.
pub(crate) async fn application(
    product: &Product,
    leader: &ClusterMember,
    application: &Application<impl StateMachine>,
    items: &mut Items,
) -> Result<()> {
    application.propose_as(b"key", b"command").await?;
    add(product, leader, "app show", "1", items).await?;
    add(product, leader, "app version", "", items).await?;
    add(product, leader, "app save", "", items).await.map(drop)
}

/// The status once every feature has been used, and the commands that leave the cluster unfit for the others.
pub(crate) async fn last(
    product: &Product,
    leader: &ClusterMember,
    stopped: &str,
    items: &mut Items,
) -> Result<()> {
    add(product, leader, "status", "", items).await?;
    // A scrub runs in the background, so it would make the fields of that status vary.
    add(product, leader, "scrub", "", items).await?;
    add(product, leader, "member remove", stopped, items).await?;
    add(product, leader, "drain", "", items).await.map(drop)
}

/// Adds the fields of a command's output, and returns it. It is null if the product lacks the command.
async fn add(
    product: &Product,
    member: &ClusterMember,
    command: &str,
    arguments: &str,
    items: &mut Items,
) -> Result<Value> {
    if !product.has_command(&format!("outrigger {command}")).await? {
        return Ok(Value::Null);
    }
    let output = json(product, member, &format!("{command} {arguments}")).await?;
    json_fields(&format!("{command} "), &output, items);
    Ok(output)
}

/// The second `put` of [`COMMANDS`], as `watch` prints it.
async fn first_event(product: &Product, member: &ClusterMember) -> Result<Value> {
    let mut watch = Command::new(product.bin.join("outrigger"))
        .args(format!("--endpoint {} -o json watch a --rev 3 --prev-kv", member.client()).split(' '))
        .env_clear()
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().context("no output")?).lines();
    let line = tokio::time::timeout(STEP, lines.next_line()).await??;
    Ok(serde_json::from_str(&line.context("the watch ended")?)?)
}
