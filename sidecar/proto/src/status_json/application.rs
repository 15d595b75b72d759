//! The application's part of the JSON status.

use serde::{Deserialize, Serialize};

use crate::v1;

/// An application with a state machine of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplicationJson {
    /// `live`, `absent`, `loading`, `catching_up`, `hung`, `crashing`, `not_saved` or `unsupported_version`.
    pub state: String,
    /// Why it is not live, for people.
    pub message: String,
    /// The operation that fails, with the application's error; empty if there is none.
    pub failure: String,
    /// What it calls itself.
    pub instance: String,
    /// The last command that it has answered.
    pub position: u64,
    /// The last command.
    pub last_command: u64,
    /// For how long its next command has been waiting, in whole seconds.
    pub lag_seconds: u64,
    /// What the kept commands cost, in bytes.
    pub commands_bytes: u64,
    /// What they may cost, and as much again the saved state.
    pub limit_bytes: u64,
    /// The last command in the saved state; 0 without one.
    pub snapshot_command: u64,
    /// Its size, in bytes.
    pub snapshot_bytes: u64,
    /// How the replica differs from the voters' replicas; absent if it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub divergence: Option<DivergenceJson>,
    /// Which acknowledged result a replay has changed; empty if none is recorded.
    pub changed_result: String,
    /// The cluster's application version.
    pub version: u32,
    /// The versions of the connected or refused replica.
    pub supported: Option<VersionRangeJson>,
    /// The next rise; only the leader knows it.
    pub next_version: Option<NextVersionJson>,
}

/// The application versions that a replica supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRangeJson {
    /// The oldest.
    pub min: u32,
    /// The newest.
    pub max: u32,
}

/// A rise of the application's version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextVersionJson {
    /// The version that it leads to.
    pub version: u32,
    /// What it waits for.
    pub message: String,
    /// The time until it happens, if only the delay remains.
    pub in_ms: Option<u64>,
}

impl From<v1::NextVersion> for NextVersionJson {
    fn from(v1::NextVersion { version, message, in_ms }: v1::NextVersion) -> Self {
        Self { version, message, in_ms }
    }
}

/// How a replica of the state machine differs from others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DivergenceJson {
    /// The first command at which a difference was found.
    pub command: u64,
    /// `result` or `state`.
    pub kind: String,
    /// The voters that differ.
    pub peers: Vec<String>,
    /// `majority`, `minority` or `undecided`.
    pub side: String,
    /// All of this in one sentence.
    pub message: String,
}

pub(super) fn application(status: &v1::ApplicationStatus) -> ApplicationJson {
    ApplicationJson {
        state: status.state().as_str_name().to_lowercase(),
        message: status.message.clone(),
        failure: status.failure.clone(),
        instance: status.instance.clone(),
        position: status.position,
        last_command: status.last_command,
        lag_seconds: status.lag_ms / 1000,
        commands_bytes: status.commands_bytes,
        limit_bytes: status.limit_bytes,
        snapshot_command: status.snapshot_command,
        snapshot_bytes: status.snapshot_bytes,
        changed_result: status.changed_result.clone(),
        version: status.version,
        supported: status.supported.map(|range| VersionRangeJson { min: range.min, max: range.max }),
        next_version: status.next_version.clone().map(Into::into),
        divergence: status.divergence.as_ref().map(|found| DivergenceJson {
            command: found.command,
            kind: if found.in_state { "state" } else { "result" }.to_owned(),
            peers: found.peers.clone(),
            side: found.side().as_str_name().to_lowercase(),
            message: found.message.clone(),
        }),
    }
}
