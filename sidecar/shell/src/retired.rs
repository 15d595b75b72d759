//! Reads the data directory of a retired cluster without running its member.

use std::path::PathBuf;
use std::sync::Arc;

use outrigger_core::applier::Applier;
use outrigger_core::log::ConfState;
use outrigger_core::mvcc::KeySpace;
use outrigger_core::types::{ClusterId, Index, MemberId, Revision, Term};
use outrigger_storage::WalOptions;
use outrigger_storage::fs::FileSystem;
use outrigger_storage::identity::{DataDir, IdentityError, retired_path};

use crate::offline;
use crate::recovery::{self, RecoveryError};

/// What a volume holds of a retired cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Previous {
    /// The retired cluster.
    pub cluster: ClusterId,
    /// Its member on this volume, or why there is no usable data.
    pub data: Result<Survivor, String>,
}

/// A stopped member whose data can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// Its ID.
    pub member: MemberId,
    /// The term of its last entry.
    pub last_term: Term,
    /// The index of its last entry.
    pub last_index: Index,
    /// The last entry that it knows to be committed.
    pub commit: Index,
    /// The revision at `commit`.
    pub revision: Revision,
    /// The configuration at `commit`, which the member would use after a restart.
    pub conf_state: ConfState,
    /// It has halted permanently, so it would not vote after a restart.
    pub has_halted: bool,
}

/// Why a retired directory cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RetiredError {
    /// There is no directory, or its member never received the cluster's data.
    #[error("its volume has no data of the cluster")]
    Absent,
    /// The identity file cannot be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The WAL or its snapshot cannot be read.
    #[error(transparent)]
    Log(#[from] RecoveryError),
}

impl RetiredError {
    /// Whether a call to the disk failed. The directory may then be intact.
    #[must_use]
    pub fn is_of_the_disk(&self) -> bool {
        match self {
            Self::Absent => false,
            Self::Identity(error) => matches!(error, IdentityError::Io(_)),
            Self::Log(error) => error.is_of_the_disk(),
        }
    }
}

/// The directory of a retired cluster.
#[derive(Clone, Debug)]
pub struct Retired {
    /// The volume.
    pub fs: Arc<dyn FileSystem>,
    /// The current data directory, which the retired one is next to.
    pub data_dir: PathBuf,
    /// The retired cluster.
    pub cluster: ClusterId,
    /// The size of WAL segments.
    pub segment_size_bytes: u64,
}

impl Retired {
    /// Describes its member. Blocks.
    ///
    /// # Errors
    /// [`RetiredError`].
    pub fn inspect(&self) -> Result<Survivor, RetiredError> {
        let (dir, options) = self.locate()?;
        let (log, state) = offline::committed_state(Arc::clone(&self.fs), &dir, options.clone())?;
        let (member, header) = (options.member, state.header());
        // A member that had only begun to join would give an empty cluster.
        if !header.is_formed() && !recovery::is_forming(Arc::clone(&self.fs), &dir, options)? {
            return Err(RetiredError::Absent);
        }
        Ok(Survivor {
            member,
            last_term: log.term_runs.last().map_or(header.term, |(_, term)| *term),
            last_index: log.last_index,
            commit: state.applied(),
            revision: state.view().revision(),
            conf_state: header.conf_state,
            has_halted: DataDir::has_halted(&*self.fs, &dir)?,
        })
    }

    /// Its member's ID, and the state after every entry of its WAL. Blocks.
    ///
    /// # Errors
    /// [`RetiredError`].
    pub fn last_state(&self) -> Result<(MemberId, Applier<KeySpace>), RetiredError> {
        let (dir, options) = self.locate()?;
        Ok((options.member, offline::last_state(Arc::clone(&self.fs), &dir, options)?.whole()?))
    }

    fn locate(&self) -> Result<(PathBuf, WalOptions), RetiredError> {
        let dir = retired_path(&self.data_dir, self.cluster);
        let member = DataDir::load(&*self.fs, &dir)?.ok_or(RetiredError::Absent)?.member;
        let segment_size_bytes = self.segment_size_bytes;
        Ok((
            dir,
            WalOptions { segment_size_bytes, must_exist: true, ..WalOptions::new(self.cluster, member) },
        ))
    }
}
