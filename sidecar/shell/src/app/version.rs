//! Whether a replica supports the application versions that it would get.

use std::fmt;

use outrigger_mutants::mutant;

/// The versions that a replica declares; only version 0 if it declares none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Supported {
    /// The oldest.
    pub min: u32,
    /// The newest.
    pub max: u32,
}

/// Why a replica gets neither a state nor commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the replica supports {supported}, and {}", self.cause())]
pub struct Unsupported {
    /// What the replica declares.
    pub supported: Supported,
    /// The version of the state that it would start from.
    oldest: u32,
    /// The cluster's version.
    current: u32,
}

impl Supported {
    /// Checks the versions from `oldest` to `current`.
    ///
    /// # Errors
    /// [`Unsupported`].
    pub fn check(self, oldest: u32, current: u32) -> Result<(), Unsupported> {
        let is_too_old = self.max < current && !mutant!(AppOldReplicaFed);
        let is_too_new = self.min > oldest && !mutant!(AppNewReplicaFed);
        if is_too_old || is_too_new { Err(Unsupported { supported: self, oldest, current }) } else { Ok(()) }
    }
}

impl fmt::Display for Supported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { min, max } = self;
        if min == max {
            write!(f, "application version {max}")
        } else {
            write!(f, "application versions {min} to {max}")
        }
    }
}

impl Unsupported {
    fn cause(self) -> String {
        let Self { supported, oldest, current } = self;
        if supported.max < current {
            format!(
                "the cluster is at version {current}: deploy a build that supports version {current}, or restore a backup from before the rise"
            )
        } else if supported.min > current {
            format!(
                "the cluster is at version {current}: deploy a build that also supports version {current}, and raise its min_version only after the rise"
            )
        } else {
            format!(
                "the saved state is of version {oldest}: run `outrigger app save` beside a live replica, or deploy a build that also supports version {oldest}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_both_versions_and_the_remedy() {
        let refusal = |min, max| Supported { min, max }.check(1, 2).unwrap_err().to_string();
        assert!(
            refusal(0, 0).contains(
                "version 0, and the cluster is at version 2: deploy a build that supports version 2"
            )
        );
        assert!(
            refusal(3, 4)
                .contains("versions 3 to 4, and the cluster is at version 2: deploy a build that also")
        );
        assert!(refusal(2, 3).contains("the saved state is of version 1: run `outrigger app save`"));
        assert_eq!(Supported { min: 1, max: 2 }.check(1, 2), Ok(()));
    }
}
