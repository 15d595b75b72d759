//! The data of a retired cluster on this volume: reports it, and stages it for the cluster that replaces it.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use outrigger_core::snapshot::SavedState;
use outrigger_core::types::MemberId;
use outrigger_shell::retired::{Previous, Retired, RetiredError};
use outrigger_storage::identity::Staged;
use outrigger_text::error_chain;

use super::{Lifecycle, LifecycleError, refusal};
use crate::etcd_file::{self, Origin};
use crate::handle::lifecycle_commands::{Draft, LifecycleRefusal};

impl Lifecycle {
    /// Publishes what this volume holds of the cluster that was retired last, if there is one.
    pub(super) async fn inspect_previous(&self) -> Result<(), LifecycleError> {
        let Some(retired) = self.previous() else { return Ok(()) };
        let cluster = retired.cluster;
        let data = match tokio::task::spawn_blocking(move || retired.inspect()).await? {
            Err(error) if error.is_of_the_disk() => return Err(LifecycleError::Disk(Box::new(error))),
            read => read.map_err(|error| error_chain(&error)),
        };
        tracing::info!(cluster = %format_args!("{:016x}", cluster.0), ?data, "inspected the retired cluster's data");
        self.standing.send_modify(|last| last.previous = Some(Previous { cluster, data }));
        Ok(())
    }

    /// Exports that data and stages the file under the name `source`. Idempotent.
    pub(super) async fn stage_previous(
        &self,
        member: MemberId,
        source: String,
    ) -> Result<(), LifecycleRefusal> {
        let Some(retired) = self.previous() else {
            return Err(LifecycleRefusal::Snapshot(Box::new(RetiredError::Absent)));
        };
        if self.dir().staged().is_some_and(|staged| staged.source == source) {
            return Ok(());
        }
        // The length is not known yet.
        let draft = self.draft(member, 1).await?;
        let work = move || {
            export(&retired, &draft.path)?;
            describe(&draft, source).map(|staged| (draft, staged))
        };
        let received = tokio::task::spawn_blocking(work).await.map_err(refusal)??;
        self.keep_staged(member, Some(received)).await
    }

    fn previous(&self) -> Option<Retired> {
        Some(Retired {
            cluster: *self.config.retirement.retired.last()?,
            fs: Arc::clone(&self.fs),
            data_dir: self.path(),
            segment_size_bytes: self.config.wal_segment_bytes,
        })
    }
}

fn export(retired: &Retired, to: &Path) -> Result<(), LifecycleRefusal> {
    let (member, state) =
        retired.last_state().map_err(|error| LifecycleRefusal::Snapshot(Box::new(error)))?;
    let header = state.header();
    let origin = Origin { cluster: retired.cluster, member, applied: state.applied(), term: header.term };
    let saved = SavedState { view: state.view(), metadata: header.metadata() };
    let written = File::options().read(true).write(true).truncate(true).open(to).and_then(|mut file| {
        etcd_file::save(&saved, origin, &mut file)?;
        file.sync_all()
    });
    written.map_err(LifecycleRefusal::Disk)
}

/// Reads the file back as a restore would.
fn describe(draft: &Draft, source: String) -> Result<Staged, LifecycleRefusal> {
    let found = etcd_file::read_within(&draft.path, draft.quota_bytes).map_err(|error| error.of(&source))?;
    let sha256 = etcd_file::sha256(&draft.path).map_err(LifecycleRefusal::Disk)?;
    Ok(Staged { sha256, source, bytes: found.bytes, keys: found.keys as u64, revision: found.revision })
}
