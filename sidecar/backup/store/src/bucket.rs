//! The requests to an object store, whichever its provider is.

use std::fmt::Debug;
use std::io;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::multipart::MultipartStore;
use object_store::path::Path as ObjectPath;
use object_store::{BackoffConfig, ObjectStore, ObjectStoreExt, RetryConfig};

use crate::role::RoleError;
use crate::trouble::{Trouble, cause};
use crate::{StoreError, Stored, parts};

/// Bytes that are sent at once, and in memory: larger files go in parts. S3 takes 10,000 parts, of at least 5 MiB.
pub(crate) const PART_BYTES: u64 = 8 << 20;

pub(crate) trait Objects: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Objects for T {}

/// Describes a failed request in terms of one provider's settings.
pub(crate) trait Explain: Debug + Send + Sync {
    /// `trouble` is `None` for an invalid response.
    fn explain(&self, key: &str, trouble: Option<&Trouble>) -> StoreError;
}

#[derive(Debug)]
pub(crate) struct Bucket {
    pub(crate) store: Box<dyn Objects>,
    /// For S3: the same, with `If-None-Match: *` on every request.
    pub(crate) conditional: Option<Box<dyn Objects>>,
    pub(crate) errors: Box<dyn Explain>,
}

impl Bucket {
    pub(crate) async fn read(
        &self,
        key: &str,
        take: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), StoreError> {
        let failed = |error| self.failed(key, &error);
        let mut pieces = self.store.get(&path(key)?).await.map_err(failed)?.into_stream();
        while let Some(piece) = pieces.try_next().await.map_err(failed)? {
            take(&piece).map_err(StoreError::Kept)?;
        }
        Ok(())
    }

    pub(crate) async fn each(
        &self,
        folder: &str,
        after: &str,
        mut visit: impl FnMut(Stored),
    ) -> Result<(), StoreError> {
        let folder = folder.trim_matches('/');
        let prefix = if folder.is_empty() { None } else { Some(path(folder)?) };
        let mut listing = if after.is_empty() {
            self.store.list(prefix.as_ref())
        } else {
            self.store.list_with_offset(prefix.as_ref(), &path(after)?)
        };
        while let Some(found) = listing.try_next().await.map_err(|error| self.failed(folder, &error))? {
            visit(Stored {
                key: found.location.to_string(),
                bytes: found.size,
                modified: found.last_modified.timestamp(),
            });
        }
        Ok(())
    }

    pub(crate) async fn ensure_missing(&self, key: &str) -> Result<(), StoreError> {
        let not_a_store = self.errors.explain(key, None);
        let Err(error) = self.store.get(&path(key)?).await else { return Err(not_a_store) };
        if matches!(cause::<Trouble>(&error), Some(Trouble::Refused { code, .. }) if code == "NoSuchKey" || code == "BlobNotFound")
        {
            return Ok(());
        }
        let error = self.failed(key, &error);
        Err(if matches!(error, StoreError::Missing(_)) { not_a_store } else { error })
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.store.delete(&path(key)?).await.map_err(|error| self.failed(key, &error))
    }

    pub(crate) fn failed(&self, key: &str, error: &object_store::Error) -> StoreError {
        match cause::<RoleError>(error) {
            Some(error) => error.explain(),
            // Azure reports this inside the successful response to a batch.
            None if matches!(error, object_store::Error::NotFound { .. }) => {
                StoreError::Missing(key.to_owned())
            }
            None => self.errors.explain(key, cause(error)),
        }
    }
}

pub(crate) fn retries() -> RetryConfig {
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(200),
        max_backoff: Duration::from_secs(5),
        base: 2.0,
    };
    RetryConfig { backoff, max_retries: 3, retry_timeout: Duration::from_secs(60) }
}

pub(crate) fn path(key: &str) -> Result<ObjectPath, StoreError> {
    parts(key)?;
    ObjectPath::parse(key).map_err(|_| StoreError::Key(key.to_owned()))
}
