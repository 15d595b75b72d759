//! `spec.onRestore`: which keys restores and recoveries exclude. Also which users they have.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
use outrigger_plan::facts::Exclusions;
use outrigger_proto::restore::prefix_problem;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which users, roles and passwords a restore has.
#[derive(JsonSchema, Serialize, Deserialize, clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreUsers {
    /// Those of the cluster's newest data in the store.
    Latest,
    /// Those of the restored point, with any password that was revoked since.
    Restored,
}

impl RestoreUsers {
    /// Its value on a command line.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Latest => "latest",
            Self::Restored => "restored",
        }
    }
}

/// Which keys restores and recoveries exclude.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.keepAllKeys) || !self.keepAllKeys || ((!has(self.excludeLeasedKeys) || !self.excludeLeasedKeys) && (!has(self.excludePrefixes) || size(self.excludePrefixes) == 0))")
        .message("keepAllKeys contradicts excludeLeasedKeys and excludePrefixes: remove one or the other")
        .reason(Reason::FieldValueInvalid)
)]
pub struct OnRestore {
    /// Exclude every key that is attached to a lease, and all leases. Locks and elections use such keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclude_leased_keys: bool,
    /// Exclude every key that starts with one of these prefixes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub exclude_prefixes: Vec<String>,
    /// Keep all keys, including stale locks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_all_keys: bool,
}

impl OnRestore {
    /// The keys to exclude.
    #[must_use]
    pub fn exclusions(&self) -> Exclusions {
        let prefixes = self.exclude_prefixes.iter().cloned().collect();
        Exclusions { leased_keys: self.exclude_leased_keys, prefixes }
    }

    /// Whether the user has chosen, either to exclude keys or to keep all.
    #[must_use]
    pub fn is_stated(&self) -> bool {
        *self != Self::default()
    }

    /// Why this choice is invalid, with the field and the remedy; `None` if it is valid.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        if self.keep_all_keys && !self.exclusions().is_empty() {
            let problem = "contradicts excludeLeasedKeys and excludePrefixes: remove one or the other";
            return Some(format!("spec.onRestore.keepAllKeys {problem}"));
        }
        let problem = prefix_problem(&self.exclude_prefixes)?;
        Some(format!("spec.onRestore.excludePrefixes: {problem}"))
    }
}

impl From<&Exclusions> for OnRestore {
    fn from(exclusions: &Exclusions) -> Self {
        Self {
            exclude_leased_keys: exclusions.leased_keys,
            exclude_prefixes: exclusions.prefixes.iter().cloned().collect(),
            keep_all_keys: false,
        }
    }
}
