//! Runs `outrigger backup` for a cluster of processes, with a folder as the store unless the environment names another.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::ArchiveStatus;
use serde_json::Value;
use tokio::process::Command;

use crate::cluster::{Cluster, STEP};
use crate::process::{Process, Spec};

/// Two age key pairs that protect only test data: the public key, and the private one.
pub const KEYS: [(&str, &str); 2] = [
    (
        "age1h880hvpt7ls0uleu2fsdxgd9m4nw94q8cjsrjq3uqrh9a8u9v3sq79hxhe",
        "AGE-SECRET-KEY-1C5Q54QV29M903YDTM7DUDHNVK0JG92V6PT8PTRWS93A6LAUSLMRQ7A8KG3",
    ),
    (
        "age1xtp0xhvck7tf0ufanhyw8v5fracy0ezpvn03jcstuxj9l3n29srqx9s0xp",
        "AGE-SECRET-KEY-1Z8UGE4TGRRS0MLHWQQXTP80NSW6EXZK72XRLDARQJZE7XAXUQ4CSUU343C",
    ),
];

/// The settings that all commands share.
#[derive(Clone, Debug)]
pub struct Backups {
    /// The commands' working directory. It has `store`, and the private keys as `key0` and `key1`.
    pub folder: PathBuf,
    /// Their environment.
    pub variables: BTreeMap<&'static str, String>,
    program: PathBuf,
}

impl Backups {
    /// Prepares `folder` for the backups of `shop/orders`.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn of(cluster: &Cluster, folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder.join("store"))?;
        for (number, (_, private)) in KEYS.iter().enumerate() {
            fs::write(folder.join(format!("key{number}")), private)?;
        }
        let (folder, program) = (folder.canonicalize()?, cluster.program.canonicalize()?);
        let members: Vec<String> = cluster.members.iter().map(|member| member.peer().to_string()).collect();
        let variables = [
            ("OUTRIGGER_FOLDER", folder.join("store").display().to_string()),
            ("OUTRIGGER_WORK_DIR", folder.display().to_string()),
            ("OUTRIGGER_CLUSTER", "shop/orders".to_owned()),
            ("OUTRIGGER_MEMBERS", members.join(",")),
            ("OUTRIGGER_ENDPOINT", cluster.endpoints().first().context("no member")?.to_string()),
        ];
        Ok(Self { folder, variables: variables.into(), program })
    }

    /// Starts an archiver.
    ///
    /// # Errors
    /// When it cannot be spawned.
    pub fn archiver(&self) -> Result<Process> {
        self.spawn("archiver", "backup archive")
    }

    /// Starts `outrigger` with these space-separated arguments, and with the log file `NAME.log`.
    ///
    /// # Errors
    /// When it cannot be spawned.
    pub fn spawn(&self, name: &str, arguments: &str) -> Result<Process> {
        let spec = Spec::new(name, &self.program, self.folder.join(format!("{name}.log")));
        let mut spec = arguments.split_whitespace().fold(spec, Spec::argument);
        spec.environment = self.variables.iter().map(|(name, value)| (name.into(), value.into())).collect();
        Process::spawn(spec)
    }

    /// Takes a backup with a base, and returns the backup's key.
    ///
    /// # Errors
    /// When the command fails.
    pub async fn base(&self) -> Result<String> {
        let saved = self
            .json(&format!(
                "backup save --base --window-days=1 --label=base --attempt={}",
                rand::random::<u32>()
            ))
            .await?;
        ensure!(saved.get("warnings").and_then(Value::as_array).is_some_and(Vec::is_empty), "{saved}");
        Ok(saved.get("key").and_then(Value::as_str).context("no key")?.to_owned())
    }

    /// Runs `outrigger` with these space-separated arguments, and returns its output.
    ///
    /// # Errors
    /// When it fails.
    pub async fn run(&self, arguments: &str) -> Result<String> {
        let output = self.output(arguments).await?;
        ensure!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// As [`Self::run`], with JSON output.
    ///
    /// # Errors
    /// When it fails.
    pub async fn json(&self, arguments: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{arguments} -o json")).await?)?)
    }

    /// Runs a command that must fail with this text.
    ///
    /// # Errors
    /// When it does anything else.
    pub async fn refuses(&self, arguments: &str, text: &str) -> Result<()> {
        let output = self.output(arguments).await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && error.contains(text),
            "{arguments}: expected {text:?}, got {}: {error}",
            output.status
        );
        ensure!(!error.contains("AGE-SECRET-KEY"), "{error}");
        Ok(())
    }

    /// Runs a command that must succeed, and print this text on either stream.
    ///
    /// # Errors
    /// When it does anything else.
    pub async fn warns(&self, arguments: &str, text: &str) -> Result<()> {
        let Output { status, stdout, stderr } = self.output(arguments).await?;
        let printed = String::from_utf8([stdout, stderr].concat())?;
        ensure!(
            status.success() && printed.contains(text),
            "{arguments}: expected {text:?}, got {status}: {printed}"
        );
        Ok(())
    }

    /// The files in the folders `base` or `log`, in order.
    ///
    /// # Errors
    /// When there is no such folder.
    pub fn files(&self, kind: &str) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for cluster in fs::read_dir(self.folder.join("store/shop/orders"))? {
            for file in fs::read_dir(cluster?.path().join(kind))? {
                files.push(file?.path());
            }
        }
        files.sort();
        Ok(files)
    }

    /// The format numbers of the plaintext files in the folders `base` or `log`, in order.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn formats(&self, kind: &str) -> Result<Vec<u8>> {
        // The number follows `OUTRBAS` or `OUTRLOG`.
        let format =
            |path: &PathBuf| -> Result<u8> { fs::read(path)?.get(7).copied().context("a short file") };
        self.files(kind)?.iter().map(format).collect()
    }

    async fn output(&self, arguments: &str) -> Result<Output> {
        let mut command = Command::new(&self.program);
        command.args(arguments.split_whitespace()).envs(&self.variables).current_dir(&self.folder);
        Ok(tokio::time::timeout(4 * STEP, command.stdin(Stdio::null()).kill_on_drop(true).output())
            .await
            .context(arguments.to_owned())??)
    }
}

/// Waits until the leader has a report of the archiver that `is_wanted` accepts.
///
/// # Errors
/// When there is none in time.
pub async fn reported(
    cluster: &Cluster,
    is_wanted: impl Fn(&ArchiveStatus) -> bool,
) -> Result<ArchiveStatus> {
    cluster
        .seen("the archiver's report", async || {
            let report = cluster.leader_status().await?.archive.context("no report")?;
            ensure!(is_wanted(&report), "{report:?}");
            Ok(report)
        })
        .await
}

/// Waits until the store has every write, and returns the revision.
///
/// # Errors
/// When it does not in time.
pub async fn caught_up(cluster: &Cluster) -> Result<i64> {
    let mut revision = cluster.seen("a leader", async || cluster.leader_status().await).await?.revision;
    // A follower may have acknowledged a write that the leader has not applied yet.
    for member in cluster.members.iter().filter(|member| member.process.is_some()) {
        revision = member.status().await.map_or(revision, |status| status.revision.max(revision));
    }
    Ok(reported(cluster, |report| report.revision >= revision && report.lag_millis == 0).await?.revision)
}
