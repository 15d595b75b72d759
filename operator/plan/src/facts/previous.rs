//! The data of a retired cluster, as its pods report it during a recovery.

use std::collections::BTreeMap;

use super::{Configuration, MemberPhase, Pod, Report};
use crate::ids::{ClusterId, Index, MemberId, PodId, Term};

/// What a volume holds of the cluster that was retired last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Previous {
    /// That cluster.
    pub cluster: ClusterId,
    /// Its member, or why there is no usable data.
    pub data: Result<Survivor, String>,
}

/// A stopped member whose data can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// Its ID.
    pub member: MemberId,
    /// Its last entry. Raft compares logs in this order.
    pub last: (Term, Index),
    /// The last entry that it knows to be committed.
    pub commit: Index,
    /// The revision at `commit`.
    pub revision: i64,
    /// The configuration at `commit`.
    pub configuration: Configuration,
    /// It has halted permanently, so it would not vote.
    pub has_halted: bool,
}

/// The pod that a backup is staged on: the first voter with an empty data directory.
#[must_use]
pub fn backup_founder(pods: &BTreeMap<PodId, Pod>) -> Option<(PodId, &Report)> {
    let mut reports = pods
        .iter()
        .filter(|(pod, _)| pod.votes())
        .filter_map(|(ordinal, pod)| Some((*ordinal, pod.report()?)));
    reports.find(|(_, report)| report.phase == MemberPhase::Empty && report.previous.is_some())
}
