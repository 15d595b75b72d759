//! Uploads a file without overwriting an object, on stores with and without conditional writes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use object_store::multipart::PartId;
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStoreExt, PutMode, PutPayload};

use crate::StoreError;
use crate::bucket::{Bucket, Objects, PART_BYTES, path};
use crate::trouble::{Trouble, cause};

/// The request that makes the object visible.
enum Commit<'a> {
    Whole(PutPayload),
    Parts { upload: &'a String, parts: Vec<PartId> },
}

impl Commit<'_> {
    async fn send(&self, store: &dyn Objects, path: &ObjectPath) -> object_store::Result<()> {
        match self {
            Self::Whole(payload) => store.put(path, payload.clone()).await.map(drop),
            Self::Parts { upload, parts } => {
                store.complete_multipart(path, upload, parts.clone()).await.map(drop)
            }
        }
    }
}

impl Bucket {
    pub(crate) async fn put(&self, key: &str, from: &Path) -> Result<(), StoreError> {
        let path = path(key)?;
        let mut file = File::open(from).map_err(|source| local(from, source))?;
        let mut part = next_part(&mut file, from)?;
        if (part.len() as u64) < PART_BYTES {
            return self.commit(key, from, Commit::Whole(part.into())).await;
        }
        let upload = self.store.create_multipart(&path).await.map_err(|error| self.failed(key, &error))?;
        let sent = async {
            // One part after the other, so that only one is in memory.
            let mut parts = Vec::new();
            while !part.is_empty() {
                let sent = self.store.put_part(&path, &upload, parts.len(), part.into()).await;
                parts.push(sent.map_err(|error| self.failed(key, &error))?);
                part = next_part(&mut file, from)?;
            }
            self.commit(key, from, Commit::Parts { upload: &upload, parts }).await
        };
        let sent = sent.await;
        if sent.is_err() {
            // The first error is the one to report; what stays of the upload, the bucket's own rules delete.
            drop(self.store.abort_multipart(&path, &upload).await);
        }
        sent
    }

    async fn commit(&self, key: &str, from: &Path, commit: Commit<'_>) -> Result<(), StoreError> {
        let path = path(key)?;
        let sent = match (&self.conditional, &commit) {
            (Some(conditional), _) => commit.send(&**conditional, &path).await,
            (None, Commit::Whole(payload)) => {
                self.store.put_opts(&path, payload.clone(), PutMode::Create.into()).await.map(drop)
            }
            // `object_store` cannot make the completion conditional.
            (None, Commit::Parts { .. }) if self.is_stored(key, from).await? => Ok(()),
            (None, Commit::Parts { .. }) => commit.send(&*self.store, &path).await,
        };
        let Err(mut error) = sent else { return Ok(()) };
        if may_reject_condition(&error) {
            if self.is_stored(key, from).await? {
                return Ok(());
            }
            let Err(second) = commit.send(&*self.store, &path).await else { return Ok(()) };
            error = second;
        }
        // After a lost response, the retry finds the object there or the multipart upload gone.
        let failure = self.failed(key, &error);
        let may_be_stored = failure.is_temporary()
            || matches!(failure, StoreError::Exists(_))
            || matches!(cause(&error), Some(Trouble::Refused { status: 404, .. }));
        if !may_be_stored {
            return Err(failure);
        }
        match (self.is_stored(key, from).await, failure) {
            (Ok(true), _) => Ok(()),
            // Stores also respond with 412 to a violated policy.
            (Ok(false), StoreError::Exists(key)) => Err(StoreError::Precondition(key)),
            (Err(error), StoreError::Exists(_)) | (_, error) => Err(error),
        }
    }

    /// Whether the object exists; [`StoreError::Exists`] if it differs from the file.
    async fn is_stored(&self, key: &str, from: &Path) -> Result<bool, StoreError> {
        let mut file = File::open(from).map_err(|source| local(from, source))?;
        let mut left = Some(file.metadata().map_err(|source| local(from, source))?.len());
        let mut expected = Vec::new();
        let mut compare = |piece: &[u8]| {
            expected.clear();
            Read::by_ref(&mut file).take(piece.len() as u64).read_to_end(&mut expected)?;
            left = left.filter(|_| expected == piece).and_then(|left| left.checked_sub(piece.len() as u64));
            Ok(())
        };
        match self.read(key, &mut compare).await {
            Ok(()) if left == Some(0) => Ok(true),
            Ok(()) => Err(StoreError::Exists(key.to_owned())),
            Err(StoreError::Missing(_)) => Ok(false),
            Err(StoreError::Kept(source)) => Err(local(from, source)),
            Err(error) => Err(error),
        }
    }
}

/// A store that rejects `If-None-Match` may close the connection before the body is sent, so that its response is never read.
fn may_reject_condition(error: &object_store::Error) -> bool {
    match cause::<Trouble>(error) {
        Some(Trouble::Refused { status, code }) => *status == 501 || code == "NotImplemented",
        Some(Trouble::Unreachable(_)) => true,
        Some(Trouble::Stalled | Trouble::UnknownAuthority | Trouble::Certificate(_)) | None => false,
    }
}

fn next_part(file: &mut File, path: &Path) -> Result<Vec<u8>, StoreError> {
    let mut part = Vec::with_capacity(PART_BYTES as usize);
    file.take(PART_BYTES).read_to_end(&mut part).map_err(|source| local(path, source))?;
    Ok(part)
}

fn local(path: &Path, source: io::Error) -> StoreError {
    StoreError::Local { path: path.to_owned(), source }
}
