//! `kubectl outrigger migrate`: runs `outrigger migrate` in the first pod, so the data does not pass through this machine.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use outrigger_proto::migration::LEASES_HELD;
use outrigger_resources::backup::{UPLOADED, staged_for};
use outrigger_resources::cluster::ids::{ClusterName, PodId};
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::conditions::{DEGRADED, READY, Reason, WaitReason};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::output;
use outrigger_resources::users::plan::ROOT;
use outrigger_settings::migrate::{Input, Managed, NOT_CONFIRMED, PROMPT};
use outrigger_text::read_password;
use tokio::time::{Instant, sleep};

use super::args::Migrate;
use super::ask;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;
use super::operator::Operator;
use super::upload::{START, waits};

pub(super) async fn migrate(reader: &ClusterReader<'_>, how: &Migrate) -> Result<(), PluginError> {
    if how.accept {
        return run(reader, how, Input::default(), "--accept").await;
    }
    let credentials = credentials(how)?;
    if how.prepare {
        return run(reader, how, credentials, "--prepare").await;
    }
    if how.dry_run {
        return run(reader, how, credentials, "--dry-run").await;
    }
    let cluster = reader.cluster().await?;
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let is_unfinished =
        conditions.any(|found| found.type_ == DEGRADED && found.message.contains(LEASES_HELD));
    if !how.yes && (waits(&cluster) || is_unfinished) {
        if !is_unfinished {
            run(reader, how, credentials.clone(), "--dry-run").await?;
        }
        output::line(&mut io::stderr(), PROMPT).ok();
        let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await;
        if !matches!(answer, Ok(Some(Ok(line))) if line.trim().eq_ignore_ascii_case("yes")) {
            return Err(PluginError::NotMigrated(NOT_CONFIRMED.to_owned()));
        }
    }
    run(reader, how, credentials, "--yes").await
}

fn credentials(how: &Migrate) -> Result<Input, PluginError> {
    let read = |path: &PathBuf| {
        std::fs::read(path).map_err(|source| PluginError::File { path: path.clone(), done: "read", source })
    };
    let [cacert, cert, key] =
        [&how.cacert, &how.cert, &how.key].map(|path| path.as_ref().map(read).transpose());
    let [user, mut password] =
        [&how.user, &how.password].map(|text| text.clone().filter(|text| !text.is_empty()));
    if let Some(user) = user.as_ref().filter(|user| password.is_none() && !user.contains(':')) {
        password = Some(read_password(user).map_err(PluginError::NotMigrated)?);
    }
    let insecure_skip_tls_verify = how.insecure_skip_tls_verify.clone();
    Ok(Input {
        cacert: cacert?,
        cert: cert?,
        key: key?,
        insecure_skip_tls_verify,
        user,
        password,
        ..Input::default()
    })
}

async fn run(
    reader: &ClusterReader<'_>,
    how: &Migrate,
    credentials: Input,
    mode: &str,
) -> Result<(), PluginError> {
    let cluster = prepared(reader).await?;
    let input = Input { managed: managed(reader, &cluster).await?, ..credentials };
    let (endpoints, timeout) =
        (format!("--endpoints={}", how.endpoints.join(",")), format!("--timeout={}", how.timeout));
    let unheld = Vec::from_iter(how.unheld_prefix.iter().map(|prefix| format!("--unheld-prefix={prefix}")));
    let mut command = vec!["migrate", "--from-plugin", &timeout, mode];
    command.extend((!how.accept).then_some(endpoints.as_str()));
    command.extend(how.keep_revisions.then_some("--keep-revisions"));
    command.extend(unheld.iter().map(String::as_str));
    command.extend(how.allow_unreachable.then_some("--allow-unreachable"));
    let pod = ClusterName(how.name.clone()).pod(PodId::main(0));
    if ask::attached(&reader.pods(), &pod, &command, &serde_json::json!(input).to_string()).await? {
        return Ok(());
    }
    Err(PluginError::NotMigrated(format!(
        "the command did not succeed in {pod}; it is safe to run it again, once that pod is running"
    )))
}

/// Waits until every pod runs with the current spec, unless the bootstrap has begun.
async fn prepared(reader: &ClusterReader<'_>) -> Result<RaftCluster, PluginError> {
    let (started, mut last) = (Instant::now(), String::new());
    loop {
        let cluster = reader.cluster().await?;
        let status = cluster.status.clone().unwrap_or_default();
        if !waits(&cluster) {
            let takes_upload =
                cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.restore_from.upload);
            let no_upload = PluginError::NoUpload { name: reader.name.to_owned(), exists: false };
            return if takes_upload || status.cluster_id.is_some() { Ok(cluster) } else { Err(no_upload) };
        }
        if Operator::of(reader.client, &cluster).await == Operator::Stopped {
            return Err(PluginError::NotMigrated(
                "no operator is running to bootstrap the cluster: start it first".to_owned(),
            ));
        }
        let ready = status
            .conditions
            .iter()
            .find(|found| found.type_ == READY && status.observed_generation == cluster.metadata.generation);
        let obstacle = match ready {
            None => "the operator has not observed the spec",
            Some(ready) if ready.reason != Reason::Wait(WaitReason::AwaitsUpload).as_str() => &ready.message,
            Some(_) if !is_updated(reader).await? => "the pods do not have the current spec",
            Some(_) => return Ok(cluster),
        };
        if started.elapsed() > START {
            return Err(PluginError::NotMigrated(format!("the pods are not ready for the data: {obstacle}")));
        }
        if std::mem::replace(&mut last, obstacle.to_owned()) != obstacle {
            output::line(&mut io::stderr(), &format!("Not ready yet: {obstacle}")).ok();
        }
        sleep(Duration::from_millis(500)).await;
    }
}

async fn is_updated(reader: &ClusterReader<'_>) -> Result<bool, PluginError> {
    let api: Api<StatefulSet> = Api::namespaced(reader.client.clone(), reader.namespace);
    let set = api
        .get_opt(reader.name)
        .await
        .map_err(api_error(|| format!("reading StatefulSet {}", reader.name)))?;
    let status =
        set.and_then(|set| set.status.filter(|status| status.observed_generation == set.metadata.generation));
    Ok(status.is_some_and(|status| status.updated_replicas == Some(status.replicas)))
}

async fn managed(reader: &ClusterReader<'_>, cluster: &RaftCluster) -> Result<Managed, PluginError> {
    let api: Api<RaftUser> = Api::namespaced(reader.client.clone(), reader.namespace);
    let users =
        api.list(&ListParams::default()).await.map_err(api_error(|| "listing the RaftUsers".to_owned()))?;
    let taken_over = users.iter().filter(|user| user.spec.cluster == reader.name).filter_map(|user| {
        let name = user.spec.username.clone().unwrap_or_else(|| user.name_any());
        (name == ROOT || user.spec.adopt_existing == Some(true)).then_some(name)
    });
    Ok(Managed {
        source: staged_for(cluster, UPLOADED),
        auth_enabled: cluster.spec.auth.as_ref().map(|auth| auth.enabled),
        users: taken_over.collect(),
    })
}
