//! Passes stored keys through the loader into a staging directory.

use std::path::Path;

use outrigger_files::{Keys, Loaded, Loader, Read};
use outrigger_mirror::Staging;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;

use crate::error::{Failure, FailureKind, FilesError};
use crate::keyspace::Keyspace;
use crate::random_origin;
use crate::store::{OnFailure, Store, below, pause_after};

/// A stream cannot leave out the older keys, so the new ones are read in pages. One of chunks has 3 MiB.
const PAGE_KEYS: i64 = 24;

/// A state on its way to a directory.
#[derive(Debug)]
pub struct Download {
    loader: Loader,
    staging: Staging,
    /// The lowest mod revision among the keys of a cut that is not complete.
    pub(crate) first_ahead: Option<i64>,
}

/// A state that has been verified.
#[derive(Debug)]
pub struct Downloaded {
    /// Its entries.
    pub loaded: Loaded,
    /// Its contents.
    pub staging: Staging,
}

/// The head's key at one revision.
#[derive(Clone, Debug)]
pub(crate) struct Moment {
    pub(crate) cluster: u64,
    pub(crate) revision: i64,
    pub(crate) head: Option<KeyValue>,
    /// A person has asked for this revision, so no later one may take its place.
    is_chosen: bool,
}

impl Moment {
    pub(crate) fn head_revision(&self) -> i64 {
        self.head.as_ref().map_or(0, |head| head.mod_revision)
    }
}

impl Download {
    /// Prepares to write into this directory. Its files stay as they are.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn new(keys: Keys, root: &Path) -> Result<Self, FilesError> {
        Self::through(Loader::new(keys, random_origin()), root)
    }

    pub(crate) fn through(mut loader: Loader, root: &Path) -> Result<Self, FilesError> {
        Ok(Self { staging: Staging::within(root, &mut loader)?, loader, first_ahead: None })
    }

    /// Takes the next key under the election's prefix.
    ///
    /// # Errors
    /// If the keys cannot be a state, or the disk fails.
    pub fn push(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), FilesError> {
        Ok(self.loader.push(key, value)?.into_iter().try_for_each(|patch| self.staging.apply(patch))?)
    }

    /// Verifies the state.
    ///
    /// # Errors
    /// If it is damaged, or the disk fails.
    pub fn finish(self) -> Result<Downloaded, FilesError> {
        let Self { loader, mut staging, .. } = self;
        let (loaded, patches) = loader.finish()?;
        patches.into_iter().try_for_each(|patch| staging.apply(patch))?;
        Ok(Downloaded { loaded, staging })
    }

    fn take(&mut self, KeyValue { key, value, mod_revision, .. }: KeyValue) -> Result<(), FilesError> {
        if self.loader.is_ahead(&key) {
            self.first_ahead = Some(self.first_ahead.unwrap_or(mod_revision).min(mod_revision));
        }
        self.push(&key, value.into())
    }
}

impl<K: Keyspace> Store<K> {
    /// Reads the state of a revision, or the latest one for 0.
    ///
    /// # Errors
    /// If the state is damaged, the disk fails, or `on_failure` gives up.
    pub async fn download(
        &mut self,
        revision: i64,
        root: &Path,
        on_failure: OnFailure<'_>,
    ) -> Result<Downloaded, FilesError> {
        loop {
            let mut moment = self.moment(revision, on_failure).await?;
            let mut download = Download::new(self.keys.clone(), root)?;
            if self.read_all(&mut moment, &mut download, on_failure).await? {
                return download.finish();
            }
        }
    }

    /// Reads the head at a revision, or the latest for 0.
    pub(crate) async fn moment(
        &mut self,
        revision: i64,
        on_failure: OnFailure<'_>,
    ) -> Result<Moment, Failure> {
        let request = pb::RangeRequest { key: self.keys.head().into(), revision, ..Default::default() };
        let mut found = self.range(request, on_failure).await?;
        let (header, is_chosen) = (found.header.unwrap_or_default(), revision != 0);
        let revision = if is_chosen { revision } else { header.revision };
        Ok(Moment { cluster: header.cluster_id, revision, head: found.kvs.pop(), is_chosen })
    }

    /// Passes all keys to a new download. Returns false if the moment is [over](Self::read).
    pub(crate) async fn read_all(
        &mut self,
        moment: &mut Moment,
        download: &mut Download,
        on_failure: OnFailure<'_>,
    ) -> Result<bool, FilesError> {
        self.read(below(self.keys.prefix()), moment, &mut |pair| download.take(pair), on_failure).await
    }

    /// Passes a resumed download the keys that it lacks. Those that were written since its state have at least `next_revision`.
    /// Returns false if the moment is [over](Self::read).
    pub(crate) async fn read_difference(
        &mut self,
        moment: &mut Moment,
        download: &mut Download,
        (next_revision, listed): (i64, Option<String>),
        on_failure: OnFailure<'_>,
    ) -> Result<bool, FilesError> {
        if let Some(generation) = listed {
            let request = pb::RangeRequest { keys_only: true, ..below(&generation) };
            let mut list = |pair: KeyValue| {
                download.loader.list(&pair.key);
                Ok(())
            };
            if !self.read(request, moment, &mut list, on_failure).await? {
                return Ok(false);
            }
            download.loader.end_listing()?;
        }
        for Read { keys, is_new_only } in download.loader.reads() {
            let (min_mod_revision, limit) = if is_new_only { (next_revision, PAGE_KEYS) } else { (0, 0) };
            let (key, range_end) = (keys.start.into(), keys.end.into());
            let request = pb::RangeRequest { key, range_end, min_mod_revision, limit, ..Default::default() };
            if !self.read(request, moment, &mut |pair| download.take(pair), on_failure).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads keys as they were at a moment, and goes on from where it was after a failure. If the moment's revision is compacted, a
    /// later one with the same head takes its place. Returns false if there is none: the moment is *over*.
    async fn read(
        &mut self,
        mut request: pb::RangeRequest,
        moment: &mut Moment,
        take: &mut dyn FnMut(KeyValue) -> Result<(), FilesError>,
        on_failure: OnFailure<'_>,
    ) -> Result<bool, FilesError> {
        loop {
            let rest = pb::RangeRequest { revision: moment.revision, ..request.clone() };
            let mut advance = |pair: KeyValue| {
                request.key = [&pair.key[..], &[0]].concat().into();
                take(pair)
            };
            let has_more = if rest.limit == 0 {
                self.keyspace.stream(rest, &mut advance).await.map(|()| false)
            } else {
                let page = self.keyspace.range(rest).await.map_err(FilesError::Cluster);
                page.and_then(|page| page.kvs.into_iter().try_for_each(advance).map(|()| page.more))
            };
            match has_more {
                Ok(true) => {}
                Ok(false) => return Ok(true),
                Err(FilesError::Cluster(failure))
                    if failure.kind == FailureKind::Compacted && !moment.is_chosen =>
                {
                    pause_after(Failure { kind: FailureKind::Temporary, ..failure }, on_failure).await?;
                    let later = self.moment(0, on_failure).await?;
                    if later.head_revision() != moment.head_revision() {
                        return Ok(false);
                    }
                    *moment = later;
                }
                Err(FilesError::Cluster(failure)) => pause_after(failure, on_failure).await?,
                Err(error) => return Err(error),
            }
        }
    }
}
