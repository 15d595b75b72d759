//! Keeps the files of all elections together within nine tenths of the quota. A full quota would also stop the elections.
//!
//! The size that a member reports includes history, which a compaction frees, so it cannot tell. Each head therefore records how much its
//! files may take. A writer raises its own figure first and then reads the others, so of two that do so at once, at least one sees both.

use outrigger_files::{ALL_FILES, Head, Keys, LimitError, Tree, Writer};
use outrigger_proto::etcdserverpb as pb;

use crate::error::{Failure, FailureKind, FilesError};
use crate::keyspace::Keyspace;
use crate::store::{OnFailure, Store, below};

/// A writer reserves a 64th of the quota more than it needs, but at most this much.
const MAX_SPARE_BYTES: u64 = 64 << 20;

impl<K: Keyspace> Store<K> {
    /// Makes sure that the staged changes fit, or fails with [`FilesError::Limit`].
    pub(crate) async fn reserve(
        &mut self,
        writer: &mut Writer,
        tree: &mut Tree,
        quota: u64,
        on_failure: OnFailure<'_>,
    ) -> Result<(), FilesError> {
        let (needed, reserved, limit) = (tree.needed_bytes(), tree.head().reserved, quota - quota / 10);
        // A removal must be possible, also together with the small changes that have piled up meanwhile.
        if needed <= reserved.min(limit) || (tree.has_shrunk() && tree.staged_bytes() <= quota / 32) {
            return Ok(());
        }
        let mut others = self.reserved_by_others(on_failure).await?;
        if needed.saturating_add(others) <= limit {
            let wanted = (needed + spare(quota)).min(limit - others);
            self.commit(writer, tree.reserve(wanted), on_failure).await?;
            others = self.reserved_by_others(on_failure).await?;
            if wanted.saturating_add(others) <= limit {
                return Ok(());
            }
            self.commit(writer, tree.reserve(reserved), on_failure).await?;
        }
        Err(LimitError::Quota { needed, others, quota }.into())
    }

    /// Gives back what is no longer needed.
    pub(crate) async fn return_surplus(
        &mut self,
        writer: &mut Writer,
        tree: &mut Tree,
        quota: u64,
        on_failure: OnFailure<'_>,
    ) -> Result<(), FilesError> {
        let wanted = tree.needed_bytes() + spare(quota);
        if tree.head().reserved > wanted + spare(quota) {
            self.commit(writer, tree.reserve(wanted), on_failure).await?;
        }
        Ok(())
    }

    /// It reads one key and the head of each election. A user who may not read them all has to count on the last tenth.
    async fn reserved_by_others(&mut self, on_failure: OnFailure<'_>) -> Result<u64, Failure> {
        let mut unless_denied = |failure: Failure| {
            if failure.kind == FailureKind::Denied { Err(failure) } else { on_failure(failure) }
        };
        let (mut sum, mut request) =
            (0_u64, pb::RangeRequest { limit: 1, keys_only: true, ..below(ALL_FILES) });
        loop {
            let first = match self.range(request.clone(), &mut unless_denied).await {
                Err(failure) if failure.kind == FailureKind::Denied => None,
                found => found?.kvs.pop(),
            };
            let Some(first) = first else { return Ok(sum) };
            let Some(keys) = Keys::containing(&first.key) else {
                request.key = [&first.key[..], &[0]].concat().into();
                continue;
            };
            request.key = keys.end().into();
            if keys.prefix() != self.keys.prefix() {
                let head = self.get(keys.head(), &mut unless_denied).await?;
                let share = head
                    .and_then(|head| Head::parse(&head.value).ok())
                    .map_or(0, |head| head.share_of_quota());
                sum = sum.saturating_add(share);
            }
        }
    }
}

fn spare(quota: u64) -> u64 {
    (quota / 64).min(MAX_SPARE_BYTES)
}
