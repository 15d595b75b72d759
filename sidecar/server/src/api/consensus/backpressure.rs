//! Lets proposals wait for the replica's backlog, as `outrigger_shell::app::backlog` decides.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use outrigger_shell::app::backlog::{Backlog, Demand, Entry, OVERLOAD_AFTER, Progress};
use tokio::sync::oneshot;
use tonic::{Code, Status};

type State = Backlog<oneshot::Sender<usize>>;

#[derive(Debug)]
pub(super) struct Backpressure {
    started: Instant,
    state: Mutex<State>,
}

impl Default for Backpressure {
    fn default() -> Self {
        Self { started: Instant::now(), state: Mutex::default() }
    }
}

impl Backpressure {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, change: impl FnOnce(&mut State, Duration) -> T) -> T {
        let (mut state, now) = (self.state(), self.started.elapsed());
        let result = change(&mut state, now);
        release(&mut state, now);
        result
    }

    /// `timeout` is `None` if the caller did not tell it.
    pub(super) fn ticket(self: &Arc<Self>, commands: usize, timeout: Option<Duration>) -> Ticket {
        let (mut state, now) = (self.state(), self.started.elapsed());
        let demand = Demand { commands, deadline: timeout.map(|timeout| now.saturating_add(timeout)) };
        let (commands, queued) = match state.enter(now, demand) {
            Entry::Now(count) => (count, None),
            Entry::Later => {
                let (waker, woken) = oneshot::channel();
                (0, Some((state.wait(demand, waker), woken)))
            }
            Entry::Never => (0, None),
        };
        drop(state);
        Ticket { owner: Arc::clone(self), timeout, queued, commands, is_unanswered: false }
    }

    /// Returns the most commands for the replica's next message.
    pub(super) fn progressed(&self, progress: Progress, answers: usize) -> usize {
        self.change(|state, now| {
            state.progressed(now, progress, answers);
            state.message_commands(now)
        })
    }

    pub(super) fn committed(&self, took: Duration) {
        self.change(|state, _| state.committed(took));
    }

    pub(super) fn disconnected(&self) {
        self.change(|state, _| state.disconnected());
    }
}

fn release(state: &mut State, now: Duration) {
    // A ticket withdraws before it drops its receiver, so the send cannot fail.
    state.release(now, |waker, count| waker.send(count).unwrap_or_default());
}

/// A proposal's place in the queue, and then in the window.
pub(super) struct Ticket {
    owner: Arc<Backpressure>,
    timeout: Option<Duration>,
    queued: Option<(u64, oneshot::Receiver<usize>)>,
    commands: usize,
    /// Set while its commands may be in the log without an answer.
    pub(super) is_unanswered: bool,
}

impl Ticket {
    /// How many commands may enter the log; 0 until it is their turn.
    pub(super) const fn commands(&self) -> usize {
        self.commands
    }

    /// Waits until at least one command may enter.
    pub(super) async fn wait(&mut self) -> Result<(), Status> {
        if let Some((_, woken)) = &mut self.queued
            && let Ok(Ok(count)) = tokio::time::timeout(self.timeout.unwrap_or(OVERLOAD_AFTER), woken).await
        {
            (self.commands, self.queued) = (count, None);
        }
        if self.commands > 0 {
            return Ok(());
        }
        let code = if self.timeout.is_some() { Code::DeadlineExceeded } else { Code::ResourceExhausted };
        Err(Status::new(code, self.owner.state().explain(self.owner.started.elapsed())))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Some((id, mut woken)) = self.queued.take() {
            self.owner.state().withdraw(id);
            self.commands = woken.try_recv().unwrap_or(0);
        }
        if self.commands > 0 {
            let mut state = self.owner.state();
            state.ended(self.commands, self.is_unanswered);
            // Usually nothing waits, and reading the clock would cost more than the rest.
            if state.has_waiting() {
                release(&mut state, self.owner.started.elapsed());
            }
        }
    }
}
