//! `spec.consensus`: timing and limits of the consensus group, and what history it keeps.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::quantity;

/// Timing and limits of the consensus group.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!self.electionTimeout.matches('^([0-9]+(ms|s|m))+$') || !self.heartbeatInterval.matches('^([0-9]+(ms|s|m))+$') || duration(self.electionTimeout) >= duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)")
        .message("spec.consensus.electionTimeout must be at least 5 × spec.consensus.heartbeatInterval: one late heartbeat must not depose a leader")
        .field_path(".electionTimeout")
        .reason(Reason::FieldValueInvalid)
)]
pub struct ConsensusSpec {
    /// How long a follower waits without hearing from the leader before it starts an election, 100ms to 60s.
    #[serde(default = "default_election_timeout")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^([0-9]+(ms|s|m))+$') && duration(self) >= duration('100ms') && duration(self) <= duration('60s')")
        .message("must be a duration from 100ms to 60s, such as 1s or 500ms")
        .reason(Reason::FieldValueInvalid))]
    pub election_timeout: String,
    /// The interval between the leader's heartbeats, 10ms to 5s.
    #[serde(default = "default_heartbeat_interval")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^([0-9]+(ms|s|m))+$') && duration(self) >= duration('10ms') && duration(self) <= duration('5s')")
        .message("must be a duration from 10ms to 5s, such as 100ms")
        .reason(Reason::FieldValueInvalid))]
    pub heartbeat_interval: String,
    /// The storage quota of the key space, including its history.
    #[serde(default = "default_quota", deserialize_with = "quantity::text")]
    #[schemars(schema_with = "quantity::schema")]
    #[x_kube(validation = Rule::new(quantity::rule_within(16 << 20, Some(outrigger_settings::MAX_QUOTA_BYTES)))
        .message("must be a quantity from 16Mi to 64Gi, such as 512Mi")
        .reason(Reason::FieldValueInvalid))]
    pub quota: String,
    /// Automatic compaction: how much key history is kept, so that clients can read and watch from a past revision.
    #[serde(default)]
    pub compaction: CompactionSpec,
    /// If true, restores and recoveries start at a revision of 14 digits instead of 16. Lua clients such as APISIX need this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_revisions: Option<bool>,
}

/// What history of the keys is kept. Once four fifths of the quota are used, it goes earlier, unless all is kept.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.mode != 'Periodic' || (self.retention.matches('^([0-9]+(ms|s|m|h))+$') && duration(self.retention) >= duration('1m') && duration(self.retention) <= duration('720h'))")
        .message("must be a duration from 1m to 720h, such as 1h, with mode Periodic")
        .field_path(".retention")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("self.mode != 'Revision' || (self.retention.matches('^[0-9]{3,9}$') && int(self.retention) >= 100 && int(self.retention) <= 100000000)")
        .message("must be a number of revisions from 100 to 100000000, such as \"10000\", with mode Revision")
        .field_path(".retention")
        .reason(Reason::FieldValueInvalid)
)]
pub struct CompactionSpec {
    /// What `retention` counts; `None` keeps everything until a client compacts.
    #[serde(default)]
    pub mode: CompactionMode,
    /// The time, or the number of revisions.
    #[serde(default = "default_retention")]
    #[schemars(length(max = 16))]
    pub retention: String,
}

impl Default for CompactionSpec {
    fn default() -> Self {
        Self { mode: CompactionMode::default(), retention: default_retention() }
    }
}

/// How the history that is kept is counted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompactionMode {
    /// By time.
    #[default]
    Periodic,
    /// By revisions.
    Revision,
    /// All of it is kept.
    None,
}

impl Default for ConsensusSpec {
    fn default() -> Self {
        Self {
            election_timeout: default_election_timeout(),
            heartbeat_interval: default_heartbeat_interval(),
            quota: default_quota(),
            compaction: CompactionSpec::default(),
            short_revisions: None,
        }
    }
}

fn default_election_timeout() -> String {
    "1s".to_owned()
}
fn default_heartbeat_interval() -> String {
    "100ms".to_owned()
}
fn default_quota() -> String {
    "512Mi".to_owned()
}
fn default_retention() -> String {
    "1h".to_owned()
}
