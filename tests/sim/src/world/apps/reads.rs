//! Linearizable reads of an application's memory: each sees every command that was accepted before it began.

use outrigger_core::app_log::AppLog;
use outrigger_shell::app::feed::ReadBarrier;

use super::{App, CALLER};
use crate::world::World;
use crate::world::process::NodeInput;

/// A read that is under way; an application has one at a time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    call: u64,
    /// The highest number that any proposer had been told when the read began.
    accepted: u64,
    /// `None` until the member's ReadIndex is applied.
    barrier: Option<ReadBarrier>,
}

impl World {
    /// Begins a read at a pod, and gives up the one before it.
    pub(super) fn begin_app_read(&mut self, pod: u8) {
        let Some(app) = self.apps.all.get_mut(&pod) else { return };
        self.apps.last += 1;
        let call = self.apps.last;
        app.read = Some(Read { call, accepted: self.apps.highest_accepted, barrier: None });
        self.with_process(pod, |world, process| {
            world.node_inputs(process, [NodeInput::Read { caller: (CALLER, call) }])
        });
    }

    /// Notes that the member's ReadIndex is applied; from here on the read waits for the application.
    pub(in crate::world) fn app_read_indexed(&mut self, pod: u8, call: u64, log: &AppLog) {
        let read = self.apps.all.get_mut(&pod).and_then(|app| app.read.as_mut());
        if let Some(read) = read.filter(|read| read.call == call) {
            read.barrier = Some(ReadBarrier::after(log));
        }
    }

    /// Ends the application's read if the shipped code lets it pass.
    pub(super) fn end_app_read(&mut self, app: &mut App) {
        let Some((_, feed)) = &app.feed else { return };
        let passes = |read: &mut Read| read.barrier.is_some_and(|barrier| barrier.is_passed(feed.position()));
        let Some(Read { accepted, .. }) = app.read.take_if(passes) else { return };
        self.coverage.note("application was read");
        if app.answered < accepted {
            let what =
                format!("it has answered {} commands, and {accepted} were accepted before", app.answered);
            self.broken("a read of an application is linearizable", what);
        }
    }
}
