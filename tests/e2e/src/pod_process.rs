//! Sends signals to the process of a container whose node is this machine.

use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::kubectl::{Kubectl, tell};

/// A process in a pod, by its id on this machine.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PodProcess(String);

impl PodProcess {
    /// The pod's process whose command line (words joined by NUL) begins with `command`; `None` if the pod is on another machine.
    ///
    /// # Errors
    /// The pod is not there, or `/proc` cannot be read.
    pub(crate) async fn find(kubectl: &Kubectl, pod: &str, command: &str) -> Result<Option<Self>> {
        let uid = kubectl.run(&["get", "pod", pod, "-o", "jsonpath={.metadata.uid}"]).await?;
        let mut processes = tokio::fs::read_dir("/proc").await?;
        while let Some(entry) = processes.next_entry().await? {
            let folder = entry.path();
            let read =
                async |file: &str| tokio::fs::read_to_string(folder.join(file)).await.unwrap_or_default();
            if read("cmdline").await.starts_with(command) && read("cgroup").await.contains(&uid) {
                return Ok(entry.file_name().into_string().ok().map(Self));
            }
        }
        Ok(None)
    }

    /// Where this machine sees an absolute path of the process's container.
    pub(crate) fn path(&self, inside: &str) -> PathBuf {
        format!("/proc/{}/root{inside}", self.0).into()
    }

    /// Sends the signal with this name, such as `KILL`.
    ///
    /// # Errors
    /// The process has ended.
    pub(crate) async fn signal(&self, name: &str) -> Result<()> {
        let said = tell("kill", &["-s", name, &self.0], None).await?;
        ensure!(said.ok, "sending SIG{name} to {}: {}", self.0, said.err);
        Ok(())
    }
}
