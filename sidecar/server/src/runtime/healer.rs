//! The thread that repairs the values of damaged files. It may wait for peers, so nothing else runs on it.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use outrigger_shell::repair::{Fetcher, Healer, Network as _};

use super::apply_task::ApplyWiring;
use super::transport::repair::PeerNetwork;

const INTERVAL: Duration = Duration::from_millis(500);

/// The owner's handle to the thread.
#[derive(Debug)]
pub struct HealerThread {
    running: mpsc::Sender<()>,
    thread: JoinHandle<()>,
    /// The value files refer to this weakly.
    _fetcher: Arc<Fetcher<PeerNetwork>>,
}

impl HealerThread {
    /// Starts the thread, and lets readers fetch values too.
    ///
    /// # Errors
    /// When the system cannot start a thread.
    pub fn start(wiring: ApplyWiring, network: PeerNetwork) -> std::io::Result<Self> {
        let fetcher = Arc::new(Fetcher(network.clone()));
        wiring.snapshots.store().repair_values_from(Arc::<Fetcher<_>>::downgrade(&fetcher));
        let (running, stopped) = mpsc::channel();
        let run = move || {
            let (mut healer, started) = (Healer::default(), Instant::now());
            let (values, board) = (wiring.snapshots.store().values(), wiring.published.repairs());
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let lost_keys = wiring.published.summary().map_or(0, |summary| summary.lost_keys);
                let restores = values.restores();
                if healer.is_due(started.elapsed(), values, lost_keys, board)
                    && let Some(view) = network.view()
                {
                    let go_on = || {
                        stopped.try_recv() == Err(TryRecvError::Empty)
                            && !values.are_reads_hung()
                            && !values.is_being_replaced()
                            && values.restores() == restores
                    };
                    let healed = Healer::pass(&view, values, &network, board, go_on);
                    network.propose(healed.declarations);
                    if healed.is_snapshot_due {
                        wiring.space.snapshot_is_due();
                    }
                }
            }
        };
        Ok(Self {
            running,
            thread: std::thread::Builder::new().name("healer".to_owned()).spawn(run)?,
            _fetcher: fetcher,
        })
    }

    /// Joins the thread. The caller may then move the files away.
    pub fn stop(self) {
        drop(self.running);
        drop(self.thread.join());
    }
}
