//! What must hold for damaged values. A failed read starts a repair, so a check reads a value only where a failure breaks a rule.

use outrigger_core::mvcc::{Command, DeclareLoss, KeySpace, StoredValue, View};
use outrigger_core::values::{NoCopy, Unreadable};
use outrigger_shell::snapshots::{SnapshotError, Snapshots};
use outrigger_storage::snapshot_store::SnapshotStore;

use super::{LOST_KEY, Step};
use crate::disk::SimDisk;
use crate::history::ValueId;
use crate::world::process::{Life, Running};
use crate::world::{SECOND, Time, World, pods};

const NOT_LOST: &str = "a value with an intact copy is not lost";
const KEEPS_OUTCOME: &str = "an applied transaction keeps its outcome";
const INTACT: &str = "every copy ends up intact";
/// The healer waits up to a minute between two passes.
const REPAIRED_WITHIN: Time = 150 * SECOND;

/// The state in the member's marked snapshot. It is read through a store of its own, so the member notices nothing.
pub(super) fn marked_view(running: &Running, disk: &SimDisk) -> Result<View, SnapshotError> {
    let Some(marked) = running.reader.marked() else { return Ok(View::default()) };
    let snapshots = Snapshots::new(SnapshotStore::new(disk.shared(), &pods::data_dir(), running.cluster));
    Ok(snapshots.restore::<KeySpace>(&snapshots.header(marked.id)?)?.view())
}

fn find_damaged<'a>(mut values: impl Iterator<Item = StoredValue<'a>>) -> Option<String> {
    let value = values.find(|value| value.read_local().is_err())?;
    Some(format!("{:?} in file {}", value.id(), value.file))
}

/// Looks at the member's state, and at what a power cut would leave of it.
fn find_any_damage(running: &Running) -> Option<String> {
    let marked = match marked_view(running, &running.values.disk.crash(|| false)) {
        Ok(marked) => marked,
        Err(error) => return Some(error.to_string()),
    };
    let kept: Vec<_> = running.view.stored_values().map(StoredValue::id).collect();
    let durable = find_damaged(marked.stored_values().filter(|value| kept.contains(&value.id())));
    find_damaged(running.view.stored_values()).or(durable.map(|value| format!("{value} of its snapshot")))
}

impl World {
    /// Reads the member's values, except for those in the files that a fault has damaged.
    pub(in crate::world) fn check_stored_values(&mut self, running: &Running) {
        let values = running.view.stored_values().filter(|value| !self.is_damaged(running, value.file));
        if let Some(value) = running.values.inspect(|| find_damaged(values)) {
            self.broken("a stored value can be read", format!("{}: {value}", running.own.name));
        }
    }

    /// Judges a client's read that failed.
    pub(in crate::world) fn see_failed_read(&mut self, running: &Running, error: &Unreadable) {
        self.coverage.note("read failed for want of a copy");
        let (what, counts) = (format!("{}: {error}", running.own.name), running.values.disk.counts());
        // A single member cannot tell one failed call from a loss. After a timeout, a garbled copy is not requested again.
        if error.cause != NoCopy::NotNow && (self.damage.guardians > 0 || counts.failed_value_calls == 0) {
            self.broken(NOT_LOST, what);
        } else if counts.timed_out == 0 && running.repairs.network().reaches_copy(&error.id) {
            self.broken("a read succeeds while a copy is reachable", what);
        }
    }

    /// Judges a committed declaration.
    pub(in crate::world) fn see_declaration(&mut self, loss: &DeclareLoss) {
        self.tell(None, || format!("committed: {loss:?}"), 17);
        self.coverage.add("value declared lost", loss.lost.len() as u64);
        self.coverage.add("lost value found", loss.found.len() as u64);
        if loss.lost.iter().any(|version| version.key != LOST_KEY) {
            self.broken(NOT_LOST, format!("{loss:?}"));
        }
    }

    /// Judges the first decision for a command. `was_applied`: a member has applied it without the decision.
    pub(in crate::world) fn see_decision(
        &mut self,
        loss: &DeclareLoss,
        command: &Command,
        was_applied: bool,
    ) {
        let name = if loss.by_checksum {
            "transaction applied by checksum"
        } else {
            "transaction failed for a lost value"
        };
        self.coverage.note(name);
        if was_applied && !(loss.by_checksum && command.is_decided_by_checksums()) {
            self.broken(KEEPS_OUTCOME, format!("{name}: {loss:?}"));
        }
    }

    /// Overwrites the key that may be lost, and compacts its earlier versions. After that, no check makes an exception for it.
    pub(in crate::world) fn cure_lost_key(&mut self) {
        if !self.damage.may_lose {
            return;
        }
        let cluster = self.known.formed.unwrap_or_default();
        let before = self.replays.view(cluster).revision().0;
        self.wait_for("a write cures a lost key", |world| {
            let view = world.replays.view(cluster);
            let versions = view.versions().flatten().filter(|it| it.key == LOST_KEY.as_bytes());
            let is_new: Vec<_> = versions
                .map(|it| {
                    it.revision > before
                        && it.content.is_some_and(|it| ValueId::from_bytes(&it.value) == Some(ValueId(1)))
                })
                .collect();
            let step = if is_new.contains(&true) { Step::Compact } else { Step::Write(LOST_KEY, ValueId(1)) };
            (is_new != [true] || view.lost_count() > 0).then(|| {
                world.scenario_step(step);
                format!("{step:?} had no effect")
            })
        });
    }

    /// Starts a scrub on every member. Once they all report that nothing is left to repair, that must be true.
    pub(in crate::world) fn check_repairs(&mut self) {
        if self.damage.files.is_empty() {
            return;
        }
        let request = self.now;
        self.wait_for(INTACT, |world| {
            let pending = world.operator.pods().into_iter().filter_map(|pod| {
                let life = world.pod_mut(pod).and_then(|pod| pod.process.as_mut()).map(|it| &mut it.life);
                let Some(Life::Member(running)) = life else {
                    return Some(format!("orders-{pod} is no member"));
                };
                running.repairs.scrubber.request(request);
                let report = running.repairs.scrubber.report();
                (report.served_request < request || report.repairs.damaged_files > 0)
                    .then(|| format!("orders-{pod} reports {report:?}"))
            });
            pending.min()
        });
        for pod in self.operator.pods() {
            if let Some(value) = self.member_at(pod).and_then(find_any_damage) {
                self.broken(INTACT, format!("orders-{pod} reports no damage, and cannot read {value}"));
            }
        }
    }

    /// Damages the idle cluster, in which no client's read finds damage and no write causes a snapshot.
    pub(in crate::world) fn check_idle_repairs(&mut self) {
        if !self.damage.files.is_empty() && self.scatter_damage() {
            self.coverage.note("idle cluster damaged");
            self.check_repairs();
        }
    }

    fn wait_for(&mut self, rule: &str, mut missing: impl FnMut(&mut Self) -> Option<String>) {
        let end = self.now + REPAIRED_WITHIN;
        while self.violation.is_none()
            && let Some(what) = missing(self)
        {
            if self.now >= end {
                self.broken(
                    rule,
                    format!("after {} s, {what}; {}", REPAIRED_WITHIN / SECOND, self.all_shown()),
                );
            }
            self.run_until(self.now + SECOND);
        }
    }
}
