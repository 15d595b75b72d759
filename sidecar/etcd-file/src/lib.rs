//! The key space as a snapshot file of etcd: what `etcdctl snapshot save` writes and `etcdutl snapshot restore` reads.
//!
//! It is a file of bbolt. The bucket `key` has each version by its revision, `lease` the leases, `auth*` the users and roles, `meta` how far the history is compacted;
//! etcd leaves the buckets `outrigger`, which has the cluster's metadata and says whose it is, `outrigger_commands`, `outrigger_keys`, `outrigger_stamps` and `outrigger_state` alone. After the file comes its SHA-256. A restore takes only live keys:
//! a new cluster begins at a higher revision, so that no client meets one revision with two contents. A migration can keep the history.

mod auth;
mod draft;
mod errors;
mod exclusions;
mod extras;
mod idempotency;
mod keys;
mod needs;
mod open;
mod read;
mod rehearsal;
mod stamps;
mod unpack;
mod versions;
mod write;

use std::fs::File;
use std::io;
use std::path::Path;

use outrigger_core::app_log::{MAX_LIMIT_BYTES, MAX_RESERVE_BYTES};
use outrigger_core::snapshot::SavedState;
use outrigger_proto::Message;
use outrigger_storage::identity::Sha256;
use ring::digest;

pub use errors::{FileError, HandOutError};
pub use exclusions::Exclusions;
pub use needs::Needs;
pub use read::{
    Found, Verified, empty_state, read, read_auth, read_just_saved, read_within, restore, restore_in,
};
pub use write::{Origin, SnapshotFile, hand_out, hand_out_base, save, save_as_of};

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::etcd_file";

/// Length of the SHA-256 after the pages.
pub const CHECKSUM_BYTES: u64 = 32;
/// The version of etcd's storage that an etcd 3.7 reports beside its own.
pub const STORAGE_VERSION: &str = "3.7.0";
/// The oldest version of etcd's storage that has all fields of the files: an older etcd refuses a file with a newer one, and 3.7 has added no field.
const FILE_VERSION: &str = "3.6.0";
/// What the length of the pages is a multiple of.
const SECTOR_BYTES: u64 = 512;

/// What a file needs beside its keys: pages for a small state, and an application's state and commands.
const LEAST_FILE_BYTES: u64 = (16 << 20) + 2 * MAX_LIMIT_BYTES + MAX_RESERVE_BYTES;

/// The smallest quota of a RaftCluster.
const MIN_QUOTA_BYTES: u64 = 16 << 20;
/// The largest quota of a member.
const MAX_QUOTA_BYTES: u64 = 64 << 30;

const KEYS: &str = "key";
const LEASES: &str = "lease";
const MEMBERS: &str = "members";
const META: &str = "meta";
const OWN: &str = "outrigger";
/// The commands of an application, by their numbers.
const APP_COMMANDS: &str = "outrigger_commands";
/// The application's saved state in pieces, by their places from 0 on. The commands follow it.
const APP_STATE: &str = "outrigger_state";
/// Buckets that etcd has besides; it looks into them at its start.
const OTHERS: [&str; 4] = ["alarm", "cluster", MEMBERS, "members_removed"];

const COMPACTED: &[u8] = b"finishedCompactRev";
const COMPACTION_BEGUN: &[u8] = b"scheduledCompactRev";
const CLUSTER: &[u8] = b"cluster";
const INDEX: &[u8] = b"index";
const TAKEN: &[u8] = b"taken";
/// The number of the last command that is in the application's saved state.
const APP_STATE_AT: &[u8] = b"state";
/// Before each key of the cluster's metadata.
const METADATA: &[u8] = b"metadata/";

/// `leasepb.Lease` of etcd's server.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct StoredLease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
}

/// A version's key in the bucket: revision and number in it, and a `t` if the version is a deletion.
fn revision_key(revision: i64, sub: u32, is_deletion: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 * size_of::<i64>() + 2);
    key.extend(revision.to_be_bytes());
    key.push(b'_');
    key.extend(i64::from(sub).to_be_bytes());
    if is_deletion {
        key.push(b't');
    }
    key
}

/// What [`revision_key`] made; `None` for anything else.
fn parse_revision_key(key: &[u8]) -> Option<(i64, u32, bool)> {
    let (revision, rest) = key.split_first_chunk()?;
    let (sub, rest) = rest.strip_prefix(b"_")?.split_first_chunk()?;
    let is_deletion = match rest {
        b"" => false,
        b"t" => true,
        _ => return None,
    };
    let sub = u32::try_from(i64::from_be_bytes(*sub)).ok()?;
    Some((i64::from_be_bytes(*revision), sub, is_deletion))
}

/// The longest file whose keys can fit into this quota: its pages may be half empty.
#[must_use]
pub const fn longest(quota_bytes: u64) -> u64 {
    quota_bytes.saturating_mul(2).saturating_add(LEAST_FILE_BYTES)
}

/// The smallest quota, in whole MiB, that holds a keyspace without an alarm and accepts a file of this length.
fn min_quota(keyspace_bytes: u64, file_bytes: u64) -> u64 {
    let for_file = file_bytes.saturating_sub(LEAST_FILE_BYTES).div_ceil(2);
    (keyspace_bytes + 1).max(for_file).max(MIN_QUOTA_BYTES).next_multiple_of(1 << 20)
}

/// The SHA-256 of a whole file.
///
/// # Errors
/// When the disk fails.
pub fn sha256(path: &Path) -> io::Result<Sha256> {
    let sum = checksum(File::open(path)?)?;
    sum.as_ref().try_into().map(Sha256).map_err(io::Error::other)
}

/// Logs what a new cluster begins with, and what the file does not say or is not taken from it.
pub fn tell_of(found: &Found, state: &SavedState, file: &str) {
    tracing::info!(
        target: LOG_TARGET,
        file,
        keys = found.keys,
        leases = found.leases,
        users = found.users,
        roles = found.roles,
        revision = found.revision,
        metadata = found.metadata,
        begins_at = state.view.revision().0,
        "a snapshot was read"
    );
    if !found.has_checksum {
        tracing::warn!(
            target: LOG_TARGET,
            file,
            "the snapshot has no checksum: the integrity of its keys and values cannot be verified"
        );
    }
    if found.has_users {
        tracing::info!(
            target: LOG_TARGET,
            "auth is enabled in the snapshot, so clients of this cluster need credentials"
        );
    }
}

/// The SHA-256 of what is left to read.
///
/// # Errors
/// When reading fails.
pub fn checksum(from: impl io::Read) -> io::Result<digest::Digest> {
    hash(from).map(digest::Context::finish)
}

fn hash(mut from: impl io::Read) -> io::Result<digest::Context> {
    let (mut checksum, mut buffer) = (digest::Context::new(&digest::SHA256), vec![0; 256 << 10]);
    loop {
        let read = from.read(&mut buffer)?;
        if read == 0 {
            return Ok(checksum);
        }
        checksum.update(buffer.get(..read).unwrap_or_default());
    }
}

#[cfg(test)]
mod tests;
