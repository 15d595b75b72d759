//! Brings the directory to the stored state, by the shortest way that is safe. A standby does so all the time, and a run once more.
//!
//! It begins with the mirror in memory, or else with the directory's index, or else with nothing. If one of them turns out to be wrong,
//! the next one is tried, so only a download of everything ever reports that the stored files are damaged.

use std::sync::Arc;

use outrigger_capture::Monitor;
use outrigger_files::{Head, Known, Position, Provenance, Start};
use outrigger_mirror::{Mirror, Witness};

use crate::candidate::Files;
use crate::download::{Download, Downloaded, Moment};
use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::store::{OnFailure, Store};

/// Follows the stored files into the directory. Only one exists at a time.
pub(crate) struct Follower<'a, K> {
    pub(crate) files: &'a Files<K>,
    pub(crate) store: &'a mut Store<K>,
    /// That of the next run.
    pub(crate) monitor: Arc<Monitor>,
    /// The head that the mirror has.
    pub(crate) moment: Moment,
}

impl<K: Keyspace> Follower<'_, K> {
    /// Returns a mirror of the moment, or of a later one. With `lists`, it also finds all garbage and missing keys.
    pub(crate) async fn catch_up(
        &mut self,
        mut mirror: Option<Mirror>,
        lists: bool,
        on_failure: OnFailure<'_>,
    ) -> Result<Mirror, FilesError> {
        let (mut may_read_index, mut has_repaired) = (true, false);
        loop {
            let head =
                self.moment.head.as_ref().and_then(|head| Head::parse(&head.value).ok()).unwrap_or_default();
            let fits = |mirror: &Mirror| {
                mirror.belongs_to(&self.monitor)
                    && mirror.provenance.cluster == self.moment.cluster
                    && mirror.tree.precedes(&head)
            };
            let mut earlier = mirror.take().filter(fits);
            if earlier.is_none() && std::mem::take(&mut may_read_index) {
                earlier = self
                    .files
                    .directory
                    .read_index()
                    .map(|(loaded, provenance)| {
                        Mirror::unverified(Arc::clone(&self.monitor), loaded, provenance)
                    })
                    .filter(fits);
            }
            let is_resumed = earlier.is_some();
            match self.load(earlier.map(|earlier| (earlier, head)), lists, on_failure).await {
                Ok(Some(mut loaded)) if !loaded.has_stale() => {
                    self.files.directory.keep_index(&mut loaded.tree, loaded.provenance);
                    return Ok(loaded);
                }
                Ok(Some(loaded)) => mirror = (!std::mem::replace(&mut has_repaired, true)).then_some(loaded),
                // The way that was taken is still right.
                Ok(None) => may_read_index |= is_resumed,
                Err(error @ (FilesError::Load(_) | FilesError::Directory(_))) if is_resumed => {
                    (self.files.options.log)(&format!(
                        "the directory is checked again, after this attempt to update it: {error}"
                    ));
                }
                Err(error) => return Err(error),
            }
            self.moment = self.store.moment(0, on_failure).await?;
        }
    }

    /// Returns `None` if the moment was over before its keys were read.
    async fn load(
        &mut self,
        earlier: Option<(Mirror, Head)>,
        lists: bool,
        on_failure: OnFailure<'_>,
    ) -> Result<Option<Mirror>, FilesError> {
        let (root, keys) = (self.files.directory.root(), self.store.keys.clone());
        let (download, witness, is_read) = if let Some((mirror, head)) = earlier {
            let (next_revision, generation) =
                (mirror.provenance.next_revision, keys.generation(head.generation));
            let lists = lists || !mirror.is_verified();
            let (loader, witness) = mirror.resume(keys, head);
            let since = (next_revision, (lists || loader.needs_listing()).then_some(generation));
            let mut download = Download::through(loader, root)?;
            let is_read =
                self.store.read_difference(&mut self.moment, &mut download, since, on_failure).await?;
            (download, witness, is_read)
        } else {
            let mut download = Download::new(keys, root)?;
            let is_read = self.store.read_all(&mut self.moment, &mut download, on_failure).await?;
            (download, Witness::new(Arc::clone(&self.monitor)), is_read)
        };
        if !is_read {
            return Ok(None);
        }
        let next_revision = download.first_ahead.unwrap_or(self.moment.revision + 1);
        self.place(download.finish()?, witness, Provenance { cluster: self.moment.cluster, next_revision })
            .map(Some)
    }

    fn place(
        &self,
        downloaded: Downloaded,
        witness: Witness,
        provenance: Provenance,
    ) -> Result<Mirror, FilesError> {
        let (Downloaded { loaded, staging }, directory) = (downloaded, &self.files.directory);
        let Head { origin, cut, .. } = *loaded.tree.head();
        let stored = Position { cluster: provenance.cluster, origin, cut };
        let refused = |refusal| FilesError::Refused { path: directory.root().to_owned(), refusal };
        let held = Known { held: Some(origin), latest: Some(stored) };
        let aside = match directory.known().start(stored).map_err(refused)? {
            Start::AsItIs => return Ok(Mirror::unverified(Arc::clone(&self.monitor), loaded, provenance)),
            // If this process dies meanwhile, the next one must accept the directory, but must still set the remaining files aside.
            Start::Replace => directory.remember(|_| held).map(|()| None)?,
            Start::SetAside => directory.place_aside(),
        };
        let mirror = Mirror::place((staging, loaded), witness, provenance, aside)?;
        directory.remember(|_| held)?;
        Ok(mirror)
    }
}
