//! The steps that `--files` adds to a run: the directory is written before the program starts, and stored after it has exited.

use outrigger_replicator::{Session, Stage};
use rustix::process::Signal;

use super::handover::Clients;
use super::run::End;
use super::state::Leadership;
use super::supervisor::Supervisor;
use super::{TICK, log, now};

impl Supervisor<'_> {
    /// Waits until the directory is ready. Returns what to do instead if the program must not start.
    pub(super) async fn await_files(&mut self, session: &mut Session, held: &Leadership) -> Option<End> {
        loop {
            {
                let state = self.state.borrow();
                if state.is_stopping {
                    return Some(End::Withdraw);
                }
                if state.requeued == Some(held.token) || now() >= state.deadlines(held.token).terminate {
                    return Some(End::Requeue);
                }
            }
            match session.stage() {
                Stage::Preparing => {}
                Stage::Serving => return None,
                Stage::Superseded => return Some(End::Requeue),
                Stage::Failed => return Some(End::Exit(1)),
            }
            tokio::select! {
                () = session.changed() => {}
                received = self.wait(TICK) => {
                    if received.is_some_and(|it| matches!(it.signal, Signal::TERM | Signal::INT | Signal::QUIT)) {
                        return Some(End::Exit(0));
                    }
                }
            }
        }
    }

    /// Stores the last changes, for as long as this process leads and makes progress. Then it sends the last responses.
    pub(super) async fn store_last_changes(&self, session: &Session, clients: Clients, held: &Leadership) {
        while session.can_drain() && now() < self.state.borrow().deadlines(held.token).kill {
            if tokio::time::timeout(TICK, session.drain()).await.is_ok() {
                return clients.finish().await;
            }
        }
        // That was logged already.
        if session.stage() == Stage::Superseded {
            return;
        }
        log(
            "the last changes of the files may not be stored; nothing that depends on them has been acknowledged",
        );
    }
}
