//! Writes the beginning of a log, for a founder or for a joining member.
//!
//! The cluster id is written **last**: a crash before that leaves a disk that counts as empty, whatever else is on it.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use outrigger_core::log::{Batch, HardState, Seed, SnapshotKind, SnapshotMark};
use outrigger_core::mvcc::KeySpace;
use outrigger_core::roster::{RosterEntry, Route};
use outrigger_core::snapshot::{SavedState, SnapshotHeader};
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{BatchNumber, ClusterId, MemberId};
use outrigger_storage::fs::FileSystem;
use outrigger_storage::identity::Sha256;
use outrigger_storage::snapshot_store::SnapshotStore;
use outrigger_storage::{Wal, WalOptions};

use crate::snapshots::Snapshots;

/// An error of the disk.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The command to found a cluster on an empty disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founding {
    /// The new cluster's id, which the caller draws; never 0.
    pub cluster: ClusterId,
    /// The founder's id, which must be this disk's.
    pub member: MemberId,
    /// The initial roster, the founder included.
    pub roster: Vec<RosterEntry>,
    /// How to reach the other members.
    pub seeds: Vec<Route>,
}

/// Why a disk refuses to found a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FoundingRefusal {
    /// The founding names another disk.
    #[error(
        "this disk is member {disk:016x}, the request names {given:016x}: read the status again and bootstrap with the id that it reports",
        disk = .disk.0, given = .given.0
    )]
    WrongMember {
        /// This disk's id.
        disk: MemberId,
        /// The id in the request.
        given: MemberId,
    },
    /// The disk has abandoned that cluster for ever.
    #[error("this disk abandoned cluster {cluster:016x}: generate a new cluster id", cluster = .cluster.0)]
    Abandoned {
        /// The cluster.
        cluster: ClusterId,
    },
    /// An empty cluster would be founded in place of one that begins with the staged file.
    #[error(
        "snapshot {sha256} is staged on this disk: bootstrap the cluster from it (Restore), or drop it first (Stage with total_bytes 0)"
    )]
    HasStaged {
        /// The staged file's digest.
        sha256: Sha256,
    },
    /// The staged file is not the one that the cluster is to begin with.
    #[error(
        "the cluster is to be restored from snapshot {wanted}, and this disk has {}: stage that file first",
        found.map_or_else(|| "none".to_owned(), |found| found.to_string())
    )]
    OtherFile {
        /// The digest in the request.
        wanted: Sha256,
        /// The staged file's digest.
        found: Option<Sha256>,
    },
    /// The roster or the seeds are not usable.
    #[error("the bootstrap request is invalid: {reason}")]
    Invalid {
        /// What is wrong.
        reason: &'static str,
    },
}

/// Where the log is, and which cluster and member own it.
#[derive(Clone, Copy, Debug)]
pub struct Ground<'a> {
    /// The disk.
    pub fs: &'a Arc<dyn FileSystem>,
    /// The data directory.
    pub dir: &'a Path,
    /// The log's cluster.
    pub cluster: ClusterId,
    /// The disk's member.
    pub member: MemberId,
    /// The size of the log's segments.
    pub segment_size_bytes: u64,
}

/// Writes a snapshot at index 1 with only the founder in the configuration and the keys of `state`, and a log that continues from it.
///
/// # Errors
/// When the disk fails.
pub fn found(
    ground: Ground<'_>,
    founder: &Route,
    roster: &[RosterEntry],
    seeds: &[Route],
    state: &SavedState,
) -> Result<(), Failure> {
    let header = state.founding_header(ground.cluster, founder, roster);
    let snapshots = SnapshotStore::new(Arc::clone(ground.fs), ground.dir, ground.cluster);
    Snapshots::new(snapshots).write(&header, || KeySpace::snapshot_chunks(&state.view))?;
    begin_at(ground, header, seeds)
}

/// Writes a log that continues from the founder's snapshot.
pub(crate) fn begin_at(ground: Ground<'_>, header: SnapshotHeader, seeds: &[Route]) -> Result<(), Failure> {
    let mark = SnapshotMark { kind: SnapshotKind::Installed, index: header.index, term: header.term };
    let hard_state = HardState { term: header.term, vote: MemberId(0), commit: header.index };
    begin(
        ground,
        Batch {
            mark: Some(mark),
            conf_state: Some((header.index, header.conf_state)),
            seeds: Some(seeds_of(seeds)),
            hard_state: Some(hard_state),
            ..Batch::default()
        },
    )
}

/// Writes a log that holds only the members to reach: the leader's snapshot or entries follow.
///
/// # Errors
/// When the disk fails.
pub fn join(ground: Ground<'_>, members: &[Route]) -> Result<(), Failure> {
    begin(ground, Batch { seeds: Some(seeds_of(members)), ..Batch::default() })
}

fn begin(ground: Ground<'_>, first: Batch) -> Result<(), Failure> {
    let options = WalOptions {
        segment_size_bytes: ground.segment_size_bytes,
        ..WalOptions::new(ground.cluster, ground.member)
    };
    let mut log = Wal::open(Arc::clone(ground.fs), ground.dir, options)?;
    log.writer.append(&[Batch { number: BatchNumber(1), ..first }])?;
    Ok(())
}

fn seeds_of(routes: &[Route]) -> Vec<Seed> {
    let seed =
        |route: &Route| Seed { id: route.id, name: route.name.clone(), address: route.address.clone() };
    routes.iter().map(seed).collect()
}

/// Checks whether this disk may found the cluster.
///
/// # Errors
/// The reason for the refusal.
pub fn check(founding: &Founding, own: &Route, abandoned: &[ClusterId]) -> Result<(), FoundingRefusal> {
    if founding.member != own.id {
        return Err(FoundingRefusal::WrongMember { disk: own.id, given: founding.member });
    }
    if abandoned.contains(&founding.cluster) {
        return Err(FoundingRefusal::Abandoned { cluster: founding.cluster });
    }
    if founding.cluster == ClusterId(0) {
        return Err(FoundingRefusal::Invalid { reason: "the cluster id is 0" });
    }
    let mut names: Vec<&str> = founding.roster.iter().map(|entry| entry.name.as_str()).collect();
    names.sort_unstable();
    if names.windows(2).any(|pair| pair.first() == pair.last()) {
        return Err(FoundingRefusal::Invalid { reason: "the desired membership lists a name twice" });
    }
    if !founding.roster.iter().any(|entry| entry.name == own.name && !entry.role.is_learner()) {
        let reason = "the roster does not have the founder as a voter";
        return Err(FoundingRefusal::Invalid { reason });
    }
    Ok(())
}

/// Checks that a cluster begins with the disk's staged file if and only if that very file is asked for.
///
/// # Errors
/// The reason for the refusal.
pub fn check_staged(wanted: Option<Sha256>, staged: Option<Sha256>) -> Result<(), FoundingRefusal> {
    match (wanted, staged) {
        (None, Some(sha256)) => Err(FoundingRefusal::HasStaged { sha256 }),
        (Some(wanted), found) if found != Some(wanted) => Err(FoundingRefusal::OtherFile { wanted, found }),
        (None, None) | (Some(_), _) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_founds_with_its_staged_file_or_not_at_all() {
        let [one, other] = [1, 2].map(|number| Some(Sha256([number; 32])));
        for (wanted, staged, founds) in [
            (None, None, true),
            (one, one, true),
            (None, one, false),
            (one, None, false),
            (one, other, false),
        ] {
            assert_eq!(check_staged(wanted, staged).is_ok(), founds, "{wanted:?} {staged:?}");
        }
        let refusal = check_staged(one, other).unwrap_err().to_string();
        assert!(refusal.contains(&"01".repeat(32)) && refusal.contains(&"02".repeat(32)), "{refusal}");
    }

    fn own() -> Route {
        Route { id: MemberId(5), name: "orders-0".to_string(), ..Route::default() }
    }

    fn founding(roster: Vec<RosterEntry>) -> Founding {
        Founding { cluster: ClusterId(9), member: MemberId(5), roster, seeds: Vec::new() }
    }

    #[test]
    fn only_its_own_disk_with_itself_as_a_voter_is_founded() {
        let good = founding(vec![RosterEntry::voter("orders-0"), RosterEntry::voter("orders-1")]);
        assert!(check(&good, &own(), &[]).is_ok());
        let refused = [
            (Founding { member: MemberId(6), ..good.clone() }, "this disk is member"),
            (Founding { cluster: ClusterId(0), ..good.clone() }, "cluster id is 0"),
            (founding(vec![RosterEntry::voter("orders-1")]), "founder as a voter"),
            (founding(vec![RosterEntry::learner("orders-0")]), "founder as a voter"),
            (founding(vec![RosterEntry::voter("orders-0"), RosterEntry::voter("orders-0")]), "name twice"),
        ];
        for (founding, text) in refused {
            let refusal = check(&founding, &own(), &[]).unwrap_err().to_string();
            assert!(refusal.contains(text), "{refusal}");
        }
        let refusal = check(&good, &own(), &[ClusterId(9)]).unwrap_err();
        assert!(matches!(refusal, FoundingRefusal::Abandoned { .. }));
    }
}
