//! The steps that `--files` adds to a run: the directory is written before the program starts, and stored after it has exited.

use std::time::Duration;

use outrigger_replicator::{Session, Stage};
use rustix::process::Signal;

use super::run::End;
use super::state::Leadership;
use super::supervisor::Supervisor;
use super::{Clients, TICK, log, now};

/// How long a run waits for an init container that is restarting, before it leaves the program to another pod.
const CONTAINER_RESTART: Duration = Duration::from_secs(5);

impl Supervisor<'_> {
    /// Waits for the stored files, and runs the init containers on them. Returns what to do instead if the program must not start.
    pub(super) async fn prepare_files(&mut self, session: &mut Session, held: &Leadership) -> Option<End> {
        if let Err(end) = self.while_leading(held, session.prepared()).await {
            return Some(end);
        }
        match session.stage() {
            Stage::Serving => {}
            Stage::Superseded => return Some(End::Requeue),
            Stage::Preparing | Stage::Failed => return Some(End::Exit(1)),
        }
        for container in &self.args.init_containers {
            if let Err(end) = self.run_init_container(container, held).await {
                return Some(end);
            }
        }
        None
    }

    async fn run_init_container(&mut self, container: &str, held: &Leadership) -> Result<(), End> {
        log(&format!("running the init container {container}"));
        let guests = self.guests.clone();
        let start = async {
            loop {
                guests.expect(container).await;
                if let Some(turn) = guests.start(container).await {
                    return turn;
                }
            }
        };
        let failed = |how: &str, code: u8| {
            log(&format!(
                "the init container {container} {how}, so the program is not started, and no init container's changes are stored"
            ));
            End::Exit(code)
        };
        let started = self.while_leading(held, tokio::time::timeout(CONTAINER_RESTART, start)).await?;
        let mut turn = started.map_err(|_| failed("is down", 1))?;
        match self.while_leading(held, turn.exit_code()).await {
            Ok(Some(0)) => Ok(()),
            Ok(Some(code)) => Err(failed(&format!("has exited with code {code}"), code)),
            Ok(None) => Err(failed("was killed", 1)),
            Err(end) => {
                turn.dismiss().await;
                Err(end)
            }
        }
    }

    /// Waits for a step before the program's start, unless the run must end first.
    async fn while_leading<T>(&mut self, held: &Leadership, step: impl Future<Output = T>) -> Result<T, End> {
        let (mut step, mut done) = (std::pin::pin!(step), None);
        loop {
            {
                let state = self.state.borrow();
                if state.is_stopping {
                    return Err(End::Withdraw);
                }
                if state.requeued == Some(held.token) || now() >= state.deadlines(held.token).terminate {
                    return Err(End::Requeue);
                }
            }
            if let Some(done) = done {
                return Ok(done);
            }
            tokio::select! {
                result = &mut step => done = Some(result),
                received = self.wait(TICK) => {
                    if received.is_some_and(|it| matches!(it.signal, Signal::TERM | Signal::INT | Signal::QUIT)) {
                        return Err(End::Exit(0));
                    }
                }
            }
        }
    }

    /// Stores the last changes, for as long as this process leads and makes progress. Then it sends the last responses.
    ///
    /// Returns whether they are stored.
    pub(super) async fn store_last_changes(
        &self,
        session: &Session,
        clients: Clients,
        held: &Leadership,
    ) -> bool {
        if session.is_on_trial() {
            log(
                "this version has ended before it has sent anything, so the stored files stay as they were before it started",
            );
            return false;
        }
        loop {
            let deadline = self.state.borrow().deadlines(held.token).kill;
            session.lead_until(deadline);
            if !session.can_drain() || now() >= deadline {
                break;
            }
            if tokio::time::timeout(TICK, session.drain()).await.is_ok() {
                clients.finish().await;
                return true;
            }
        }
        // That was logged already.
        if session.stage() != Stage::Superseded {
            log(
                "the last changes of the files may not be stored; nothing that depends on them has been acknowledged",
            );
        }
        false
    }
}
