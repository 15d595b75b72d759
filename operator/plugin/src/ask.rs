//! Runs the sidecar's own commands in its container, over the API server, as `kubectl exec` does.
//!
//! In the container, they use the member's admin socket, which needs no address and no certificate. Kubernetes decides who may do that
//! (`create` on pods/exec), and it works while the operator is down.

use std::path::Path;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::AttachParams;
use outrigger_proto::status_json::StatusJson;
use outrigger_resources::cluster::build::SIDECAR;
use outrigger_text::Progress;
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::errors::PluginError;

/// The sidecar's program in its image.
pub(super) const PROGRAM: &str = "/outrigger";
/// How long a pod may take to answer, so that a silent one does not delay the rest.
const LOOK: Duration = Duration::from_secs(4);
/// How long a hand-over may take: a leader gives up after one election timeout, of which the spec allows up to 60 s.
const HAND_OVER: Duration = Duration::from_secs(90);
/// How long an upload may take: a little more than the command's own `--timeout`, whose error says more.
const UPLOAD_DEADLINE: Duration = Duration::from_secs(31 * 60);

/// Asks a pod's member for its status.
pub(super) async fn status(pods: &Api<Pod>, pod: &str) -> Result<StatusJson, PluginError> {
    status_within(pods, pod, LOOK).await
}

/// The same with another deadline. The command's own timeout is a second shorter, because its error says more.
pub(super) async fn status_within(
    pods: &Api<Pod>,
    pod: &str,
    within: Duration,
) -> Result<StatusJson, PluginError> {
    let own = format!("{}s", within.as_secs().saturating_sub(1));
    let json = run(pods, pod, &["status", "-o", "json", "--timeout", &own], within).await?;
    serde_json::from_str(&json).map_err(|source| PluginError::Unreadable { pod: pod.to_owned(), source })
}

/// Makes a pod's member the leader, and returns the command's output; the member finds the present leader itself.
pub(super) async fn transfer(pods: &Api<Pod>, pod: &str) -> Result<String, PluginError> {
    let said = run(pods, pod, &["member", "transfer", pod, "--timeout", "80s"], HAND_OVER).await?;
    Ok(said.trim_end().to_owned())
}

/// What a deadline gains for so many bytes: one second for 5 MiB, as that of a Job.
pub(super) const fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / (5 << 20))
}

/// Runs a command with a file as its standard input.
pub(super) async fn send(
    pods: &Api<Pod>,
    pod: &str,
    command: &[&str],
    file: &Path,
) -> Result<String, PluginError> {
    // A file that cannot be read is reported by `exec`.
    let deadline = UPLOAD_DEADLINE + transfer_time(std::fs::metadata(file).map_or(0, |file| file.len()));
    let late = |_| PluginError::Late { pod: pod.to_owned(), seconds: deadline.as_secs() };
    timeout(deadline, exec(pods, pod, command, Some(file))).await.map_err(late)?
}

/// Runs a command, and returns its output.
pub(super) async fn run(
    pods: &Api<Pod>,
    pod: &str,
    command: &[&str],
    within: Duration,
) -> Result<String, PluginError> {
    let late = |_| PluginError::Late { pod: pod.to_owned(), seconds: within.as_secs() };
    timeout(within, exec(pods, pod, command, None)).await.map_err(late)?
}

/// Runs a command with one line of input, and prints its output as it comes. Returns whether it succeeded.
///
/// Standard input stays open, so its end tells the command that this process is gone.
pub(super) async fn attached(
    pods: &Api<Pod>,
    pod: &str,
    command: &[&str],
    line: &str,
) -> Result<bool, PluginError> {
    let how = AttachParams::default().container(SIDECAR).stdin(true).stdout(true).stderr(true);
    let begun = pods.exec(pod, [&[PROGRAM], command].concat(), &how).await;
    let mut process = begun.map_err(|error| PluginError::of_exec(pod, &error))?;
    let (Some(mut stdin), Some(mut stdout), Some(mut stderr), Some(status)) =
        (process.stdin(), process.stdout(), process.stderr(), process.take_status())
    else {
        return Ok(false);
    };
    let (mut out, mut err) = (tokio::io::stdout(), tokio::io::stderr());
    // A command that ends early says why on standard error.
    let write = async { stdin.write_all(format!("{line}\n").as_bytes()).await.or(Ok(())) };
    tokio::try_join!(write, tokio::io::copy(&mut stdout, &mut out), tokio::io::copy(&mut stderr, &mut err))
        .map_err(|source| PluginError::Broken { pod: pod.to_owned(), source })?;
    Ok(status.await.is_some_and(|ended| ended.status.as_deref() == Some("Success")))
}

async fn exec(
    pods: &Api<Pod>,
    pod: &str,
    command: &[&str],
    input: Option<&Path>,
) -> Result<String, PluginError> {
    let broken = |source| PluginError::Broken { pod: pod.to_owned(), source };
    let how = AttachParams::default().container(SIDECAR).stdin(input.is_some()).stdout(true).stderr(true);
    let command = std::iter::once(PROGRAM).chain(command.iter().copied()).collect::<Vec<_>>();
    let begun = pods.exec(pod, command, &how).await;
    let unable = |error: kube::Error| PluginError::of_exec(pod, &error);
    let mut process = begun.map_err(unable)?;
    let (mut out, mut err) = (String::new(), String::new());
    let status = process.take_status();
    let (stdin, stdout, stderr) = (process.stdin(), process.stdout(), process.stderr());
    let progress = input.map_or_else(Progress::default, |_| Progress::start("Uploading"));
    // Written and read at the same time: a full pipe would block the command, and so the other pipes.
    let write_in = async {
        let (Some(mut stdin), Some(path)) = (stdin, input) else { return Ok(()) };
        feed(path, &mut stdin, &progress).await
    };
    let read_out = async {
        match stdout {
            Some(mut stdout) => stdout.read_to_string(&mut out).await.map(drop),
            None => Ok(()),
        }
    };
    let read_err = async {
        match stderr {
            Some(mut stderr) => stderr.read_to_string(&mut err).await.map(drop),
            None => Ok(()),
        }
    };
    tokio::try_join!(write_in, read_out, read_err).map_err(broken)?;
    let ended = match status {
        Some(status) => status.await,
        None => None,
    };
    match ended.as_ref().and_then(|ended| ended.status.as_deref()) {
        Some("Success") => Ok(out),
        _ => {
            // The command's own error or, without one, the reason why it did not start.
            let words =
                ended.and_then(|ended| ended.message).unwrap_or_else(|| "the command ended early".to_owned());
            let own = err.trim();
            let own = own.strip_prefix("outrigger: ").unwrap_or(own);
            let said = if own.is_empty() { words } else { own.to_owned() };
            Err(PluginError::Refused { pod: pod.to_owned(), said })
        }
    }
}

/// Writes a file to a command's standard input, and closes it.
async fn feed(
    path: &Path,
    stdin: &mut (impl AsyncWrite + Unpin),
    progress: &Progress,
) -> std::io::Result<()> {
    let mut file = tokio::fs::File::open(path).await?;
    progress.set_total(file.metadata().await?.len());
    let mut chunk = Vec::with_capacity(64 << 10);
    // A command that ends early says why on standard error.
    while file.read_buf(&mut chunk).await? > 0 && stdin.write_all(&chunk).await.is_ok() {
        progress.add(chunk.len());
        chunk.clear();
    }
    stdin.shutdown().await.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_of_several_chunks_is_fed_whole() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let content: Vec<u8> = (0..50_000_u32).flat_map(u32::to_le_bytes).collect();
        std::fs::write(file.path(), &content).unwrap();
        let mut stdin = Vec::new();
        feed(file.path(), &mut stdin, &Progress::default()).await.unwrap();
        assert!(stdin == content, "{} bytes", stdin.len());
    }
}
