//! What is shown of a run: the status as an API server would hold it, and numbers that change too often for a status.

use outrigger_resources::crd::{MemberStatus, RaftClusterStatus};
use serde::{Deserialize, Serialize};

/// Everything that `outrigger-local` prints, and that `outrigger-local status -o json` gives.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct View {
    /// The resource.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
    /// Seconds since it was first run.
    pub age_seconds: i64,
    /// `spec.replicas`.
    pub replicas: u8,
    /// The manifest's own replicas, while `outrigger-local scale` overrides them.
    #[serde(default)]
    pub scaled_from: Option<u8>,
    /// The status.
    pub status: RaftClusterStatus,
    /// One entry per process.
    pub members: Vec<MemberView>,
    /// What the last pass did or waits for.
    pub doing: String,
    /// What went wrong in the last pass, if anything did.
    pub trouble: Option<String>,
    /// The DNS server, or that there is none.
    pub dns: String,
    /// The range of addresses, and why the default range was not taken; absent if it was, or if the range was given.
    #[serde(default)]
    pub addresses: Option<String>,
    /// The headless service's full name.
    pub service: String,
    /// Where the data is.
    pub data_dir: String,
}

impl View {
    /// How many voters are wanted. An even number of replicas has an arbiter.
    #[must_use]
    pub fn voters(&self) -> u8 {
        self.replicas + u8::from(self.replicas.is_multiple_of(2))
    }

    /// A pod's entry in the status.
    #[must_use]
    pub fn status_of(&self, pod: &str) -> Option<&MemberStatus> {
        self.status.members.iter().find(|member| member.name == pod)
    }
}

/// One process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberView {
    /// The pod.
    pub name: String,
    /// Where clients reach it.
    pub client: String,
    /// The process, while it runs.
    pub process: Option<u32>,
    /// How often it was started again.
    pub restarts: u32,
    /// Entries behind the leader's commit.
    pub lag_entries: Option<u64>,
    /// Milliseconds since the leader heard from it.
    pub last_contact_ms: Option<u64>,
    /// What it has applied.
    pub applied_index: Option<u64>,
    /// Its log.
    pub log: String,
    /// Its data.
    pub volume: String,
    /// Its `--app` process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppView>,
}

/// One `--app` process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AppView {
    /// The last command that its replica has applied.
    pub position: u64,
    /// The last command that its member has.
    pub last_command: u64,
    /// The error of its replica, or why the member refuses it; empty if there is none.
    pub failure: String,
    /// The acknowledged result that a replay has changed; empty if there is none.
    pub changed_result: String,
    /// The exit status and the error, if it has exited recently.
    pub last_exit: Option<String>,
}
