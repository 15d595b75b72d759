//! The limits of the cluster's metadata, and the keys that Outrigger keeps there itself.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::MembershipRefusal;
use crate::level::Level;
use crate::types::ClusterId;

/// Set while a migration has not told clients to switch. They cannot renew their leases here yet, so none expires.
pub const MIGRATING_KEY: &str = "outrigger.dev/migrating";
/// From feature level 4 on, these do not count toward the limits for users' keys.
const OWN_KEYS: [&str; 3] = ["outrigger.dev/ancestry", "outrigger.dev/migration", MIGRATING_KEY];

/// Largest metadata key, in bytes.
const MAX_METADATA_KEY_BYTES: usize = 256;
/// Largest metadata value, in bytes.
const MAX_METADATA_VALUE_BYTES: usize = 64 << 10;
/// Largest number of metadata keys.
const MAX_METADATA_KEYS: usize = 256;
/// Largest sum of all metadata keys and values, in bytes: they are in memory on every member, and in the header of every
/// snapshot, which is sent as one message.
const MAX_METADATA_BYTES: usize = 1 << 20;

/// The value of [`MIGRATING_KEY`]. It names the cluster, because a restore copies the key into another one.
#[must_use]
pub fn migrating_value(cluster: ClusterId) -> Bytes {
    format!("\"{:016x}\"", cluster.0).into()
}

/// Whether a migration into this cluster is unfinished.
#[must_use]
pub fn is_migrating(metadata: &BTreeMap<String, Bytes>, cluster: ClusterId) -> bool {
    metadata.get(MIGRATING_KEY).is_some_and(|value| *value == migrating_value(cluster))
}

/// Whether a key beside those that are `held` may have this value, or be deleted.
///
/// # Errors
/// [`MembershipRefusal::InvalidMetadata`].
pub(crate) fn check(
    held: &BTreeMap<String, Bytes>,
    key: &str,
    value: Option<&[u8]>,
    level: Level,
) -> Result<(), MembershipRefusal> {
    let invalid = |reason: &'static str| Err(MembershipRefusal::InvalidMetadata { reason: reason.into() });
    if key.is_empty() || key.len() > MAX_METADATA_KEY_BYTES {
        return invalid("a key must have 1 to 256 bytes");
    }
    let Some(value) = value else { return Ok(()) };
    if value.len() > MAX_METADATA_VALUE_BYTES {
        return invalid("a value must be at most 64 KiB");
    }
    let is_counted = |key: &str| level < Level::FOURTH || !OWN_KEYS.contains(&key);
    if !is_counted(key) {
        return Ok(());
    }
    let others = || held.iter().filter(|(other, _)| *other != key && is_counted(other));
    if others().count() >= MAX_METADATA_KEYS {
        return invalid("there are 256 keys already: delete one first");
    }
    let size_bytes: usize = others().map(|(key, value)| key.len() + value.len()).sum();
    if size_bytes + key.len() + value.len() > MAX_METADATA_BYTES {
        return invalid(
            "all keys and values together must be at most 1 MiB: delete one first, or put large values into the store",
        );
    }
    Ok(())
}
