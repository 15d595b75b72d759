//! Care for the data directory: detects its loss, and deletes the data of removed members.

use std::sync::{Arc, PoisonError};

use super::{Lifecycle, LifecycleError};
use crate::runtime::volume::{LOOK_INTERVAL, Volume, VolumeWatch};

/// How many folders of removed members are kept for a person to look at, until this disk's new member is a voter.
pub(super) const KEPT_ASIDE: usize = 1;

impl Lifecycle {
    /// Ends the process if the data directory is deleted or replaced; the log must be open.
    pub(super) fn watch_volume(&self) -> Result<VolumeWatch, LifecycleError> {
        let volume = Volume::of(&self.path()).map_err(|error| LifecycleError::Disk(Box::new(error)))?;
        let lost = |lost| crate::process::fatal::exit("the data directory is lost", &lost);
        VolumeWatch::start(volume, LOOK_INTERVAL, lost).map_err(LifecycleError::Thread)
    }

    /// Deletes the data of removed members, except the newest `kept` folders; a failure is only logged.
    pub(super) async fn reclaim_removed(&self, kept: usize) -> Result<(), LifecycleError> {
        let dir = Arc::clone(&self.dir);
        let reclaim = move || dir.lock().unwrap_or_else(PoisonError::into_inner).reclaim(kept);
        match tokio::task::spawn_blocking(reclaim).await? {
            Ok(0) => {}
            Ok(folders) => tracing::info!(folders, "data of removed members was deleted"),
            Err(error) => tracing::warn!(%error, "data of removed members could not be deleted"),
        }
        Ok(())
    }
}
