//! The snapshot file that a cluster is restored from.

use crate::exclusions::Exclusions;
use crate::ids::{MemberId, Sha256};

/// The snapshot file that the spec wants a new cluster to begin with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restore {
    /// Identifies the file, in words that people understand: a staged file counts only if it was staged with the same words.
    pub source: String,
    /// The file's digest, where the spec or a backup's record knows it: no other file counts.
    pub sha256: Option<Sha256>,
    /// How many revisions after the file's the cluster begins; 0: it begins at [`Facts::revision_floor`](super::Facts::revision_floor).
    pub revision_bump: i64,
    /// The keys of the file that the cluster does not get.
    pub exclude: Exclusions,
    /// How far the caller is with [`Step::Stage`](crate::decide::Step::Stage).
    pub staging: Staging,
}

/// How far the caller is with bringing a snapshot file to a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Staging {
    /// Nobody brings it: a step is decided for that.
    #[default]
    Idle,
    /// It is on its way to the disk of this member, and is not permitted until that ends; if that disk is lost, a new step is decided.
    Running(MemberId),
    /// A person brings it.
    ByHand,
    /// The store responded that it has no backup, and the spec allows an empty cluster in that case. An error is never reported as this.
    NoBackup,
    /// It cannot be had, or is no snapshot: nothing is tried before a person has changed something.
    Failed(String),
}

/// The snapshot file that waits on an empty disk, to begin a cluster with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staged {
    /// The file's digest.
    pub sha256: Sha256,
    /// Where it is from, in the words of whoever staged it.
    pub source: String,
    /// Its length in bytes.
    pub bytes: u64,
    /// How many keys it has.
    pub keys: u64,
    /// Its newest revision.
    pub revision: i64,
}

impl Restore {
    /// Whether this staged file is the one that is wanted.
    #[must_use]
    pub fn wants(&self, staged: &Staged) -> bool {
        staged.source == self.source && self.sha256.is_none_or(|wanted| wanted == staged.sha256)
    }
}
