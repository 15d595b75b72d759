//! Brings the directory to the stored state before the program starts, or finds that it must not start.

use std::path::PathBuf;
use std::time::Duration;

use outrigger_files::{FORMAT, Head, Known, Loaded, Position, Refusal, Start};
use outrigger_proto::etcdserverpb as pb;
use outrigger_settings::singleton::ELECTION;
use tokio::time::sleep;

use crate::candidate::Files;
use crate::download::Downloaded;
use crate::error::{Failure, FilesError};
use crate::keyspace::Keyspace;
use crate::owner::foreign_files;
use crate::store::Store;

const IMPORT_PAUSE: Duration = Duration::from_millis(200);
/// Damaged files are read again only when their head has changed, or after this time.
const DAMAGE_PAUSE: Duration = Duration::from_secs(60);

/// The state that the directory has.
pub(crate) struct Prepared {
    pub(crate) loaded: Loaded,
    pub(crate) head_revision: i64,
    pub(crate) cluster: u64,
    /// The stored paths that `ignore` excludes now.
    pub(crate) dropped: Vec<PathBuf>,
}

impl<K: Keyspace> Files<K> {
    /// If the stored files are missing or damaged, this candidate keeps the leadership and says why. Another one might start without them.
    pub(crate) async fn prepare(&self, store: &mut Store<K>) -> Result<Prepared, FilesError> {
        let mut on_failure = |failure: Failure| {
            self.status
                .failed(&format!("the program is not started, because its files cannot be read: {failure}"));
            Ok(())
        };
        loop {
            let request = pb::RangeRequest { key: store.keys.head().into(), ..Default::default() };
            let mut found = store.range(request, &mut on_failure).await?;
            let (head, cluster) = (found.kvs.pop(), found.header.map_or(0, |header| header.cluster_id));
            if store.get(store.keys.import(), &mut on_failure).await?.is_some() {
                self.status.block("the program starts when the running import has finished");
                sleep(IMPORT_PAUSE).await;
                continue;
            }
            if head
                .as_ref()
                .is_none_or(|head| Head::parse(&head.value).is_ok_and(|head| head.format != FORMAT))
            {
                store.check_candidates(&mut on_failure).await?;
            }
            let stored =
                head.as_ref().and_then(|head| Head::parse(&head.value).ok()).filter(|head| head.cut > 0);
            if let Some(stored) = stored.filter(|_| self.options.waits_for_import)
                && !store.is_owner(&mut on_failure).await?
            {
                self.status.block(&foreign_files(&stored));
                sleep(IMPORT_PAUSE).await;
                continue;
            }
            store.claim(&mut on_failure).await?;
            let downloaded = store.download(0, self.directory.root(), &mut on_failure).await;
            match downloaded
                .and_then(|(downloaded, head_revision)| self.place(downloaded, head_revision, cluster))
            {
                Ok(Some(prepared)) => return Ok(prepared),
                Ok(None) => {}
                Err(error @ FilesError::Refused { refusal: Refusal::Other, .. }) => return Err(error),
                Err(error @ (FilesError::Load(_) | FilesError::Refused { .. })) => {
                    self.status.block(&format!("the program is not started: {error}"));
                    self.directory.sync()?;
                }
                Err(error) => return Err(error),
            }
            let began = std::time::Instant::now();
            while began.elapsed() < DAMAGE_PAUSE
                && store.get(store.keys.head(), &mut on_failure).await? == head
            {
                sleep(IMPORT_PAUSE).await;
            }
        }
    }

    /// Returns `None` if an import is awaited.
    fn place(
        &self,
        downloaded: Downloaded,
        head_revision: i64,
        cluster: u64,
    ) -> Result<Option<Prepared>, FilesError> {
        let Downloaded { mut loaded, staging } = downloaded;
        let Head { origin, cut, .. } = *loaded.tree.head();
        let stored = Position { cluster, origin, cut };
        let refused =
            |refusal: Refusal| FilesError::Refused { path: self.directory.root().to_owned(), refusal };
        let start = self.directory.known().start(stored).map_err(refused)?;
        if start == Start::AsItIs && self.options.waits_for_import {
            let election = &self.options.election;
            let flag = if election == ELECTION { String::new() } else { format!(" --election {election:?}") };
            self.status.block(&format!(
                "the program waits for its files: store them with `outrigger files import{flag}`"
            ));
            return Ok(None);
        }
        let held = Known { held: Some(origin), latest: Some(stored) };
        // If this process dies meanwhile, the next one must accept the directory, but must still set the remaining files aside.
        if start == Start::Replace {
            self.directory.remember(|_| held)?;
        }
        if start != Start::AsItIs {
            if let Some(aside) = self.directory.place(staging, &mut loaded, start == Start::SetAside)? {
                (self.options.log)(&format!(
                    "the stored files are of a restore or an import, so those of the previous run are kept in {aside:?}: remove that once \
                     it is not needed"
                ));
            }
            self.directory.remember(|_| held)?;
        }
        Ok(Some(Prepared { dropped: self.directory.newly_ignored(&loaded), loaded, head_revision, cluster }))
    }
}
