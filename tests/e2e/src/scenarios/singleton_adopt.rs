//! `kubectl outrigger adopt` moves running programs into RaftClusters and back, under the `restricted` Pod Security Standard.

pub(super) mod django;

use anyhow::{Result, ensure};
use outrigger_tests::wait;
use serde_json::json;
use tokio::process::Command;

use self::django::{DIGEST, Django};
use super::singleton::active_pod;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, measured, seen};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster's Services and processes can be reached from here.
    world.audit_log()?;
    let django = Django::start(kubectl, world.adopted_mib).await?;
    let cluster = Subject { kubectl: kubectl.clone(), name: "notes".to_owned() };
    let restart = async {
        kubectl.run(&["rollout", "restart", "deployment/notes"]).await?;
        kubectl.run(&["rollout", "status", "deployment/notes"]).await
    };
    let restart = django.outage_of(restart).await?;

    let outage = django.outage_of(succeed(world, kubectl, &["deployment/notes"])).await?;
    let notes = vec![
        measured("the outage in a restart", restart),
        measured(&format!("the outage in the adoption of {} MiB", world.adopted_mib), outage),
    ];
    let command = cluster.cluster().await?.spec.template.pointer("/spec/containers/0/command/0").cloned();
    ensure!(command == Some(json!("/entrypoint.sh")), "the command begins with {command:?}");
    ensure!(world.plugin(kubectl, &["exec", "notes", "--", "python", "-c", DIGEST]).await? == django.digest);

    kubectl.run(&["scale", "deployment/notes", "--replicas=1"]).await?;
    kubectl.run(&["wait", "--for=create", "pod", "--selector=pod-template-hash"]).await?;
    kubectl
        .run(&[
            "wait",
            "--for=jsonpath={.status.conditions[0].reason}=SchedulingGated",
            "pod",
            "--selector=pod-template-hash",
        ])
        .await?;
    seen("the old Deployment cannot start on its outdated files");

    migrate(world, &cluster, &django).await?;
    let back = django.outage_of(succeed(world, kubectl, &["deployment/notes", "--undo"])).await?;
    ensure!(kubectl.run(&["exec", "deployment/notes", "--", "python", "-c", DIGEST]).await? == django.digest);
    kubectl.run(&[&["exec", "deployment/notes", "--"], &IS_MIGRATED[..]].concat()).await?;
    seen(&format!(
        "--undo returns to the Deployment with the current files, and clients were out for {back:.1?}"
    ));

    kubectl.run(&["delete", "pvc", "--selector=outrigger.dev/cluster=notes"]).await?;
    let failed = adopt(world, kubectl, &["deployment/notes", "--", "sh", "-c", "echo no luck; exit 3"])
        .output()
        .await?;
    let said = String::from_utf8_lossy(&failed.stderr);
    ensure!(
        !failed.status.success() && said.contains("runs as before") && said.contains("no luck"),
        "{said}"
    );
    let acknowledged = django.check().await?;
    ensure!(kubectl.run(&["get", "raftclusters", "-o", "name"]).await?.is_empty(), "the RaftCluster is left");
    seen("it goes back by itself from a program that does not start");

    drop(django);
    redis(world, kubectl).await?;
    Ok(Outcome { outage: Some(outage), acknowledged, notes })
}

pub(super) fn adopt(world: &World, kubectl: &Kubectl, arguments: &[&str]) -> Command {
    let mut command = Command::new(&world.plugin);
    command.args(["adopt", "--yes", "--namespace", kubectl.namespace()]).args(arguments).kill_on_drop(true);
    command
}

pub(super) async fn succeed(world: &World, kubectl: &Kubectl, arguments: &[&str]) -> Result<()> {
    let done = adopt(world, kubectl, arguments).output().await?;
    ensure!(
        done.status.success(),
        "{}{}",
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr)
    );
    Ok(())
}

const IS_MIGRATED: [&str; 3] = ["sh", "-c", "cd /data && python -m django_notes migrate --check"];

/// A version whose init container migrates the schema, and one whose init container drops a table and fails.
async fn migrate(world: &World, cluster: &Subject, django: &Django) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let is_migrated =
        async || world.plugin(kubectl, &[&["exec", "notes", "--"], &IS_MIGRATED[..]].concat()).await;
    let roll_out = async |script: &str| {
        let patch = json!([{"op": "replace", "path": "/spec/template/spec/initContainers/0/args/2", "value": script}]);
        kubectl.run(&["patch", "raftcluster/notes", "--type=json", "-p", &patch.to_string()]).await?;
        world.plugin(kubectl, &["rollout", "status", "notes"]).await
    };
    ensure!(is_migrated().await.is_err(), "the schema is not behind");
    roll_out("python -m django_notes migrate").await?;
    is_migrated().await?;
    let failed = roll_out("python -m django_notes migrate sessions zero; exit 1").await;
    ensure!(failed.as_ref().is_err_and(|error| error.to_string().contains("has not finished")), "{failed:?}");
    django.check().await?;
    is_migrated().await?;
    seen("a schema migration in an init container rolls out, and one that fails changes nothing");
    Ok(())
}

/// A StatefulSet with two headless Services and two subPaths.
async fn redis(world: &World, kubectl: &Kubectl) -> Result<()> {
    let is_answer = async |command: &str, expected: &str| {
        wait::until_ok(command, CHANGE, async || {
            let said = kubectl
                .run(&[
                    "exec",
                    "deployment/notes",
                    "--",
                    "sh",
                    "-c",
                    &format!("timeout 5 redis-cli -h cache {command}"),
                ])
                .await?;
            ensure!(said.trim() == expected, "it says {said:?}");
            Ok(())
        })
        .await
    };
    let cluster = Subject { kubectl: kubectl.clone(), name: "cache-ha".to_owned() };
    kubectl.apply(include_str!("singleton_adopt/redis.yaml")).await?;
    kubectl.run(&["rollout", "status", "statefulset/cache"]).await?;
    is_answer("set a 1", "OK").await?;
    succeed(world, kubectl, &["sts/cache", "--accept-service=cache,cache-pods"]).await?;
    is_answer("set b 2", "OK").await?;
    let pod = active_pod(&cluster).await?;
    kubectl.run(&["delete", "pod", &pod]).await?;
    is_answer("-h cache-pods set c 3", "OK").await?;
    let manifests = world.plugin(kubectl, &["adopt", "sts/cache", "--manifests"]).await?;
    ensure!(manifests.contains("name: cache-pods"), "{manifests}");
    kubectl.apply(&manifests).await?;
    ensure!(active_pod(&cluster).await? != pod, "the standby has not taken over");
    succeed(world, kubectl, &["sts/cache", "--undo"]).await?;
    is_answer("mget a b c", "1\n2\n3").await?;
    let starts = kubectl
        .run(&["exec", "cache-0", "--", "grep", "-c", "Ready to accept", "/data/logs/redis.log"])
        .await?;
    ensure!(starts.trim() == "4", "the log in the second subPath has {starts} starts");
    ensure!(kubectl.run(&["get", "service", "cache", "-o", "jsonpath={.spec.clusterIP}"]).await? == "None");
    seen("a StatefulSet of Redis keeps both of its subPaths through an adoption, a handover and --undo");
    Ok(())
}
