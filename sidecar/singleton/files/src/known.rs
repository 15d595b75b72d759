//! Whether a program may start from the stored files. A candidate remembers what it has acknowledged or seen stored, and never starts on
//! less, because its directory may then be the last copy.

use serde::{Deserialize, Serialize};

/// A cut that was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The cluster's ID. A restore or a recovery creates a new one.
    pub cluster: u64,
    /// See [`Head::origin`](crate::Head::origin).
    pub origin: u64,
    /// Its number, or 0 if nothing is stored.
    pub cut: u64,
}

/// What a candidate remembers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Known {
    /// The origin of the files that its directory has held.
    pub held: Option<u64>,
    /// The latest cut that it has acknowledged or seen.
    pub latest: Option<Position>,
}

/// How the directory is brought to the stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Nothing was ever stored, so its contents become the first cut.
    AsItIs,
    /// What differs is older, or was never acknowledged.
    Replace,
    /// A person has restored the cluster or imported other files. What differs may exist nowhere else, so it is kept.
    SetAside,
}

/// Why the program must not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The keys were deleted.
    #[error(
        "files were stored for this election, and the cluster no longer has them: restore a backup, or pass the last leader's directory to \
         `outrigger files import`. To start empty instead, remove the directory of every candidate; on Kubernetes, delete all pods"
    )]
    Missing,
    /// Only the keys that record earlier runs are left.
    #[error(
        "the cluster records that files were stored for this election, but no longer has them: restore a backup, or pass the last leader's \
         directory to `outrigger files import`. To start empty instead, run `outrigger files remove`"
    )]
    Lost,
    /// The keys or the members' volumes were rolled back.
    #[error(
        "the cluster has the files as of change {stored}, but change {known} was acknowledged: to keep that, pass a copy of the last \
         leader's directory to `outrigger files import --replace`. Then remove the directory of every candidate; on Kubernetes, delete \
         all pods"
    )]
    Older {
        /// The head's cut.
        stored: u64,
        /// The cut that the candidate knows.
        known: u64,
    },
    /// The endpoints may be wrong.
    #[error(
        "the directory has the files of an earlier run, but the cluster has other files: check the endpoints. To use the cluster's files, \
         move the directory away; on Kubernetes, delete the pod. Only if the directory's files are newer, first pass a copy of it to \
         `outrigger files import --replace`"
    )]
    Other,
}

impl Known {
    /// Decides before the directory is touched.
    ///
    /// # Errors
    /// If the program would start on less than was acknowledged, or on another cluster's files.
    pub fn start(self, stored: Position) -> Result<Start, Refusal> {
        if stored.cut == 0 {
            return if self == Self::default() { Ok(Start::AsItIs) } else { Err(Refusal::Missing) };
        }
        let in_cluster = self.latest.filter(|latest| latest.cluster == stored.cluster);
        let later = in_cluster.filter(|latest| latest.origin == stored.origin && latest.cut > stored.cut);
        if let Some(later) = later {
            return Err(Refusal::Older { stored: stored.cut, known: later.cut });
        }
        let Some(held) = self.held else { return Ok(Start::Replace) };
        let is_restored = self.latest.is_some() && in_cluster.is_none();
        if held != stored.origin && in_cluster.is_none() {
            Err(Refusal::Other)
        } else if held != stored.origin || is_restored {
            Ok(Start::SetAside)
        } else {
            Ok(Start::Replace)
        }
    }

    /// What a standby remembers after it has seen this cut.
    #[must_use]
    pub fn after_seeing(self, stored: Position) -> Self {
        let is_same = |latest: Position| (latest.cluster, latest.origin) == (stored.cluster, stored.origin);
        let is_news = match self.latest {
            Some(latest) if is_same(latest) => stored.cut > latest.cut,
            // The next start must still notice that the directory's files are of another cluster or origin.
            Some(_) => self.held.is_none(),
            None => self.held.is_none_or(|held| held == stored.origin),
        };
        if is_news && stored.cut > 0 { Self { latest: Some(stored), ..self } } else { self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(cluster: u64, origin: u64, cut: u64) -> Position {
        Position { cluster, origin, cut }
    }

    #[test]
    fn a_candidate_never_starts_on_less_than_it_knows() {
        let new = Known::default();
        let standby = new.after_seeing(at(1, 7, 5)).after_seeing(at(1, 7, 3)).after_seeing(at(1, 9, 0));
        let leader = Known { held: Some(7), ..standby }.after_seeing(at(2, 7, 9));
        let of_format_1 = Known { held: Some(7), latest: None };
        let older = Err(Refusal::Older { stored: 4, known: 5 });
        for (known, stored, expected) in [
            (new, at(1, 9, 0), Ok(Start::AsItIs)),
            (new, at(1, 7, 4), Ok(Start::Replace)),
            (standby, at(1, 9, 0), Err(Refusal::Missing)),
            (standby, at(1, 7, 4), older),
            (standby, at(2, 8, 1), Ok(Start::Replace)),
            (leader, at(2, 9, 0), Err(Refusal::Missing)),
            (leader, at(1, 7, 4), older),
            (leader, at(1, 7, 5), Ok(Start::Replace)),
            (leader, at(2, 7, 4), Ok(Start::SetAside)),
            (leader, at(1, 8, 1), Ok(Start::SetAside)),
            (leader, at(2, 8, 9), Err(Refusal::Other)),
            (of_format_1, at(1, 7, 1), Ok(Start::Replace)),
            (of_format_1, at(1, 8, 1), Err(Refusal::Other)),
        ] {
            assert_eq!(known.start(stored), expected, "{known:?} {stored:?}");
        }
    }
}
