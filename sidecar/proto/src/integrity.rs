//! The damage on a member's disk, as JSON and in words.

use serde::{Deserialize, Serialize};

use crate::v1;

/// What to do about lost keys.
pub const LOST_KEYS_REMEDY: &str = "`outrigger lost list` names them; overwrite or delete them";
/// What to do about an applier that waits for a value.
pub const AWAITED_VALUE_REMEDY: &str =
    "start the missing members; if this lasts, `outrigger lost list` says what to do";
/// What to do about damage that lasts.
pub const DAMAGE_REMEDY: &str =
    "if this lasts, check that all members run and that the volume has free space";

/// Damage and repairs. Counts start at 0 when the member starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IntegrityJson {
    /// Value files, WAL segments and snapshots whose repair is not durable yet.
    pub damaged_files: u64,
    /// How often a file was newly found damaged.
    pub damage_events: u64,
    /// Episodes of new damage in the last 30 days.
    pub damage_episodes: u32,
    /// Values that were replaced by another member's copy.
    pub value_repairs: u64,
    /// WAL segments and snapshots that were replaced by a new snapshot.
    pub file_repairs: u64,
    /// Live keys whose value no member has.
    pub lost_keys: u64,
    /// The entry at which the applier waits for a damaged value.
    pub awaited_value_index: Option<u64>,
    /// Whether a requested scrub is not complete yet.
    pub scrub_pending: bool,
    /// The last completed scrub.
    pub last_scrub: Option<ScrubJson>,
}

/// A completed scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubJson {
    /// Milliseconds since it ended.
    pub ended_ms_ago: u64,
    /// How long it took.
    pub duration_ms: u64,
    /// What it verified.
    pub bytes: u64,
}

impl IntegrityJson {
    /// What is wrong now, each with its remedy.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let Self { damaged_files, lost_keys, .. } = *self;
        let problems = [
            self.awaited_value_index
                .map(|index| format!("entry {index} waits for a damaged value: {AWAITED_VALUE_REMEDY}")),
            (lost_keys > 0).then(|| format!("lost keys: {lost_keys}; {LOST_KEYS_REMEDY}")),
            (damaged_files > 0).then(|| format!("unrepaired files: {damaged_files}; {DAMAGE_REMEDY}")),
        ];
        problems.into_iter().flatten().collect()
    }
}

impl From<v1::IntegrityStatus> for IntegrityJson {
    fn from(status: v1::IntegrityStatus) -> Self {
        Self {
            damaged_files: status.damaged_files,
            damage_events: status.damage_events,
            damage_episodes: status.damage_episodes,
            value_repairs: status.value_repairs,
            file_repairs: status.file_repairs,
            lost_keys: status.lost_keys,
            awaited_value_index: status.awaited_value_index,
            scrub_pending: status.scrub_requested > status.scrub_served,
            last_scrub: status.last_scrub.map(|v1::CompletedScrub { ended_ms_ago, duration_ms, bytes }| {
                ScrubJson { ended_ms_ago, duration_ms, bytes }
            }),
        }
    }
}
