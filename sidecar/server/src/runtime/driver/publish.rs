//! When the status is published.

use std::sync::Arc;

use outrigger_core::status::Stall;

use super::Driver;

impl Driver {
    /// Publishes the status with every tick, and in between only if something changed that callers act on.
    pub(super) fn publish(&mut self, ticked: bool) {
        let node = self.node.node();
        let glance = node.glance();
        let is_news = self.last_glance != Some(glance);
        if !is_news && !ticked {
            return;
        }
        if self.last_glance.is_none_or(|last| last.routes != glance.routes) {
            self.transport.set_routes(&node.routes().1);
        }
        self.last_glance = Some(glance);
        let mut status = node.status();
        status.stall.reads = self.applier.are_reads_hung();
        status.stall.is_unhealthy |= status.stall.reads;
        let stall_before = self.status.borrow().stall;
        log_stalls(stall_before, status.stall);
        self.status.send_if_modified(|last| {
            let is_changed = **last != status;
            if is_changed {
                *last = Arc::new(status);
            }
            is_changed
        });
    }
}

fn log_stalls(before: Stall, now: Stall) {
    for (component, was_stalled, is_stalled) in [
        ("WAL", before.wal, now.wal),
        ("applier", before.applier, now.applier),
        ("reading of value files", before.reads, now.reads),
    ] {
        match (was_stalled, is_stalled) {
            (false, true) => tracing::warn!("the {component} is stalled"),
            (true, false) => tracing::info!("the {component} has recovered"),
            (false, false) | (true, true) => {}
        }
    }
}
