//! The snapshot file that an empty disk is given, for the founding that begins with it.

use std::sync::{Arc, PoisonError};

use outrigger_core::types::MemberId;
use outrigger_shell::founding::{self, FoundingRefusal};
use outrigger_storage::identity::{DataDir, IdentityError, Staged};
use tokio::sync::Semaphore;

use super::new_member::Source;
use super::{Lifecycle, refusal};
use crate::etcd_file;
use crate::handle::lifecycle_commands::{Beginning, Draft, LifecycleRefusal};

/// One file is received at a time: two would share a name, and the disk's room.
static PLACE: Semaphore = Semaphore::const_new(1);

impl Lifecycle {
    /// Makes room for a snapshot file of `bytes` on this empty disk.
    pub(super) async fn draft(&self, member: MemberId, bytes: u64) -> Result<Draft, LifecycleRefusal> {
        self.check_member(member)?;
        let quota_bytes = self.config.quota_bytes;
        let limit_bytes = etcd_file::longest(quota_bytes);
        if bytes > limit_bytes {
            return Err(LifecycleRefusal::FileTooLong { bytes, limit_bytes });
        }
        let place = PLACE.try_acquire().map_err(|_| LifecycleRefusal::Staging)?;
        let (file, path) = self.with_dir(move |dir| dir.draft_staged(bytes)).await?;
        Ok(Draft { file, path, quota_bytes, migration: None, place })
    }

    /// Stages a received file, whose content is durable; without one, drops what is staged.
    pub(super) async fn keep_staged(
        &self,
        member: MemberId,
        received: Option<(Draft, Staged)>,
    ) -> Result<(), LifecycleRefusal> {
        self.check_member(member)?;
        let migration = received.as_ref().and_then(|(draft, _)| draft.migration);
        let kept = match received {
            Some((draft, staged)) => {
                tracing::info!(
                    sha256 = %staged.sha256, source = staged.source, keys = staged.keys, "a snapshot is staged for bootstrap"
                );
                let keep = if migration.is_some() {
                    DataDir::keep_staged_until_restart
                } else {
                    DataDir::keep_staged
                };
                let kept = self.with_dir(move |dir| keep(dir, staged)).await;
                drop(draft);
                kept
            }
            None => self.with_dir(DataDir::drop_staged).await,
        };
        // Published before the caller is answered, so that the next status shows it.
        let staged = self.dir().staged().cloned();
        self.standing.send_modify(|last| (last.staged, last.migration) = (staged, migration));
        kept
    }

    /// What the founder is to begin with.
    ///
    /// # Errors
    /// A disk with a staged file founds no empty cluster, and one without this very file none at all.
    pub(super) fn source(&self, wanted: Option<Beginning>) -> Result<Source, LifecycleRefusal> {
        let staged = self.dir().staged().map(|staged| staged.sha256);
        founding::check_staged(wanted.as_ref().and_then(|wanted| wanted.sha256), staged)?;
        Ok(match (wanted, self.config.restore.clone()) {
            (Some(beginning), _) => Source::Staged(beginning, self.standing.borrow().migration),
            (None, Some((path, revision_bump))) => {
                Source::File { path, revision_bump, exclude: self.config.restore_exclusions.clone() }
            }
            (None, None) => Source::Empty,
        })
    }

    /// Runs `work` off the runtime's thread: allocating or deleting a large file can take seconds.
    async fn with_dir<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut DataDir) -> Result<T, IdentityError> + Send + 'static,
    ) -> Result<T, LifecycleRefusal> {
        let dir = Arc::clone(&self.dir);
        let work = move || work(&mut dir.lock().unwrap_or_else(PoisonError::into_inner));
        tokio::task::spawn_blocking(work).await.map_err(refusal)?.map_err(refusal)
    }

    fn check_member(&self, given: MemberId) -> Result<(), LifecycleRefusal> {
        let disk = self.identity().member;
        if given == disk { Ok(()) } else { Err(FoundingRefusal::WrongMember { disk, given }.into()) }
    }
}
