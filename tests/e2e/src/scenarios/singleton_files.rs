//! Unmodified PocketBase keeps its records, its uploads and the key that encrypts its settings. It runs the guide's commands.

mod notes;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::singleton_files::FilesStatus;
use outrigger_tests::wait;
use serde_json::{Value, json};

use self::notes::{Note, Writers, ensure_kept, without_failures};
use super::lost_node::link;
use super::point_in_time::reason;
use super::replace::{lose, renewed};
use super::singleton::active_pod;
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, policy, seen, store};

const IMAGE: &str = "localhost/outrigger-test/pocketbase:1";
const GUIDE: &str = include_str!("../../../../docs/guides/singleton-files.md");
const EXAMPLE: &str = include_str!("../../../../examples/singleton-files.yaml");
const MIGRATION: &str = include_str!("../../../files/pocketbase/1_notes.js");
/// PocketBase does not start with another key than the one that has encrypted its settings.
const POCKETBASE: &str = "KEY=$(/busybox cat /pb_data/key) exec /pocketbase --dir=/pb_data --migrationsDir=/migrations --encryptionEnv=KEY";

/// The addresses of the nodes, and the one that node-1 has for its own pods.
const CLIENTS: [&str; 2] = ["10.90.0.0/24", "10.244.1.1/32"];

/// The cluster, and a local directory for the guide's commands.
struct Notes<'a> {
    cluster: Subject,
    folder: &'a Path,
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let folder = tempfile::tempdir()?;
    store::start(kubectl).await?;
    let notes = Notes { cluster: install(kubectl).await?, folder: folder.path() };
    notes.import_pvc().await?;
    let Subject { kubectl, .. } = &notes.cluster;
    let writers = Writers::start(kubectl).await?;
    let pod = active_pod(&notes.cluster).await?;
    let node = kubectl.run(&["get", "pod", &pod, "-o", "jsonpath={.spec.nodeName}"]).await?;
    link("cut", &node).await?;
    let moved = notes.cluster.until("the failover", |status| {
        ensure!(
            status
                .leader_service
                .as_ref()
                .and_then(|service| service.pod.as_ref())
                .is_some_and(|other| *other != pod)
        );
        Ok(())
    });
    let moved = moved.await;
    link("heal", &node).await.and(moved)?;
    notes.check(&writers, "a cut node").await?;

    let pod = active_pod(&notes.cluster).await?;
    let before = notes.cluster.status().await?;
    lose(kubectl, &pod).await?;
    renewed(&notes.cluster, &before, &pod).await?;
    notes.check(&writers, "a lost volume").await?;

    notes.delete_isolated_pod().await?;
    notes.check(&writers, "a deletion").await?;

    let roll = async {
        notes.cluster.patch(&json!({"template": {"metadata": {"annotations": {"version": "2"}}}})).await?;
        active_pod(&notes.cluster).await
    };
    without_failures(kubectl, "a rolling update", roll).await?;
    notes.check(&writers, "a rolling update").await?;
    let written = writers.stop();
    let note = format!("{} records were acknowledged and kept", written.len());
    notes.fail_rollout(&written).await?;
    notes.restore_to_time(world, &written).await?;
    notes.report_unstored_file().await?;
    Ok(Outcome { notes: vec![note], ..Outcome::default() })
}

/// Applies the example with the test cluster's image, a key file and continuous backup.
async fn install(of_store: &Kubectl) -> Result<Subject> {
    let kubectl = of_store.sibling("notes");
    kubectl.reset_namespace().await?;
    store::share(of_store, &kubectl).await?;
    kubectl
        .run(&[
            "label",
            "--overwrite",
            "namespace",
            kubectl.namespace(),
            "pod-security.kubernetes.io/enforce=restricted",
        ])
        .await?;
    kubectl
        .run(&["create", "configmap", "migrations", &format!("--from-literal=1_notes.js={MIGRATION}")])
        .await?;
    let mut example: Value =
        serde_yaml::from_str(&EXAMPLE.replace("volume: data", "volume: data\n      waitForImport: true"))?;
    let backup = json!({"to": store::target(of_store, "store-keys"), "continuous": {}});
    let template = template(&format!("{POCKETBASE} serve --http=0.0.0.0:8090"), &json!({"emptyDir": {}}))?;
    let spec = example.get_mut("spec").and_then(Value::as_object_mut).context("a spec")?;
    spec.extend([("template".to_owned(), template), ("backup".to_owned(), backup)]);
    kubectl.apply(&example.to_string()).await?;
    Ok(Subject { kubectl, name: "notes".to_owned() })
}

fn template(script: &str, data: &Value) -> Result<Value> {
    let example: Value = serde_yaml::from_str(EXAMPLE)?;
    let mut container = example
        .pointer("/spec/template/spec/containers/0")
        .and_then(Value::as_object)
        .context("a container")?
        .clone();
    let mounts = json!([{"name": "data", "mountPath": "/pb_data"}, {"name": "migrations", "mountPath": "/migrations"}]);
    container.insert("image".to_owned(), json!(IMAGE));
    container.insert("command".to_owned(), json!(["/busybox", "sh", "-c", script]));
    container.insert("volumeMounts".to_owned(), mounts);
    container.insert("env".to_owned(), json!([{"name": "TMPDIR", "value": "/dev/shm"}]));
    let mut data = data.as_object().cloned().unwrap_or_default();
    data.insert("name".to_owned(), json!("data"));
    let volumes = json!([data, {"name": "migrations", "configMap": {"name": "migrations"}}]);
    Ok(
        json!({"spec": {"containers": [container], "volumes": volumes, "securityContext": {"fsGroup": 65532}}}),
    )
}

impl Notes<'_> {
    /// Runs the guide's block that has this text.
    async fn follow(&self, text: &str, replacements: &[(&str, &str)]) -> Result<String> {
        let mut blocks = GUIDE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let mut script =
            blocks.find(|block| block.contains(text)).context("the guide has no such block")?.to_owned();
        for (old, new) in replacements {
            script = script.replace(old, new);
        }
        self.shell(&script.replace("kubectl ", &format!("kubectl -n {} ", self.cluster.kubectl.namespace())))
            .await
    }

    async fn shell(&self, script: &str) -> Result<String> {
        let done =
            tell("sh", &["-c", &format!("cd \"$0\" && {script}"), &self.folder.to_string_lossy()], None)
                .await?;
        ensure!(done.ok, "{script}: {}", done.err);
        Ok(done.out)
    }

    /// Unpacks files.tar, and checks its database. Returns the number of records.
    async fn check_archive(&self, written: &[Note]) -> Result<usize> {
        let checked = self.shell("rm -rf out && mkdir out && tar xf files.tar -C out && sqlite3 out/data.db 'PRAGMA integrity_check'").await?;
        ensure!(checked.trim() == "ok", "{checked}");
        ensure!(
            self.shell("cat out/key").await? == self.shell("tar xOf imported.tar ./key").await?,
            "the key has changed"
        );
        let ids = self.shell("sqlite3 out/data.db 'SELECT id FROM notes'").await?;
        ensure_kept(written, &ids, &self.folder.join("out"))?;
        Ok(ids.lines().count())
    }

    async fn check(&self, writers: &Writers, fault: &str) -> Result<()> {
        active_pod(&self.cluster).await?;
        let written = writers.after_progress().await?;
        self.follow("files export - >files.tar", &[]).await?;
        self.check_archive(&written).await?;
        ensure!(
            notes::count(&self.cluster.kubectl).await? >= written.len(),
            "the program serves too few records"
        );
        seen(&format!(
            "all {} acknowledged records and their uploads are kept through {fault}",
            written.len()
        ));
        Ok(())
    }

    async fn files(&self) -> Result<FilesStatus> {
        self.cluster
            .status()
            .await?
            .singleton
            .and_then(|singleton| singleton.files)
            .context("no status.singleton.files")
    }

    async fn import_pvc(&self) -> Result<()> {
        let kubectl = &self.cluster.kubectl;
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Mi"}}});
        kubectl.apply(&json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "old"}, "spec": claim}).to_string()).await?;
        let create = format!(
            "/busybox md5sum /proc/sys/kernel/random/uuid | /busybox head -c 32 >/pb_data/key && ({POCKETBASE} migrate up)"
        );
        let old = template(
            &format!("{create} && echo created && exec /busybox sleep 3600"),
            &json!({"persistentVolumeClaim": {"claimName": "old"}}),
        )?;
        kubectl.apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "old-files"}, "spec": old.get("spec")}).to_string()).await?;
        wait::until_ok("the old files, and a program that waits for them", CHANGE, async || {
            ensure!(kubectl.run(&["logs", "old-files"]).await?.contains("created"));
            ensure!(
                self.files().await?.blocked.is_some_and(|reason| reason.contains("outrigger files import"))
            );
            Ok(())
        })
        .await?;
        self.follow("old-files", &[("-- tar c --xattrs -C /old", "-- /busybox tar c -C /pb_data")]).await?;
        self.shell("cp files.tar imported.tar").await?;
        kubectl.run(&["delete", "pod", "old-files", "--grace-period=1"]).await?;
        let pod = active_pod(&self.cluster).await?;
        ensure!(self.files().await?.bytes > 0, "the status has no size");
        let removal = self
            .cluster
            .patch(&json!({"singleton": {"files": null}}))
            .await
            .err()
            .context("the files were removed")?;
        ensure!(format!("{removal:#}").contains("spec.hibernated"), "{removal:#}");
        let address = kubectl.run(&["get", "pod", &pod, "-o", "jsonpath={.status.podIP}"]).await?;
        let standby = if pod == "notes-0" { "notes-1" } else { "notes-0" };
        let get = async |port: u16| {
            let url = format!("http://{address}:{port}/api/health");
            kubectl
                .run(&["exec", standby, "--", "/busybox", "timeout", "3", "/busybox", "wget", "-qO-", &url])
                .await
        };
        get(23_800).await?;
        get(8090).await?;
        seen("the program waits for the import of a PVC, and then its gate and its own port can be reached");
        Ok(())
    }

    /// From here on, a policy of the user's admits only the clients, so the operator must admit one gate to the other.
    async fn delete_isolated_pod(&self) -> Result<()> {
        let kubectl = &self.cluster.kubectl;
        let spec = json!({
            "podSelector": {"matchLabels": {"outrigger.dev/cluster": "notes"}},
            "ingress": [{"from": CLIENTS.map(|cidr| json!({"ipBlock": {"cidr": cidr}})), "ports": [{"port": 23_800}]}],
        });
        policy::apply(kubectl, "clients", &spec).await?;
        wait::until_ok("a generated policy that admits nobody else", CHANGE, async || {
            let rules = kubectl.run(&["get", "networkpolicies", "-o", "jsonpath={..ingress}"]).await?;
            ensure!(!rules.contains("endPort"), "{rules}");
            Ok(())
        })
        .await?;
        let pod = active_pod(&self.cluster).await?;
        let delete = async {
            kubectl.run(&["delete", "pod", &pod]).await?;
            wait::until_ok("another active pod", CHANGE, async || {
                ensure!(active_pod(&self.cluster).await? != pod);
                Ok(())
            })
            .await
        };
        without_failures(kubectl, "a deletion", delete).await
    }

    /// The new version changes the files, sends a request and exits, so its changes are stored. Then the guide's commands undo that.
    async fn fail_rollout(&self, written: &[Note]) -> Result<()> {
        let good = self.cluster.cluster().await?.spec.template;
        let script = "echo migrated >/pb_data/schema; /busybox wget -qO- http://127.0.0.1:2381/; exit 3";
        let bad = template(script, &json!({"emptyDir": {}}))?;
        let fail = async {
            self.cluster.patch(&json!({"template": bad})).await?;
            let revision = wait::until_ok("the revision before the handover", CHANGE, async || {
                let (_, message) = condition(&self.cluster.status().await?, "Stalled").unwrap_or_default();
                let named = message.split_once("revision ").and_then(|(_, rest)| rest.split(' ').next());
                anyhow::Ok(named.with_context(|| message.clone())?.to_owned())
            })
            .await?;
            self.cluster.patch(&json!({"template": good})).await?;
            active_pod(&self.cluster).await.map(|_| revision)
        };
        let revision = without_failures(&self.cluster.kubectl, "a failed version", fail).await?;
        let has_schema = async || {
            self.follow("files export - >files.tar", &[]).await?;
            self.check_archive(written).await?;
            anyhow::Ok(self.folder.join("out/schema").exists())
        };
        ensure!(has_schema().await?, "what the new version wrote before its exit is not stored");
        self.follow("--rev 4811", &[("4811", &revision)]).await?;
        ensure!(!has_schema().await?, "revision {revision} is from after the handover");
        seen("a failed rolling update names the revision before it, and the guide returns to those files");
        Ok(())
    }

    async fn restore_to_time(&self, world: &World, written: &[Note]) -> Result<()> {
        let kubectl = &self.cluster.kubectl;
        let archived = async || {
            let stored: Value = serde_json::from_str(
                &self.cluster.outrigger("notes-0", &["files", "status", "-o", "json"]).await?,
            )?;
            wait::until_ok("the last change in the archive", CHANGE, async || {
                let archive = reason(&self.cluster, "Archiving").await?;
                ensure!(archive.revision >= stored.get("revision").and_then(Value::as_i64), "{archive:?}");
                archive.to.context("no window")
            })
            .await
        };
        active_pod(&self.cluster).await?;
        let count = notes::count(kubectl).await?;
        let time = archived().await?;
        let later = Writers::start(kubectl).await?;
        later.after_progress().await?;
        later.stop();
        archived().await?;
        self.follow("backup extract-files", &[("2027-01-04T12:00:00Z", &time)]).await?;
        ensure!(self.check_archive(written).await? == count, "the backup has other records at {time}");
        world
            .plugin(kubectl, &["recover", "notes", "--to-time", &time, "--exclude-leased-keys", "--yes"])
            .await?;
        active_pod(&self.cluster).await?;
        self.follow("files export - >files.tar", &[]).await?;
        ensure!(
            self.check_archive(written).await? == count && notes::count(kubectl).await? == count,
            "the restore has other records"
        );
        seen("extract-files and recover --to-time both return the files of that time");
        Ok(())
    }

    async fn report_unstored_file(&self) -> Result<()> {
        let pod = active_pod(&self.cluster).await?;
        let in_pod = async |script: &str| {
            self.cluster.kubectl.run(&["exec", &pod, "--", "/busybox", "sh", "-c", script]).await
        };
        // Holes do not count toward the total size, so this exceeds the limit of one file's length.
        in_pod("/busybox truncate -s 2048G /pb_data/huge").await?;
        self.cluster
            .until("FilesBlocked", |status| {
                let (is_ready, message) = condition(status, "Ready").unwrap_or_default();
                ensure!(!is_ready && message.contains("\"huge\""), "{message}");
                Ok(())
            })
            .await?;
        in_pod("/busybox rm /pb_data/huge").await?;
        notes::count(&self.cluster.kubectl).await?;
        seen("a file over the limit is named in the status, and responses resume once it is removed");
        Ok(())
    }
}
