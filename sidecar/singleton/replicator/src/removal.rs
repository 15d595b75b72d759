//! Deletes an election's files. The members refuse an ordinary delete of their keys.

use outrigger_files::{Fence, Operation, Transaction, Writer};
use outrigger_proto::etcdserverpb as pb;

use crate::error::FilesError;
use crate::import::ATTEMPTS;
use crate::keyspace::Keyspace;
use crate::store::{Store, below, give_up_after};

impl<K: Keyspace> Store<K> {
    /// Deletes all keys in one transaction, including `fence`, which is the import's key.
    ///
    /// # Errors
    /// If the fence is lost, or the cluster keeps failing. The files are then stored as they were, or not at all.
    pub async fn remove(&mut self, fence: Fence) -> Result<(), FilesError> {
        let on_failure = &mut give_up_after(ATTEMPTS);
        // The head's value may be lost, and could then not be read.
        let head = pb::RangeRequest { key: self.keys.head().into(), keys_only: true, ..Default::default() };
        let head_revision = self.range(head, on_failure).await?.kvs.pop().map_or(0, |head| head.mod_revision);
        let writer = &mut Writer::new(self.keys.clone(), fence, head_revision);
        let all = Operation::Delete { key: self.keys.prefix().to_owned(), end: self.keys.end() };
        let committed = self.commit(writer, Transaction::beside_files(all), on_failure).await;
        // An earlier copy of the request may have been applied.
        if committed.is_err() && self.has_keys().await? { committed.map(drop) } else { Ok(()) }
    }

    /// Whether the election has any key of files, even of damaged ones.
    ///
    /// # Errors
    /// If the cluster keeps failing.
    pub async fn has_keys(&mut self) -> Result<bool, FilesError> {
        let request = pb::RangeRequest { count_only: true, ..below(self.keys.prefix()) };
        Ok(self.range(request, &mut give_up_after(5)).await?.count > 0)
    }
}
