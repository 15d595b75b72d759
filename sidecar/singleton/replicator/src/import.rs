//! Stores a directory as a new generation. It reads nothing of the previous one, so it can replace damaged files too.

use outrigger_capture::Capture;
use outrigger_files::{Cut, Fence, Head, LoadError, Writer};

use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::last_run::LastRun;
use crate::store::{Store, give_up_after};
use crate::{random_origin, unix_time};

/// With the pauses between them, these attempts outlast a few elections.
pub(crate) const ATTEMPTS: u32 = 300;

impl<K: Keyspace> Store<K> {
    /// The head that an import would replace, with its revision.
    ///
    /// # Errors
    /// If files are stored and must not be replaced, or the cluster keeps failing.
    pub async fn head_for_import(&mut self, replaces: bool) -> Result<(Head, i64), FilesError> {
        let found = self.get(self.keys.head(), &mut give_up_after(5)).await?;
        let head = match found.as_ref().map(|found| Head::parse(&found.value)) {
            Some(Err(LoadError::Damaged(_))) if replaces => Head::empty(random_origin()),
            Some(parsed) => parsed?,
            None => Head::empty(random_origin()),
        };
        if head.cut > 0 && !replaces {
            return Err(FilesError::HasFiles {
                election: self.election.clone(),
                count: head.count,
                bytes: head.bytes,
            });
        }
        Ok((head, found.map_or(0, |found| found.mod_revision)))
    }

    /// Stores the staged changes as one cut. Returns the revision from which on the cluster has them.
    pub(crate) async fn store_capture(
        &mut self,
        (writer, token): (&mut Writer, i64),
        capture: &mut Capture,
        quota: u64,
    ) -> Result<i64, FilesError> {
        let (head, on_failure) = (capture.tree.head().clone(), &mut give_up_after(ATTEMPTS));
        if capture.tree.is_new() {
            // The leader may be writing a generation with the same number. If the head stayed untouched and this import died after its
            // cleanup, the leader could complete that generation without the deleted keys.
            self.commit(writer, capture.tree.reserve(head.reserved), on_failure).await?;
            self.advance(writer, &mut Cut::before_generation(&head, &self.keys), capture, on_failure).await?;
        }
        self.reserve(writer, &mut capture.tree, quota, on_failure).await?;
        let mut cut = Cut::at(unix_time());
        self.advance(writer, &mut cut, capture, on_failure).await?;
        let revision = writer.head_revision();
        self.advance(writer, &mut cut, capture, on_failure).await?;
        self.claim(on_failure).await?;
        let host = self.recorded_run(on_failure).await?.and_then(|run| run.host);
        let imported = self.recording(&LastRun { token, host, is_import: true });
        self.commit(writer, imported, on_failure).await?;
        self.return_surplus(writer, &mut capture.tree, quota, on_failure).await?;
        Ok(revision)
    }
}

/// Stores a capture [of a source](Capture::of_source) while `fence`, the import's key, exists. Returns whether it has replaced files.
///
/// # Errors
/// If the files do not fit, or the cluster keeps failing. The stored files are then as they were.
pub async fn import<K: Keyspace>(
    store: &mut Store<K>,
    fence: Fence,
    capture: &mut Capture,
    replaces: bool,
) -> Result<bool, FilesError> {
    let (head, head_revision) = store.head_for_import(replaces).await?;
    let quota = store.keyspace.quota().await.unwrap_or(u64::MAX);
    let had_files = head.cut > 0;
    capture.tree.supersede(head);
    let (token, mut writer) = (fence.token, Writer::new(store.keys.clone(), fence, head_revision));
    store.store_capture((&mut writer, token), capture, quota).await?;
    Ok(had_files)
}
