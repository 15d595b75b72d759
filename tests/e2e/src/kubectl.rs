//! `kubectl` and `helm`, as people run them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::{Instant, sleep_until, timeout};

/// A command that takes longer than this hangs.
const LONGEST: Duration = Duration::from_secs(180);
/// The pause before the same command runs again. Without it, a loop that waits for a condition takes a whole core from the cluster.
const REPEAT_AFTER: Duration = Duration::from_millis(500);

/// When each recent command may run again.
static DUE: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());

/// What a command said, and whether it succeeded.
#[derive(Clone, Debug)]
pub(crate) struct Said {
    /// Standard output.
    pub(crate) out: String,
    /// Standard error.
    pub(crate) err: String,
    /// Whether its exit code was 0.
    pub(crate) ok: bool,
}

/// Runs a program to its end.
///
/// # Errors
/// It cannot be started, or does not end.
pub(crate) async fn tell(program: &str, args: &[&str], input: Option<&str>) -> Result<Said> {
    let line = format!("{program} {args:?} {input:?}");
    let due = DUE.lock().unwrap_or_else(PoisonError::into_inner).remove(&line);
    if let Some(due) = due {
        sleep_until(due).await;
    }
    let mut command = Command::new(program);
    command.args(args).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() });
    let mut child = command.spawn().with_context(|| format!("starting {program}"))?;
    if let (Some(input), Some(mut stdin)) = (input, child.stdin.take()) {
        stdin.write_all(input.as_bytes()).await.context("writing to it")?;
    }
    let output = timeout(LONGEST, child.wait_with_output())
        .await
        .with_context(|| format!("{program} {} hangs", args.join(" ")))?
        .with_context(|| format!("waiting for {program}"))?;
    let mut due = DUE.lock().unwrap_or_else(PoisonError::into_inner);
    let now = Instant::now();
    due.retain(|_, due| *due > now);
    due.insert(line, now + REPEAT_AFTER);
    Ok(Said {
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
        ok: output.status.success(),
    })
}

/// `kubectl` in one namespace.
#[derive(Clone, Debug)]
pub(crate) struct Kubectl {
    namespace: String,
    /// This namespace and its siblings.
    namespaces: Arc<Mutex<BTreeSet<String>>>,
}

impl Kubectl {
    #[must_use]
    pub(crate) fn new(namespace: &str) -> Self {
        let namespaces = Arc::new(Mutex::new(BTreeSet::from([namespace.to_owned()])));
        Self { namespace: namespace.to_owned(), namespaces }
    }

    /// `kubectl` in a further namespace of the same scenario. The runner cleans it up after a failure.
    #[must_use]
    pub(crate) fn sibling(&self, suffix: &str) -> Self {
        let namespace = format!("{}-{suffix}", self.namespace);
        self.namespaces.lock().unwrap_or_else(PoisonError::into_inner).insert(namespace.clone());
        Self { namespace, namespaces: Arc::clone(&self.namespaces) }
    }

    /// This namespace and its siblings, which need not exist.
    #[must_use]
    pub(crate) fn namespaces(&self) -> Vec<String> {
        self.namespaces.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    #[must_use]
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Runs a command that has to succeed; gives what it printed.
    ///
    /// # Errors
    /// It failed; the text carries its standard error.
    pub(crate) async fn run(&self, args: &[&str]) -> Result<String> {
        let said = self.try_run(args, None).await?;
        ensure!(said.ok, "kubectl {}: {}", args.join(" "), said.err.trim());
        Ok(said.out)
    }

    /// Runs a command that may fail.
    ///
    /// # Errors
    /// It cannot be run at all.
    pub(crate) async fn try_run(&self, args: &[&str], input: Option<&str>) -> Result<Said> {
        let all = [&["--namespace", &self.namespace], args].concat();
        tell("kubectl", &all, input).await
    }

    /// Applies a manifest that has to be accepted.
    ///
    /// # Errors
    /// It was refused; the text carries the API server's error.
    pub(crate) async fn apply(&self, manifest: &str) -> Result<()> {
        let said = self.try_run(&["apply", "-f", "-"], Some(manifest)).await?;
        ensure!(said.ok, "kubectl apply: {}", said.err.trim());
        Ok(())
    }

    /// Applies a manifest that has to be refused; returns the API server's error.
    ///
    /// # Errors
    /// It was accepted.
    pub(crate) async fn refused(&self, manifest: &str) -> Result<String> {
        let said = self.try_run(&["apply", "-f", "-"], Some(manifest)).await?;
        ensure!(!said.ok, "this was taken and should not be: {manifest}");
        Ok(said.err)
    }

    /// One object, or a list.
    ///
    /// # Errors
    /// It is not there.
    pub(crate) async fn get(&self, what: &[&str]) -> Result<Value> {
        let out = self.run(&[&["get", "-o", "json"], what].concat()).await?;
        serde_json::from_str(&out).context("reading what kubectl printed")
    }

    /// The current kubeconfig, with the token of a ServiceAccount of this namespace instead of its own credentials.
    ///
    /// # Errors
    /// There is no such ServiceAccount.
    pub(crate) async fn config_for(&self, account: &str) -> Result<Value> {
        let config = self.run(&["config", "view", "--raw", "--minify", "--flatten", "-o", "json"]).await?;
        let mut config: Value = serde_json::from_str(&config)?;
        let token = self.run(&["create", "token", account, "--duration=1h"]).await?;
        let user = config.pointer_mut("/users/0/user").context("the kubeconfig has no user")?;
        *user = json!({"token": token.trim()});
        Ok(config)
    }

    /// Creates the namespace, after deleting one that an earlier run has left.
    ///
    /// # Errors
    /// `kubectl` fails.
    pub(crate) async fn reset_namespace(&self) -> Result<()> {
        self.run(&["delete", "namespace", &self.namespace, "--ignore-not-found"]).await?;
        self.run(&["create", "namespace", &self.namespace]).await?;
        let baseline = "pod-security.kubernetes.io/enforce=baseline";
        self.run(&["label", "namespace", &self.namespace, baseline]).await.map(drop)
    }

    /// Creates or updates a Secret.
    ///
    /// # Errors
    /// It was refused.
    pub(crate) async fn set_secret(&self, name: &str, data: &Value) -> Result<()> {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data});
        self.apply(&secret.to_string()).await
    }

    /// Copies an object to `name` in the namespace of `to`, without its metadata.
    ///
    /// # Errors
    /// It does not exist, or the copy was refused.
    pub(crate) async fn copy(&self, what: &str, to: &Self, name: &str) -> Result<()> {
        let mut object = self.get(&[what]).await?;
        *object.get_mut("metadata").context("no metadata")? = json!({"name": name});
        to.apply(&object.to_string()).await
    }

    /// A merge patch.
    ///
    /// # Errors
    /// It was refused.
    pub(crate) async fn patch(&self, what: &str, patch: &Value) -> Result<()> {
        self.run(&["patch", what, "--type", "merge", "-p", &patch.to_string()]).await.map(drop)
    }
}
