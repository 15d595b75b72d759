//! Gitea with SQLite, its Bleve index and its LevelDB queues. A client opens issues and commits files. A UDP server runs beside it.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};

use super::writers::{Writers, ensure_kept, service};
use super::{ATTEMPT, active_pod, create, exec};
use crate::kubectl::{Kubectl, tell};
use crate::seen;
use crate::subject::{CHANGE, Subject, condition};

const HTTP_PORT: u16 = 3000;
const UDP_PORT: u16 = 5353;
const REPOSITORY: &str = "/repos/ada/notes";
/// A commit starts Gitea again for each Git hook, so few writes are commits. All belong to one writer, and so never conflict.
const COMMIT_EVERY: u64 = 40;
const ADD_USER: &str =
    "gitea --work-path /data admin user create --password not-a-secret --must-change-password=false";

pub(super) struct Gitea {
    pub(super) cluster: Subject,
    pub(super) writers: Writers,
    api: Api,
}

#[derive(Clone)]
pub(super) struct Api {
    pub(super) address: SocketAddr,
    pub(super) token: String,
}

impl Gitea {
    pub(super) async fn start(kubectl: &Kubectl) -> Result<Self> {
        let (cluster, api) = Self::install(kubectl, 0).await?;
        api.request("/user/repos", Some(json!({"name": "notes", "auto_init": true}))).await?;
        let token = api.token.clone();
        let write = move |address, number| Api { address, token: token.clone() }.write(number);
        Ok(Self { writers: Writers::start(&cluster, write).await?, cluster, api })
    }

    /// Gitea with one user, and room for this many MiB more than the default allows.
    pub(super) async fn install(kubectl: &Kubectl, extra_mib: u64) -> Result<(Subject, Api)> {
        let container = json!({
            "command": ["sh", "/gitea.sh"],
            "ports": [{"name": "http", "containerPort": HTTP_PORT}, {"name": "echo", "containerPort": UDP_PORT, "protocol": "UDP"}],
            "readinessProbe": {"httpGet": {"path": "/api/healthz", "port": "http"}, "periodSeconds": 3, "timeoutSeconds": 5},
        });
        let cluster = create(kubectl, "git", container, extra_mib).await?;
        let add = format!("{ADD_USER} --username ada --email ada@example.com --access-token");
        let added = exec(&cluster, &active_pod(&cluster).await?, &add).await?;
        let token =
            added.split_whitespace().find(|word| word.len() == 40).with_context(|| added.clone())?.to_owned();
        let api = Api { address: service(&cluster, HTTP_PORT).await?, token };
        api.get("/user").await?;
        Ok((cluster, api))
    }

    /// A rolling update that adds `ignore` patterns which match stored files.
    pub(super) async fn roll_to_new_patterns(&self) -> Result<()> {
        let dropped = ["cache/a", "uploads/cache/b", "000001.log"];
        let names = dropped.join(" ");
        let write = format!("cd /data && mkdir -p cache uploads/cache && echo dropped | tee {names}");
        exec(&self.cluster, &active_pod(&self.cluster).await?, &write).await?;
        self.writers.after_progress().await?;
        // Without the slash, the pattern would match LevelDB's journal too.
        let (patterns, before) = (["cache/", "/*.log"], active_pod(&self.cluster).await?);
        self.cluster.patch(&json!({"singleton": {"files": {"ignore": patterns}}})).await?;
        wait::until_ok("a refusal that names the files", CHANGE, async || {
            let (_, message) = condition(&self.cluster.status().await?, "Degraded").unwrap_or_default();
            // A directory stands for its files.
            let named = ["cache", "uploads/cache", "000001.log"].map(|name| format!("{name:?}"));
            ensure!(
                message.contains("confirmIgnore") && named.iter().all(|it| message.contains(it)),
                "{message}"
            );
            Ok(())
        })
        .await?;
        self.writers.after_progress().await?;
        let active = self.cluster.status().await?.singleton.and_then(|singleton| singleton.pod);
        ensure!(active == Some(before), "the program has moved to {active:?}");
        self.cluster.patch(&json!({"singleton": {"files": {"confirmIgnore": patterns}}})).await?;
        active_pod(&self.cluster).await?;
        let revision = wait::until_ok("the revision before the drop", CHANGE, async || {
            let files = self.cluster.status().await?.singleton.and_then(|singleton| singleton.files);
            let upgrades = files.unwrap_or_default().upgrades;
            anyhow::Ok(upgrades.get(1).with_context(|| format!("{upgrades:?}"))?.revision)
        })
        .await?;
        let kept = self.in_export(&format!("--rev {revision}"), &format!("cat {names}")).await?;
        ensure!(kept == "dropped\n".repeat(dropped.len()), "revision {revision} has {kept:?}");
        self.in_export("", &dropped.map(|name| format!("test ! -e {name}")).join(" && ")).await?;
        seen("a new ignore pattern drops stored files only once it is confirmed, and Gitea serves meanwhile");
        Ok(())
    }

    /// The new version leaves a schema that this Gitea refuses to run on, and so fails itself.
    pub(super) async fn fail_after_migration(&self) -> Result<()> {
        let good = self.cluster.cluster().await?.spec.template;
        let migration = "UPDATE version SET version = version + 1; ALTER TABLE issue RENAME TO ticket";
        let mut bad = good.clone();
        *bad.pointer_mut("/spec/containers/0/command").context("no command")? =
            json!(["sh", "-c", "sqlite3 /data/data/gitea.db \"$0\" && exec sh /gitea.sh", migration]);
        self.cluster.patch(&json!({"template": bad})).await?;
        wait::until_ok("the old version on the old files", CHANGE, async || {
            let (_, message) = condition(&self.cluster.status().await?, "Stalled").unwrap_or_default();
            ensure!(message.contains("with the files from before the handover"), "{message}");
            Ok(())
        })
        .await?;
        self.writers.after_progress().await?;
        let mut logs = String::new();
        for pod in ["git-0", "git-1"] {
            logs += &self
                .cluster
                .kubectl
                .run(&["logs", pod, "-c", "app", "--previous"])
                .await
                .unwrap_or_default();
        }
        ensure!(logs.contains("newer Gitea"), "the new version has failed before its migration: {logs}");
        seen("Gitea's old version serves again after the new one has migrated the database and failed");
        self.cluster.patch(&json!({"template": good})).await
    }

    /// Writes without the gate: with `kubectl exec`, also to the database that Gitea is writing, and over UDP.
    pub(super) async fn write_aside(&self) -> Result<()> {
        let script = format!("{ADD_USER} --username bob --email bob@example.com && echo exec >/data/by-exec");
        exec(&self.cluster, &active_pod(&self.cluster).await?, &script).await?;
        // The end of `kubectl exec` does not wait for the files, but this response does.
        self.echo("before").await
    }

    /// Checks what [`Self::write_aside`] wrote, in another pod.
    pub(super) async fn check_aside(&self) -> Result<()> {
        self.api.get("/users/bob").await?;
        self.echo("after").await?;
        let kept = exec(
            &self.cluster,
            &active_pod(&self.cluster).await?,
            "cat /data/by-exec && uniq /data/datagrams",
        )
        .await?;
        ensure!(kept == "exec\nbefore\nafter\n", "{kept:?}");
        seen(
            "writes by kubectl exec and an answered datagram survive the failover, and the UDP port follows it",
        );
        Ok(())
    }

    /// Returns the number of acknowledged issues and commits.
    pub(super) async fn check(&self) -> Result<usize> {
        active_pod(&self.cluster).await?;
        let acknowledged = self.writers.after_progress().await?;
        let mut found = BTreeSet::new();
        for page in 1.. {
            let issues =
                self.api.get(&format!("{REPOSITORY}/issues?sort=oldest&limit=50&page={page}")).await?;
            let issues = numbers(&issues, "title");
            found.extend(&issues);
            if issues.len() < 50 {
                break;
            }
        }
        let tree = self.api.get(&format!("{REPOSITORY}/git/trees/main")).await?;
        found.extend(numbers(tree.get("tree").context("no tree")?, "path"));
        ensure_kept("issues and commits", &acknowledged, &found)?;
        let issue = acknowledged.iter().rfind(|number| **number % COMMIT_EVERY != 0).context("no issue")?;
        wait::until_ok("the latest issue in the index", CHANGE, async || {
            let hits = self.api.request(&format!("{REPOSITORY}/issues?q=n{issue}"), None).await?;
            ensure!(numbers(&hits, "title").contains(issue), "{hits}");
            Ok(())
        })
        .await?;
        let check = "sqlite3 data/gitea.db 'PRAGMA integrity_check' && git --git-dir data/gitea-repositories/ada/notes.git fsck --no-dangling";
        let checked = self.in_export("", check).await?;
        ensure!(checked == "ok\n", "{checked}");
        Ok(acknowledged.len())
    }

    /// Fails if the checks have covered no commit.
    pub(super) async fn ensure_commits(&self) -> Result<()> {
        let acknowledged = self.writers.after_progress().await?;
        ensure!(acknowledged.iter().any(|number| number % COMMIT_EVERY == 0), "no commit was acknowledged");
        Ok(())
    }

    async fn echo(&self, text: &str) -> Result<()> {
        let (address, line) = (service(&self.cluster, UDP_PORT).await?, format!("{text}\n"));
        wait::until_ok("an answer over UDP", CHANGE, async || {
            let socket = UdpSocket::bind("0.0.0.0:0").await?;
            socket.connect(address).await?;
            socket.send(line.as_bytes()).await?;
            let mut answer = vec![0; 64];
            let length = tokio::time::timeout(ATTEMPT, socket.recv(&mut answer)).await??;
            ensure!(answer.get(..length) == Some(line.as_bytes()), "{answer:?}");
            Ok(())
        })
        .await
    }

    /// Runs a script on this machine, in an export of the stored files.
    async fn in_export(&self, flags: &str, script: &str) -> Result<String> {
        let folder = tempfile::tempdir()?;
        let namespace = self.cluster.kubectl.namespace();
        let script = format!(
            "cd \"$0\" && kubectl -n {namespace} exec git-0 -c outrigger-sidecar -- /outrigger files export - {flags} >files.tar && \
             tar x --no-same-owner -f files.tar && {script}"
        );
        let done = tell("sh", &["-c", &script, &folder.path().to_string_lossy()], None).await?;
        ensure!(done.ok, "{script}: {}{}", done.out, done.err);
        Ok(done.out)
    }
}

impl Api {
    async fn write(self, number: u64) -> Result<()> {
        let (path, body) = if number.is_multiple_of(COMMIT_EVERY) {
            (format!("{REPOSITORY}/contents/n{number}"), json!({"content": "dGV4dAo="}))
        } else {
            (format!("{REPOSITORY}/issues"), json!({"title": format!("n{number}")}))
        };
        self.request(&path, Some(body)).await.map(drop)
    }

    /// Repeats a GET until it succeeds.
    async fn get(&self, path: &str) -> Result<Value> {
        wait::until_ok(path, CHANGE, async || self.request(path, None).await).await
    }

    /// A POST if there is a body, and else a GET.
    pub(super) async fn request(&self, path: &str, body: Option<Value>) -> Result<Value> {
        let (method, body) = body.map_or(("GET", String::new()), |body| ("POST", body.to_string()));
        let text = format!(
            "{method} /api/v1{path} HTTP/1.0\r\nAuthorization: token {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.token,
            body.len()
        );
        let exchange = async {
            let mut stream = TcpStream::connect(self.address).await?;
            stream.write_all(text.as_bytes()).await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await.map(|_| response)
        };
        let response = tokio::time::timeout(ATTEMPT, exchange).await??;
        let (head, body) = response.split_once("\r\n\r\n").context("no body")?;
        ensure!(matches!(head.split(' ').nth(1), Some("200" | "201")), "{response}");
        Ok(serde_json::from_str(body)?)
    }
}

/// The numbers of the records whose `field` is `nNUMBER`.
fn numbers(list: &Value, field: &str) -> Vec<u64> {
    let items = list.as_array().into_iter().flatten();
    items.filter_map(|item| item.get(field)?.as_str()?.strip_prefix('n')?.parse().ok()).collect()
}
