//! Measures which limits a cluster needs for the keys of a file, and for the requests that wrote them.

use outrigger_core::mvcc::ImportCheck;
use outrigger_storage::snapshot_store::MAX_INLINE_BYTES;

use super::errors::Problem;
use super::keys::{self, Age, History, LiveKeys};
use super::open::Opened;

/// What a file asks of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// How much of the quota it uses.
    pub keyspace_bytes: u64,
    /// The part of that which can be in value files.
    pub stored_bytes: u64,
    /// The smallest quota that accepts it.
    pub min_quota_bytes: u64,
    /// How many versions are kept.
    pub versions: u64,
    /// The most bytes of keys and values that one revision wrote.
    pub request_bytes: u64,
    /// A key of that revision.
    pub request_key: Vec<u8>,
    /// The most keys that one revision wrote.
    pub txn_ops: u64,
    /// Users that can only sign in with a certificate.
    pub users_without_password: Vec<String>,
}

impl Needs {
    pub(super) fn measure(
        opened: &Opened<'_>,
        live: &LiveKeys,
        history: Option<&History>,
    ) -> Result<Self, Problem> {
        let buckets = opened.buckets()?;
        let (mut needs, mut check) = (Self::default(), ImportCheck::default());
        keys::leases(&buckets, |lease| check.lease(lease))?;
        let (mut revision, mut bytes, mut puts) = (0, 0, 0);
        live.versions(&buckets, history, |version, age| {
            needs.versions += 1;
            if let Some(content) = &version.content {
                if version.revision != revision {
                    (revision, bytes, puts) = (version.revision, 0, 0);
                }
                let length = content.value.len();
                bytes += (version.key.len() + length) as u64;
                puts += 1;
                needs.txn_ops = needs.txn_ops.max(puts);
                if bytes > needs.request_bytes {
                    (needs.request_bytes, needs.request_key) = (bytes, version.key.to_vec());
                }
                if length > MAX_INLINE_BYTES {
                    needs.stored_bytes += length as u64;
                }
            }
            match age {
                Age::Live => check.version(version),
                Age::Past => check.past(version),
            }
        })?;
        let auth = super::auth::read(&buckets)?;
        needs.users_without_password =
            auth.users().filter(|user| user.no_password()).map(|user| user.name().to_owned()).collect();
        needs.keyspace_bytes = check.size_bytes() + auth.size_bytes();
        needs.min_quota_bytes = super::min_quota(needs.keyspace_bytes, opened.bytes);
        Ok(needs)
    }
}
