//! Velero restores the deleted namespace of a secured cluster, with the commands of `docs/operating/velero.md`.
//!
//! The store and the clients are in another namespace. The clients keep the credentials that they got before the first backup.

mod server;

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use outrigger_resources::cluster::build::{DATA_VOLUME, JOB_LABEL};
use outrigger_resources::crd::backup::{BackupPhase, RaftBackupStatus};
use outrigger_resources::crd::{Phase, RaftClusterStatus};
use outrigger_resources::velero::RESTORE_LABEL;
use outrigger_tests::wait;
use serde_json::{Value, json};

use self::server::Velero;
use super::recover::{contents, ensure_replaced, etcdctl};
use super::recreate::{all_backups, scheduled_backup};
use super::secure::{DENIED, fails, login, succeeds};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition, ensure_same_cluster, ids};
use crate::user::{User, start_client};
use crate::{Outcome, World, seen, store};

const GUIDE: &str = "docs/operating/velero.md";
const PODS: [&str; 4] = ["orders-0", "orders-1", "orders-2", "orders-learners-0"];
/// The RaftUser with a certificate, and its client's pod.
const BILLING: &str = "billing";
/// The RaftUser with a password, and its client's pod.
const REPORTS: &str = "reports";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let programs =
        world.velero.as_deref().context("this scenario needs the test cluster (--velero): omit --context")?;
    store::start(kubectl).await?;
    let velero = Velero::start(programs, kubectl).await?;
    let result = async {
        let drill = Drill::prepare(world, kubectl, &velero).await?;
        drill.without_volumes().await?;
        drill.with_volumes().await?;
        drill.delete_namespace().await
    }
    .await;
    let log = velero.stop().await;
    if let (Err(_), Ok(log)) = (&result, &log) {
        seen(&format!("Velero's log:\n{log}"));
    }
    result.and(log).map(|_| Outcome::default())
}

struct Drill<'a> {
    world: &'a World,
    velero: &'a Velero,
    /// The namespace of the store and the clients.
    outside: &'a Kubectl,
    orders: Subject,
    /// etcdctl's flag with the first password of [`REPORTS`].
    login: String,
}

/// What a restore must preserve.
struct Before {
    status: RaftClusterStatus,
    keys: Value,
    files: BTreeSet<String>,
}

impl<'a> Drill<'a> {
    async fn prepare(world: &'a World, outside: &'a Kubectl, velero: &'a Velero) -> Result<Self> {
        let shop = outside.sibling("shop");
        shop.reset_namespace().await?;
        store::share(outside, &shop).await?;
        let clients = json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": outside.namespace()}}});
        let spec = json!({
            "learners": 1, "access": {"from": [clients]}, "tls": {}, "auth": {"localUser": "app"},
            "backup": {"to": store::target(outside, "store-keys"), "keep": {"last": 1}},
        });
        let orders = Subject::create(&shop, "orders", &spec).await?;
        for (name, authentication) in [(BILLING, "Certificate"), (REPORTS, "Password")] {
            let (user, secret) = (User { cluster: &orders, name }, format!("{name}-orders"));
            let permissions = json!([{"access": "ReadWrite", "prefix": format!("/{name}/")}]);
            user.apply(json!({"authentication": authentication, "permissions": permissions})).await?;
            user.until("Synced").await?;
            shop.copy(&format!("secret/{secret}"), outside, &secret).await?;
            let endpoint = json!({"secretKeyRef": {"name": secret, "key": "endpoint"}});
            start_client(outside, name, &endpoint, &json!({"secret": {"name": secret}})).await?;
        }
        let login = login(User { cluster: &orders, name: REPORTS }).await?;
        let drill = Self { world, velero, outside, orders, login };
        drill.clients_write().await?;
        scheduled_backup(&drill.orders).await?;
        seen("a cluster with TLS, auth, two RaftUsers and a scheduled backup");
        Ok(drill)
    }

    async fn without_volumes(&self) -> Result<()> {
        let shop = &self.orders.kubectl;
        self.plugin("backup").await?;
        let (before, backups) = (self.observe().await?, self.backups().await?);
        self.excluded().await?;
        self.velero.complete(&self.documented("velero", "backup").await?).await?;
        self.delete_namespace().await?;
        self.velero.complete(&self.documented("velero", "restore").await?).await?;
        self.ensure_no_jobs().await?;

        self.orders.told("QuorumLost").await?;
        let restored = shop.run(&["get", "pvc", "-l", RESTORE_LABEL, "-o", "name"]).await?;
        ensure!(restored.is_empty(), "Velero has restored {restored}");
        let status = self.orders.status().await?;
        ensure!(condition(&status, "Available").is_some_and(|(holds, _)| !holds), "{status:?}");
        ensure!(
            self.backups().await? == backups,
            "the RaftBackups have changed: {:?}",
            self.backups().await?
        );
        seen(
            "without its volumes, the cluster reports QuorumLost instead of starting empty; the RaftBackups name their files",
        );

        self.plugin("recover").await?;
        let after = self.ensure_restored(&before).await?;
        ensure_replaced(&before.status, &after)?;
        // The operator backs up a recovered cluster at once.
        ensure!(self.backups().await?.len() > backups.len(), "the recovered cluster has no backup");
        self.world.plugin(shop, &["backup", "orders", "--name", "recovered", "--wait"]).await?;
        let names_backup = |status: &RaftClusterStatus| {
            let found = condition(status, "BackedUp");
            ensure!(
                found.as_ref().is_some_and(|(holds, text)| *holds && text.starts_with("recovered ")),
                "{found:?}"
            );
            Ok(())
        };
        self.orders.until("BackedUp", names_backup).await?;
        ensure!(self.files().await?.is_superset(&before.files), "a backup file was deleted");
        seen(
            "after `recover`, it has its keys and backup files, and the old password, certificate and CA work",
        );
        Ok(())
    }

    /// Restores with Velero's defaults, so the RaftBackups lose their status.
    async fn with_volumes(&self) -> Result<()> {
        let shop = &self.orders.kubectl;
        let volumes = shop.run(&["get", "pvc", "-o", "jsonpath={..volumeName}"]).await?;
        let volumes: Vec<&str> = volumes.split_whitespace().collect();
        let reclaim = async |policy: &str| {
            let patch = json!({"spec": {"persistentVolumeReclaimPolicy": policy}}).to_string();
            shop.run(&[&["patch", "pv", "-p", &patch], &volumes[..]].concat()).await
        };
        reclaim("Retain").await?;
        self.excluded().await?;
        self.velero.complete(&self.documented("velero", "backup").await?.replace("shop-1", "shop-2")).await?;
        etcdctl(shop, PODS[0], &["put", "after-all-backups", "1"]).await?;
        let before = self.observe().await?;
        self.delete_namespace().await?;
        let unbind = r#"{"spec": {"claimRef": {"uid": null, "resourceVersion": null}}}"#;
        shop.run(&[&["patch", "pv", "-p", unbind], &volumes[..]].concat()).await?;
        let restore = "restore create --from-backup shop-2 --wait";
        self.velero.complete(restore).await?;
        let after = self.ensure_restored(&before).await?;
        ensure_same_cluster(&before.status, &after)?;
        ensure!(ids(&after) == ids(&before.status), "members were replaced: {after:?}");
        seen("with retained volumes, the same members return, with a write that is in no backup");

        // Velero restores RaftBackups before their RaftCluster. Now they could run.
        shop.run(&["delete", "raftbackups", "--all"]).await?;
        self.velero.complete(&format!("{restore} --include-resources raftbackups")).await?;
        for status in self.backups().await? {
            ensure!(
                status.message.as_ref().is_some_and(|message| message.starts_with("not run")),
                "{status:?}"
            );
        }
        self.ensure_no_jobs().await?;
        ensure!(self.files().await? == before.files, "the backup files have changed");
        seen("RaftBackups that are restored without their status do not run again");
        reclaim("Delete").await.map(drop)
    }

    /// Waits until every member's PVC and pod keep Velero from copying the volume.
    async fn excluded(&self) -> Result<()> {
        let shop = &self.orders.kubectl;
        wait::until_ok("the exclusion of the volumes", CHANGE, async || {
            let copied =
                shop.run(&["get", "pvc", "-l", "velero.io/exclude-from-backup!=true", "-o", "name"]).await?;
            ensure!(copied.is_empty(), "Velero would copy {copied}");
            for pod in PODS {
                let path = r"jsonpath={.metadata.annotations.backup\.velero\.io/backup-volumes-excludes}";
                let excluded = shop.run(&["get", "pod", pod, "-o", path]).await?;
                ensure!(excluded.trim() == DATA_VOLUME, "{pod} excludes {excluded:?}");
            }
            anyhow::Ok(())
        })
        .await
    }

    async fn observe(&self) -> Result<Before> {
        let keys = contents(&self.orders.kubectl, PODS[0], &[]).await?.keys;
        Ok(Before { status: self.orders.ready().await?, keys, files: self.files().await? })
    }

    async fn ensure_restored(&self, before: &Before) -> Result<RaftClusterStatus> {
        self.orders.told("AuthEnabled").await?;
        let status = self.orders.ready().await?;
        ensure!(
            (status.phase, status.voters, status.ready_learners) == (Some(Phase::Healthy), 3, Some(1)),
            "{status:?}"
        );
        for pod in PODS {
            ensure!(
                contents(&self.orders.kubectl, pod, &[]).await?.keys == before.keys,
                "{pod} has other keys"
            );
        }
        for name in [BILLING, REPORTS] {
            User { cluster: &self.orders, name }.until("Synced").await?;
        }
        self.clients_write().await?;
        Ok(status)
    }

    async fn clients_write(&self) -> Result<()> {
        let certificate = ["--cert=/secret/tls.crt", "--key=/secret/tls.key"];
        for (name, flags) in [(BILLING, &certificate[..]), (REPORTS, &[self.login.as_str()])] {
            succeeds(self.outside, name, &[flags, &["put", &format!("/{name}/a"), "1"]].concat()).await?;
            fails(self.outside, name, &[flags, &["put", "/other", "1"]].concat(), DENIED).await?;
        }
        Ok(())
    }

    async fn ensure_no_jobs(&self) -> Result<()> {
        let found =
            self.orders.kubectl.run(&["get", "jobs,pods,secrets", "-l", JOB_LABEL, "-o", "name"]).await?;
        ensure!(found.is_empty(), "the restore has created {found}");
        Ok(())
    }

    /// The statuses of all RaftBackups, once they have ended.
    async fn backups(&self) -> Result<Vec<RaftBackupStatus>> {
        let ended =
            all_backups(&self.orders.kubectl, |status| status.phase.is_some_and(BackupPhase::is_final))
                .await?;
        Ok(ended.into_iter().filter_map(|backup| backup.status).collect())
    }

    /// The checksums and names of the cluster's backup files.
    async fn files(&self) -> Result<BTreeSet<String>> {
        let script = format!("/busybox sha256sum /data/{}/prod/*/orders/*/*/*", store::BUCKET);
        let listed = self.outside.run(&["exec", "store", "--", "/busybox", "sh", "-c", &script]).await?;
        Ok(listed.lines().map(str::to_owned).collect())
    }

    /// Returns once the volumes that are not retained are gone too.
    async fn delete_namespace(&self) -> Result<()> {
        let namespace = self.orders.kubectl.namespace();
        self.outside.run(&["delete", "namespace", namespace]).await?;
        let owners =
            r#"jsonpath={.items[?(@.spec.persistentVolumeReclaimPolicy=="Delete")].spec.claimRef.namespace}"#;
        wait::until_ok("the deletion of the volumes", CHANGE, async || {
            ensure!(
                !self.outside.run(&["get", "pv", "-o", owners]).await?.contains(namespace),
                "one is left"
            );
            anyhow::Ok(())
        })
        .await
    }

    /// Runs the guide's command of `kubectl outrigger`.
    async fn plugin(&self, verb: &str) -> Result<()> {
        let shop = &self.orders.kubectl;
        let command = self
            .documented("kubectl outrigger", verb)
            .await?
            .replace(&format!("-n {}", shop.namespace()), "");
        let arguments: Vec<&str> =
            command.split_whitespace().chain((verb == "recover").then_some("--yes")).collect();
        self.world.plugin(shop, &arguments).await.map(drop)
    }

    /// The arguments of the guide's first command with this program and verb, for the cluster's namespace.
    async fn documented(&self, program: &str, verb: &str) -> Result<String> {
        let guide = tokio::fs::read_to_string(GUIDE).await?;
        let mut commands = guide.lines().filter_map(|line| line.strip_prefix(program));
        let command = commands.find(|command| command.trim().starts_with(verb));
        let command = command.with_context(|| format!("{GUIDE} has no `{program} {verb}`"))?;
        Ok(command.replace(" shop ", &format!(" {} ", self.orders.kubectl.namespace())))
    }
}
