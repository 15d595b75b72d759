//! Whose files are stored. Volumes outlive a RaftCluster, so a new one can find the files of a deleted one, such as a rehearsal's.
//!
//! Each RaftCluster has its own mark, and the key `owner` records the one whose program may run on the files. A program that waits for
//! an import does not start until that is its own.

use outrigger_files::Head;
use outrigger_proto::etcdserverpb as pb;
use outrigger_text::age;

use crate::error::{Failure, FilesError};
use crate::keyspace::Keyspace;
use crate::store::{OnFailure, Store, give_up_after, put};
use crate::unix_time;

impl<K: Keyspace> Store<K> {
    /// Keeps the stored files for this RaftCluster. Returns their head.
    ///
    /// # Errors
    /// If none are stored, or the cluster keeps failing.
    pub async fn accept(&mut self) -> Result<Head, FilesError> {
        let on_failure = &mut give_up_after(100);
        let head = self
            .get(self.keys.head(), on_failure)
            .await?
            .map(|found| Head::parse(&found.value))
            .transpose()?;
        let head = head
            .filter(|head| head.cut > 0)
            .ok_or_else(|| FilesError::NothingStored(self.election.clone()))?;
        self.claim(on_failure).await?;
        Ok(head)
    }

    /// Without a mark, any files are this client's own.
    pub(crate) async fn is_owner(&mut self, on_failure: OnFailure<'_>) -> Result<bool, Failure> {
        let Some(own) = self.owner.clone() else { return Ok(true) };
        Ok(self.get(self.keys.owner(), on_failure).await?.is_some_and(|found| found.value == own.as_bytes()))
    }

    /// Records this client's mark.
    pub(crate) async fn claim(&mut self, on_failure: OnFailure<'_>) -> Result<(), Failure> {
        if self.is_owner(on_failure).await? {
            return Ok(());
        }
        let success = vec![put(self.keys.owner(), self.owner.clone().unwrap_or_default().into(), 0)];
        let request = pb::TxnRequest { success, ..Default::default() };
        self.retry(async |keyspace| keyspace.txn(request.clone()).await, on_failure).await.map(drop)
    }
}

/// Why the program waits although files are stored, and the two ways to go on.
pub(crate) fn foreign_files(Head { count, bytes, time, .. }: &Head) -> String {
    // The message is part of the status, which should not change with every second.
    let seconds = unix_time().saturating_sub(*time);
    let age = if seconds < 120 { "less than 2m".to_owned() } else { age(seconds) };
    format!(
        "the program waits for its files, because the stored ones ({count} entries, {bytes} bytes, last changed {age} ago) are from a \
         deleted RaftCluster, a backup, or an earlier use of spec.singleton.files: replace them with `outrigger files import --replace`, \
         or keep them with `outrigger files accept`"
    )
}
