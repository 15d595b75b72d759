//! The alarms that a member knows of.
//!
//! A shortage of space is an alarm for as long as it lasts, and no client clears it: a member tells its own and, as a leader, its
//! peers' full disks. What a client raised is replicated with the keys, and lasts until a client clears it.

use outrigger_core::mvcc::{AlarmKind, View};
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;

use crate::handle::inbox::NodeHandle;

/// Why an alarm stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The member's disk cannot hold the reserve of log and snapshot.
    Disk,
    /// The disk is full, and the log's reserve is used up.
    Log,
    /// The key space has reached its quota.
    Quota,
    /// The key space fills the member's memory limit.
    Memory,
    /// A client raised it.
    Raised(AlarmKind),
}

impl Cause {
    /// The name in machine-readable output.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Log => "log",
            Self::Quota => "quota",
            Self::Memory => "memory",
            Self::Raised(_) => "raised",
        }
    }

    pub(crate) const fn kind(self) -> AlarmKind {
        match self {
            Self::Disk | Self::Log | Self::Quota | Self::Memory => AlarmKind::NoSpace,
            Self::Raised(kind) => kind,
        }
    }

    /// The name of the alarm's kind in etcd's protocol.
    pub(crate) const fn kind_word(self) -> &'static str {
        match self.kind() {
            AlarmKind::NoSpace => "NOSPACE",
            AlarmKind::Corrupt => "CORRUPT",
        }
    }

    /// For people: the problem and its remedy.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Disk => {
                "the disk is full: free space or grow the volume; once writes need it for a majority, only reads, deletes and \
                 compactions go on"
            }
            Self::Log => {
                "the disk and the log's reserve are full: free space or grow the volume; reads go on"
            }
            Self::Quota => {
                "the key space has reached --quota-bytes: delete keys and compact, or raise it; reads go on"
            }
            Self::Memory => outrigger_settings::memory::LOW_MEMORY,
            Self::Raised(AlarmKind::NoSpace) => {
                "raised by a client: clear it with `outrigger alarm disarm`; reads, deletes and compactions go on"
            }
            Self::Raised(AlarmKind::Corrupt) => {
                "raised by a client: compare the members with `etcdctl endpoint hashkv --cluster`, then clear it with \
                 `outrigger alarm disarm`; reads go on"
            }
        }
    }
}

/// One alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Alarm {
    /// The member that it is about.
    pub(crate) member: MemberId,
    /// Why it stands.
    pub(crate) cause: Cause,
}

impl Alarm {
    /// The alarm as etcd writes it into the errors of a status, followed by the remedy.
    pub(crate) fn text(&self) -> String {
        let Self { member, cause } = self;
        format!("memberID:{} alarm:{} ({})", member.0, cause.kind_word(), cause.advice())
    }
}

/// What the member and, if it leads, its peers are short of.
pub(crate) fn shortages(status: &NodeStatus) -> Vec<Alarm> {
    let own = status.shortage;
    let disk = match (own.disk, own.log) {
        (_, true) => Some(Cause::Log),
        (true, false) => Some(Cause::Disk),
        (false, false) => None,
    };
    let causes = disk.into_iter().chain(own.quota.then_some(Cause::Quota));
    let peers = status.members.iter().filter(|known| known.route.id != status.member);
    let full = peers.filter(|known| known.progress.is_some_and(|progress| progress.disk_full));
    let of_peers = full.map(|known| Alarm { member: known.route.id, cause: Cause::Disk });
    let low = status.memory_pressure.filter(|(_, pressure)| pressure.is_full());
    let of_memory = low.map(|(member, _)| Alarm { member, cause: Cause::Memory });
    causes.map(|cause| Alarm { member: status.member, cause }).chain(of_peers).chain(of_memory).collect()
}

/// What clients raised.
pub(crate) fn raised(view: &View) -> impl Iterator<Item = Alarm> {
    view.alarms().iter().map(|(kind, member)| Alarm { member, cause: Cause::Raised(kind) })
}

/// All alarms that the member knows of now.
pub(crate) async fn known(node: &NodeHandle) -> Vec<Alarm> {
    let mut known = shortages(&node.status());
    // Usually there is none, and then no view is taken: the next write would copy what it changes.
    if node.summary().is_some_and(|published| published.alarms > 0)
        && let Some(published) = node.view().await
    {
        known.extend(raised(&published.kv));
    }
    known
}

/// Why the member refuses writes that grow the state, and the remedy; `None` if it accepts them.
pub(crate) async fn writes_refused(node: &NodeHandle) -> Option<&'static str> {
    refusing(&node.status(), &known(node).await)
}

/// An alarm that a client raised, a lack of memory, an own one other than a full disk, or full disks without which no majority is left.
fn refusing(status: &NodeStatus, known: &[Alarm]) -> Option<&'static str> {
    let refuses = |alarm: &&Alarm| match alarm.cause {
        Cause::Raised(_) | Cause::Memory => true,
        Cause::Log | Cause::Quota => alarm.member == status.member,
        Cause::Disk => false,
    };
    if let Some(alarm) = known.iter().find(refuses) {
        return Some(alarm.cause.advice());
    }
    let is_alone = status.conf_state.voters.len() == 1;
    status.needs_full_disk.then_some(if is_alone { Cause::Disk.advice() } else { MAJORITY_FULL })
}

/// For people: what it means that the disks of too many members are full.
const MAJORITY_FULL: &str = "the disks of so many members are full that no majority can write: free space or grow the volumes; reads, deletes and \
     compactions go on";

#[cfg(test)]
mod tests {
    use outrigger_core::status::Shortage;

    use super::*;
    use crate::api::testing;

    #[test]
    fn a_leader_knows_its_own_shortages_and_its_peers_disks() {
        let mut status = testing::leader_status();
        assert_eq!(shortages(&status), []);
        status.shortage = Shortage { disk: true, quota: true, ..Shortage::default() };
        status.members[2].progress.as_mut().unwrap().disk_full = true;
        let alarm = |id, cause| Alarm { member: MemberId(id), cause };
        assert_eq!(
            shortages(&status),
            [alarm(1, Cause::Disk), alarm(1, Cause::Quota), alarm(3, Cause::Disk)]
        );
        status.shortage = Shortage { disk: true, log: true, ..Shortage::default() };
        assert_eq!(shortages(&status)[0], alarm(1, Cause::Log));
        assert!(shortages(&status)[0].text().starts_with("memberID:1 alarm:NOSPACE"));
    }

    #[test]
    fn writes_are_refused_for_an_own_or_raised_alarm_and_when_they_need_a_full_disk() {
        let mut status = testing::leader_status();
        let alarm = |id, cause| Alarm { member: MemberId(id), cause };
        let raised = Cause::Raised(AlarmKind::Corrupt);
        for (known, expected) in [
            (vec![], None),
            (vec![alarm(1, Cause::Disk), alarm(3, Cause::Disk)], None),
            (vec![alarm(1, Cause::Log)], Some(Cause::Log.advice())),
            (vec![alarm(3, Cause::Disk), alarm(1, Cause::Quota)], Some(Cause::Quota.advice())),
            // Whomever it names.
            (vec![alarm(9, raised)], Some(raised.advice())),
        ] {
            assert_eq!(refusing(&status, &known), expected, "{known:?}");
        }
        status.needs_full_disk = true;
        assert_eq!(refusing(&status, &[]), Some(MAJORITY_FULL));
        status.conf_state.voters.truncate(1);
        assert_eq!(refusing(&status, &[]), Some(Cause::Disk.advice()));
    }
}
