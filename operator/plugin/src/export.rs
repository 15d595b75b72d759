//! `kubectl outrigger export`: brings what a stopped member's volume has to this machine, as a snapshot file.
//!
//! A pod mounts the volume and waits, and the export runs in it by exec. The container's own process must never print the file, because the
//! runtime copies its output to the pod's log. The user needs permission to create pods and to exec in them.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{AttachParams, DeleteParams, PostParams};
use kube::{Api, ResourceExt as _};
use outrigger_resources::cluster::build::{SIDECAR, claim_name};
use outrigger_resources::crd::quantity;
use outrigger_resources::output;
use outrigger_text::{Progress, printable};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::args::Export;
use super::ask::PROGRAM;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;

/// The container that reads the volume.
const WORKER: &str = "outrigger-export";
/// How long its pod may take to start: a volume may have to be attached to a node first.
const START: Duration = Duration::from_secs(300);
/// How long a member may take to stop.
const STOPPING: Duration = Duration::from_secs(120);
/// How long the pod of an interrupted export may take to go.
const GOING: Duration = Duration::from_secs(60);
/// How long an export may take, and longer for a large quota. Kubernetes also stops its pod after this time.
const EXPORT_DEADLINE: Duration = Duration::from_secs(3600);
/// By this label the pod of an export is known.
const NAME_LABEL: &str = "app.kubernetes.io/name";
const EXPORT: &str = "outrigger-export";
const DATA_PATH: &str = "/var/lib/outrigger";
const DATA_DIR: &str = "/var/lib/outrigger/data";
const WORK_PATH: &str = "/var/lib/outrigger-work";
/// The container's own process. The image has no `sleep`, but in every release with `snapshot export` this command silently waits for the end of standard input.
const WAIT_ARGUMENTS: [&str; 1] = ["txn"];
const EXPORT_COMMAND: [&str; 7] = [PROGRAM, "snapshot", "export", DATA_DIR, "-", "--work-dir", WORK_PATH];

pub(super) async fn export(reader: &ClusterReader<'_>, how: &Export) -> Result<(), PluginError> {
    let Export { name, member, output: file, .. } = how;
    let spec = reader.cluster().await?.spec;
    let is_hibernated = spec.hibernated;
    let deadline =
        EXPORT_DEADLINE + crate::ask::transfer_time(quantity::bytes(&spec.consensus.quota).unwrap_or(0));
    let api = reader.pods();
    if !has_ended(&api, member, is_hibernated).await? {
        return Err(PluginError::StillRuns {
            pod: member.clone(),
            cluster: name.clone(),
            namespace: reader.namespace.to_owned(),
        });
    }
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(reader.client.clone(), reader.namespace);
    let claim = claim_name(member);
    let what = || format!("reading the PVC {claim}");
    if claims.get_opt(&claim).await.map_err(api_error(what))?.is_none() {
        return Err(PluginError::NoClaim { claim });
    }
    let sets: Api<StatefulSet> = Api::namespaced(reader.client.clone(), reader.namespace);
    let what = || format!("reading StatefulSet {}/{name}", reader.namespace);
    let set = sets.get(name).await.map_err(api_error(what))?;
    let template = set.spec.map(|spec| spec.template).unwrap_or_default();
    let template = serde_json::to_value(template).unwrap_or_default();
    let pod = pod(&format!("{member}-export"), &claim, &template, deadline);
    let pod: Pod = serde_json::from_value(pod).map_err(PluginError::Template)?;
    let worker = pod.name_any();
    former_is_gone(&api, &worker).await?;
    let what = || format!("creating pod {}/{worker}", reader.namespace);
    api.create(&PostParams::default(), &pod).await.map_err(api_error(what))?;
    let late = |_| Err(PluginError::Late { pod: worker.clone(), seconds: deadline.as_secs() });
    let received = timeout(deadline, receive(&api, &worker, how)).await.unwrap_or_else(late);
    // It holds the volume: the member could not start again.
    let deleted = api.delete(&worker, &DeleteParams::default()).await;
    let bytes = received?;
    let what = || format!("deleting pod {}/{worker}", reader.namespace);
    deleted.map(drop).map_err(api_error(what))?;
    let said = format!("{bytes} bytes saved at {}; `outrigger snapshot status` reads it", file.display());
    output::line(&mut io::stdout(), &said).ok();
    Ok(())
}

/// Whether the member has no pod. One that is about to stop has time for it.
async fn has_ended(api: &Api<Pod>, member: &str, is_hibernated: bool) -> Result<bool, PluginError> {
    let begun = Instant::now();
    loop {
        let what = || format!("reading pod {member}");
        let Some(pod) = api.get_opt(member).await.map_err(api_error(what))? else { return Ok(true) };
        let stops = is_hibernated || pod.metadata.deletion_timestamp.is_some();
        if !stops || begun.elapsed() > STOPPING {
            return Ok(false);
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Deletes the pod of an export that was interrupted, which holds the volume.
async fn former_is_gone(api: &Api<Pod>, worker: &str) -> Result<(), PluginError> {
    let begun = Instant::now();
    loop {
        let what = || format!("reading pod {worker}");
        let Some(former) = api.get_opt(worker).await.map_err(api_error(what))? else { return Ok(()) };
        if former.labels().get(NAME_LABEL).map(String::as_str) != Some(EXPORT) || begun.elapsed() > GOING {
            return Err(PluginError::InTheWay { pod: worker.to_owned() });
        }
        if former.metadata.deletion_timestamp.is_none() {
            let what = || format!("deleting pod {worker}");
            api.delete(worker, &DeleteParams::default()).await.map(drop).map_err(api_error(what))?;
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// The pod: the sidecar's image with the sidecar's rights, and one volume.
fn pod(name: &str, claim: &str, template: &Value, deadline: Duration) -> Value {
    let spec = template.get("spec").cloned().unwrap_or_default();
    let lists = ["initContainers", "containers"].into_iter().filter_map(|list| spec.get(list)?.as_array());
    let is_sidecar = |container: &&Value| container.get("name").is_some_and(|name| name == SIDECAR);
    let sidecar = lists.flatten().find(is_sidecar).cloned().unwrap_or_default();
    let of_sidecar = |field: &str| sidecar.get(field).cloned().unwrap_or_default();
    let mut pod = json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "activeDeadlineSeconds": deadline.as_secs(),
        // As PID 1, the waiting process ignores SIGTERM.
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": WORKER,
            "image": of_sidecar("image"),
            "securityContext": of_sidecar("securityContext"),
            // It holds what the member held.
            "resources": of_sidecar("resources"),
            "args": WAIT_ARGUMENTS,
            "stdin": true,
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "volumeMounts": [{"name": "data", "mountPath": DATA_PATH}, {"name": "work", "mountPath": WORK_PATH}],
        }],
        "volumes": [
            {"name": "data", "persistentVolumeClaim": {"claimName": claim}},
            {"name": "work", "emptyDir": {}},
        ],
    });
    if let (Value::Object(pod), Value::Object(spec)) = (&mut pod, spec) {
        let kept = ["securityContext", "imagePullSecrets", "tolerations", "nodeSelector"];
        pod.extend(
            spec.into_iter().filter(|(field, value)| kept.contains(&field.as_str()) && !value.is_null()),
        );
    }
    json!({"metadata": {"name": name, "labels": {NAME_LABEL: EXPORT}}, "spec": pod})
}

/// Waits for the pod, runs the export in it, and writes the file beside its final name until it is whole.
async fn receive(api: &Api<Pod>, worker: &str, export: &Export) -> Result<u64, PluginError> {
    let progress = Progress::start("Waiting for the export pod");
    started(api, worker).await?;
    drop(progress);
    let how = AttachParams::default().container(WORKER).stdin(false).stdout(true).stderr(true);
    let command = EXPORT_COMMAND.into_iter().chain(export.skip_damaged.then_some("--skip-damaged"));
    let command = command.chain(export.assume.iter().flat_map(|assumption| ["--assume", assumption]));
    let command: Vec<&str> = command.collect();
    let mut process = match api.exec(worker, command, &how).await {
        Ok(process) => process,
        Err(error) => {
            let ended = api.get_opt(worker).await.ok().flatten().and_then(|pod| last_words(&pod));
            return Err(ended.unwrap_or_else(|| PluginError::of_exec(worker, &error)));
        }
    };
    let broken = |source| PluginError::Broken { pod: worker.to_owned(), source };
    let (mut out, mut err) = (process.stdout(), process.stderr());
    let mut complaint = String::new();
    let said = async {
        match &mut err {
            Some(err) => err.read_to_string(&mut complaint).await.map(drop).map_err(broken),
            None => Ok(()),
        }
    };
    let saved = async {
        match &mut out {
            Some(out) => save(out, worker, &export.output).await,
            None => Ok(None),
        }
    };
    let ((), saved) = tokio::try_join!(said, saved)?;
    if saved.is_some() {
        for line in
            complaint.lines().filter(|line| line.starts_with("skipped") || line.starts_with("assumed"))
        {
            output::line(&mut io::stdout(), &printable(line)).ok();
        }
    }
    saved.ok_or_else(|| {
        let said = complaint.trim();
        let said = if said.is_empty() { "the download is incomplete: try again" } else { said };
        refused(worker, said)
    })
}

async fn started(api: &Api<Pod>, worker: &str) -> Result<(), PluginError> {
    let begun = Instant::now();
    loop {
        let what = || format!("reading pod {worker}");
        let pod = api.get(worker).await.map_err(api_error(what))?;
        let phase = pod.status.as_ref().and_then(|status| status.phase.clone()).unwrap_or_default();
        if phase != "Pending" {
            return last_words(&pod).map_or(Ok(()), Err);
        }
        if begun.elapsed() > START {
            return Err(PluginError::NotStarted { pod: worker.to_owned(), seconds: START.as_secs() });
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Why the worker has ended, if it has.
fn last_words(pod: &Pod) -> Option<PluginError> {
    let worker =
        pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|found| found.name == WORKER)?;
    let ended = worker.state.as_ref()?.terminated.as_ref()?;
    let said =
        ended.message.as_deref().and_then(|log| log.trim().lines().last()).unwrap_or("it ended by itself");
    Some(refused(&pod.name_any(), said))
}

fn refused(worker: &str, said: &str) -> PluginError {
    PluginError::Refused {
        pod: worker.to_owned(),
        said: said.strip_prefix("outrigger: ").unwrap_or(said).to_owned(),
    }
}

/// Writes a snapshot that is whole by its own checksum; `None` if it is not.
async fn save(
    from: &mut (impl AsyncRead + Unpin),
    worker: &str,
    file: &Path,
) -> Result<Option<u64>, PluginError> {
    let draft = PathBuf::from(format!("{}.part", file.display()));
    let failed = |source| PluginError::File { path: draft.clone(), done: "written", source };
    let mut options = tokio::fs::OpenOptions::new();
    // It has every key: for its owner alone.
    let mut target =
        options.write(true).create(true).truncate(true).mode(0o600).open(&draft).await.map_err(failed)?;
    let (mut checked, mut bytes, mut buffer) = (Checked::default(), 0_u64, vec![0; 64 << 10]);
    let progress = Progress::start("Exporting");
    loop {
        let read = from.read(&mut buffer).await;
        let read = read.map_err(|source| PluginError::Broken { pod: worker.to_owned(), source })?;
        let Some(part) = buffer.get(..read).filter(|part| !part.is_empty()) else { break };
        target.write_all(part).await.map_err(failed)?;
        checked.add(part);
        progress.add(part.len());
        bytes += part.len() as u64;
    }
    target.sync_all().await.map_err(failed)?;
    if !checked.finish() {
        tokio::fs::remove_file(&draft).await.map_err(failed)?;
        return Ok(None);
    }
    tokio::fs::rename(&draft, file).await.map_err(failed)?;
    Ok(Some(bytes))
}

/// Compares the last 32 bytes with the SHA-256 of all before them.
struct Checked {
    digest: ring::digest::Context,
    last: Vec<u8>,
}

impl Default for Checked {
    fn default() -> Self {
        Self { digest: ring::digest::Context::new(&ring::digest::SHA256), last: Vec::new() }
    }
}

impl Checked {
    fn add(&mut self, part: &[u8]) {
        self.last.extend_from_slice(part);
        let before = self.last.len().saturating_sub(32);
        let before: Vec<u8> = self.last.drain(..before).collect();
        self.digest.update(&before);
    }

    /// Whether they are the same.
    fn finish(self) -> bool {
        self.last.len() == 32 && self.digest.finish().as_ref() == self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_whole_file_gets_its_name() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("orders.db");
        let mut snapshot = vec![7; 200_000];
        let digest = ring::digest::digest(&ring::digest::SHA256, &snapshot);
        snapshot.extend_from_slice(digest.as_ref());
        for bad in [&snapshot[..0], &snapshot[..31], &snapshot[..snapshot.len() - 1]] {
            assert_eq!(save(&mut &*bad, "x", &file).await.unwrap(), None);
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        }
        assert_eq!(save(&mut snapshot.as_slice(), "x", &file).await.unwrap(), Some(200_032));
        assert_eq!(std::fs::read(&file).unwrap(), snapshot);
    }

    #[test]
    fn a_worker_that_ended_says_why() {
        let pod = |state: Value| -> Pod {
            let container = json!({"name": WORKER, "state": state, "image": "", "imageID": "", "ready": false, "restartCount": 0});
            serde_json::from_value(json!({"metadata": {"name": "orders-2-export"}, "status": {"containerStatuses": [container]}})).unwrap()
        };
        let log = "some warning\noutrigger: the log is damaged at byte 7\n";
        let ended = last_words(&pod(json!({"terminated": {"exitCode": 1, "message": log}})));
        assert_eq!(ended.unwrap().to_string(), "orders-2-export says: the log is damaged at byte 7");
        assert!(last_words(&pod(json!({"running": {}}))).is_none());
    }

    #[test]
    fn the_pod_has_the_sidecars_image_and_rights_and_the_volume() {
        let template = json!({"spec": {
            "securityContext": {"fsGroup": 7},
            "initContainers": [{"name": SIDECAR, "image": "i", "securityContext": {"runAsUser": 7}, "resources": {"limits": {"memory": "4Gi"}}}],
            "containers": [{"name": "app", "image": "a"}],
        }});
        let pod = pod("orders-2-export", "outrigger-data-orders-2", &template, EXPORT_DEADLINE);
        assert!(serde_json::from_value::<Pod>(pod.clone()).is_ok());
        let container = &pod["spec"]["containers"][0];
        assert_eq!(
            (&container["image"], &container["securityContext"]["runAsUser"]),
            (&json!("i"), &json!(7))
        );
        assert_eq!(container["resources"]["limits"]["memory"], "4Gi");
        assert_eq!(pod["spec"]["securityContext"]["fsGroup"], 7);
        assert_eq!(pod["metadata"]["labels"].get("outrigger.dev/cluster"), None, "it is no member");
        assert!(!container["args"].to_string().contains(DATA_PATH), "its output goes to the pod's log");
        assert_eq!((&container["stdin"], container.get("stdinOnce")), (&json!(true), None), "it would exit");
    }
}
