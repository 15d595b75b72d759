//! Passes stored keys through the loader into a staging directory.

use std::path::Path;

use outrigger_capture::Staging;
use outrigger_files::{Keys, Loaded, Loader, Patch};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;

use crate::error::{Failure, FailureKind, FilesError};
use crate::keyspace::Keyspace;
use crate::random_origin;
use crate::store::{OnFailure, Store, below, pause_after};

/// A state on its way to a directory.
#[derive(Debug)]
pub struct Download {
    loader: Loader,
    staging: Staging,
}

/// A state that has been verified.
#[derive(Debug)]
pub struct Downloaded {
    /// Its entries.
    pub loaded: Loaded,
    /// Its contents.
    pub staging: Staging,
}

impl Download {
    /// Prepares to write into this directory. Its files stay as they are.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn new(keys: Keys, root: &Path) -> Result<Self, FilesError> {
        Ok(Self { loader: Loader::new(keys, random_origin()), staging: Staging::within(root)? })
    }

    /// Takes the next key under the election's prefix.
    ///
    /// # Errors
    /// If the keys cannot be a state, or the disk fails.
    pub fn push(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), FilesError> {
        apply(&mut self.staging, &self.loader.push(key, value)?)
    }

    /// Verifies the state.
    ///
    /// # Errors
    /// If it is damaged, or the disk fails.
    pub fn finish(self) -> Result<Downloaded, FilesError> {
        let Self { loader, mut staging } = self;
        let (loaded, patches) = loader.finish()?;
        apply(&mut staging, &patches).map(|()| Downloaded { loaded, staging })
    }
}

impl<K: Keyspace> Store<K> {
    /// Reads the state of a revision, or the latest one for 0. Returns it with the head's revision.
    ///
    /// After a failure or a compaction, it goes on from where it was if the head is still the same.
    ///
    /// # Errors
    /// If the state is damaged, the disk fails, or `on_failure` gives up.
    pub async fn download(
        &mut self,
        revision: i64,
        root: &Path,
        on_failure: OnFailure<'_>,
    ) -> Result<(Downloaded, i64), FilesError> {
        let all = pb::RangeRequest { revision, ..below(self.keys.prefix()) };
        let head = self.keys.head();
        loop {
            let mut download = Download::new(self.keys.clone(), root)?;
            let (mut head_revision, mut last_key) = (0, None);
            loop {
                let after_last =
                    last_key.as_ref().map(|key: &Vec<u8>| [key.as_slice(), &[0]].concat().into());
                let request =
                    pb::RangeRequest { key: after_last.unwrap_or_else(|| all.key.clone()), ..all.clone() };
                let mut take = |pair: KeyValue| {
                    if pair.key == head {
                        head_revision = pair.mod_revision;
                    }
                    download.push(last_key.insert(pair.key.into()), pair.value.into())
                };
                let failure = match self.keyspace.stream(request, &mut take).await {
                    Ok(()) => return Ok((download.finish()?, head_revision)),
                    Err(FilesError::Cluster(failure)) => failure,
                    Err(error) => return Err(error),
                };
                let is_overtaken = revision == 0 && failure.kind == FailureKind::Compacted;
                let failure =
                    if is_overtaken { Failure { kind: FailureKind::Temporary, ..failure } } else { failure };
                pause_after(failure, on_failure).await?;
                if revision == 0
                    && self.get(head.clone(), on_failure).await?.map(|now| now.mod_revision)
                        != Some(head_revision)
                {
                    break;
                }
            }
        }
    }
}

fn apply(staging: &mut Staging, patches: &[Patch]) -> Result<(), FilesError> {
    Ok(patches.iter().try_for_each(|patch| staging.apply(patch))?)
}
