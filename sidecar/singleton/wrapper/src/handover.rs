//! What the gate does between runs, so that clients see a handover as a pause.
//!
//! It opens when this process first leads. While the program is not ready, new connections wait; while another candidate's is, they are
//! joined to its gate. The process exits only once clients have stopped coming.

use std::sync::Arc;
use std::time::Duration;

use outrigger_gate::Gate;
use outrigger_replicator::FilesError;
use rustix::process::Signal;

use super::run::DRAIN;
use super::state::Successor;
use super::supervisor::Supervisor;
use super::{DRAIN_TICK, log, now};

/// Clients have moved once the successor has served for this long, and none has come here. A leader Service follows within 2 s.
const QUIET: Duration = Duration::from_secs(3);

impl Supervisor<'_> {
    /// This process leads, so clients wait for its program.
    pub(super) fn open_gate(&mut self) -> Result<(), FilesError> {
        if self.gate.is_none() && !self.args.routes().is_empty() {
            let listeners =
                self.args.routes().iter().map(|route| route.listen()).collect::<Result<_, _>>()?;
            self.gate = Some(Arc::new(Gate::open(listeners, log)?));
        }
        self.gate.iter().for_each(|gate| gate.hold());
        Ok(())
    }

    /// Directs the clients while this process runs no program.
    pub(super) fn follow_successor(&self) {
        let Some(gate) = &self.gate else { return };
        match &self.state.borrow().successor {
            Successor::Serving(entrances) => gate.join(entrances),
            Successor::Awaited | Successor::Nobody => gate.hold(),
        }
    }

    /// A standby without phases must not listen. Its predecessor could not tell whether it knows that it leads, and clients look for the
    /// host that accepts them.
    pub(super) async fn before_requeue(&mut self) {
        if self.state.borrow().container.is_none()
            && let Some(gate) = self.gate.take()
        {
            gate.close().await;
        }
    }

    /// Serves the clients that still come here after this process has resigned.
    pub(super) async fn see_clients_off(&mut self) {
        let closes_at = self.state.borrow().shutdown_at.unwrap_or_else(now) + self.state.borrow().grace();
        loop {
            self.follow_successor();
            let Some(gate) = &self.gate else { return };
            let successor = self.state.borrow().successor.clone();
            // If the successor names no gate, a refusal at least tells a client that its request has not run.
            let is_useless = matches!(&successor, Successor::Serving(gates) if gates.is_empty() || gate.quiet_for() >= QUIET);
            if is_useless || now() >= closes_at {
                gate.close().await;
                if !gate.is_busy() {
                    return;
                }
            }
            if successor == Successor::Nobody {
                return;
            }
            if now() >= closes_at + DRAIN {
                return log("the grace period is over: resetting the gate's remaining connections");
            }
            // In a pod, the kubelet's signal may come only now. Elsewhere, a second one means that somebody does not want to wait.
            if self.args.socket.is_some() {
                tokio::time::sleep(DRAIN_TICK).await;
            } else if let Some(Signal::TERM | Signal::INT | Signal::QUIT) =
                self.wait(DRAIN_TICK).await.map(|received| received.signal)
            {
                return;
            }
        }
    }
}
