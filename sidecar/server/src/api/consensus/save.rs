//! Takes the application's state in, and puts it into the log piece by piece.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use outrigger_core::app_log::{AppLog, SaveProgress, SaveRefusal};
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{Command, KvOp, KvRefusal, SaveApp, SaveBegin, SavePiece, SaveStep};
use outrigger_proto::v1;
use outrigger_proto::v1::SaveApplicationResponse as Saved;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_shell::save_pace::{Applied, SavePace};
use tonic::{Code, Status, Streaming};

use super::ConsensusContext;
use super::admission::raise_limit_or;

/// The most that goes into one entry of the log, unless a request may only be smaller.
pub(super) const PIECE_BYTES: usize = 512 << 10;
/// An application that has not begun to send its state after this time is asked again.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// How often a step is tried while there is no leader.
const TRIES: usize = 100;
const PAUSE: Duration = Duration::from_millis(200);

/// What this member's application was asked to save last.
#[derive(Debug, Default)]
pub(super) struct Asked(Mutex<Stage>);

#[derive(Debug, Default)]
enum Stage {
    /// Nothing, or it is done.
    #[default]
    Free,
    /// It has not begun yet.
    Due(Ask, Instant),
    /// It is sending its state.
    Sending,
}

#[derive(Clone, Copy, Debug)]
struct Ask {
    save: u64,
    /// The last command that is in the state.
    number: u64,
    /// The save that was under way.
    seen: SaveProgress,
}

/// The application may be asked again once this is gone.
struct Sending<'a>(&'a Asked);

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        *self.0.stage() = Stage::Free;
    }
}

impl Asked {
    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the application may be asked: a large state takes its time.
    pub(super) fn is_free(&self) -> bool {
        match &*self.stage() {
            Stage::Free => true,
            Stage::Due(_, since) => since.elapsed() > FORGOTTEN_AFTER,
            Stage::Sending => false,
        }
    }

    /// Asks for the state after this command.
    pub(super) fn ask(&self, number: u64, log: &AppLog) -> v1::TakeSnapshot {
        // 0 stands for none.
        let save = rand::random::<u64>().max(1);
        *self.stage() = Stage::Due(Ask { save, number, seen: log.progress() }, Instant::now());
        v1::TakeSnapshot { save }
    }

    /// Takes what was asked under this number, which can be sent once.
    fn take(&self, save: u64) -> Option<(Ask, Sending<'_>)> {
        let mut stage = self.stage();
        let Stage::Due(ask, _) = *stage else { return None };
        if ask.save != save {
            return None;
        }
        *stage = Stage::Sending;
        Some((ask, Sending(self)))
    }

    /// The application has gone or failed, so what it was asked for does not come. Returns whether a request was open.
    pub(super) fn clear(&self) -> bool {
        let mut stage = self.stage();
        let was_due = matches!(*stage, Stage::Due(..));
        if was_due {
            *stage = Stage::Free;
        }
        was_due
    }
}

/// Takes a whole state; returns its length.
pub(super) async fn run(
    context: &ConsensusContext,
    given: Streaming<v1::SaveSnapshotRequest>,
) -> Result<u64, Status> {
    let outcome = take(context, given).await;
    if let Err(status) = &outcome {
        context.metrics.application().not_saved();
        tracing::warn!(why = status.message(), "the application's state is not saved");
        // Other errors come from a race between members, or from a cancelled upload whose cause the application reports.
        if status.code() == Code::ResourceExhausted {
            let error = status.message().to_owned();
            context.failed(v1::ReportFailureRequest { operation: Operation::Save.into(), number: 0, error });
        }
    }
    context.replica.demand.ended(outcome.clone());
    outcome.map(|saved| saved.bytes)
}

async fn take(
    context: &ConsensusContext,
    mut given: Streaming<v1::SaveSnapshotRequest>,
) -> Result<Saved, Status> {
    let mut message = given.message().await?.unwrap_or_default();
    let Some((Ask { save, number, seen }, _sending)) = context.asked.take(message.save) else {
        return Err(Status::failed_precondition(format!(
            "no state is due under the number {:016x}: save what the last TakeSnapshot of the open Apply stream has asked for, once",
            message.save
        )));
    };
    let is_newer = {
        let node = context.serving()?;
        let log = node.app_log().borrow();
        if message.total_bytes > log.limit_bytes() {
            return Err(refused(&SaveRefusal::TooLarge.into(), &log));
        }
        number > log.snapshot().map_or(0, |saved| saved.at.number)
    };
    if !is_newer {
        let bytes = discard(message, given).await?;
        context.metrics.application().succeeded(Operation::Save);
        return Ok(Saved { number, bytes, stored: false });
    }
    let divergence = context.metrics.application().divergence();
    divergence.confirm_save(number).await.map_err(Status::failed_precondition)?;
    let begin = SaveBegin { number, seen_save: seen.save, seen_pieces: seen.pieces };
    step(context, save, SaveStep::Begin(begin)).await?;
    let mut pace = SavePace::new(message.total_bytes, context.piece_bytes, applied(context)?);
    let (mut waiting, mut place, mut total_bytes) = (BytesMut::new(), 0, 0);
    loop {
        total_bytes += message.data.len() as u64;
        waiting.extend_from_slice(&message.data);
        while waiting.len() >= pace.piece_bytes() || (message.last && !waiting.is_empty()) {
            let data: Bytes = waiting.split_to(waiting.len().min(pace.piece_bytes())).freeze();
            let proposed = Instant::now();
            step(context, save, SaveStep::Piece(SavePiece { place, data })).await?;
            place += 1;
            let pause = pace.committed(proposed.elapsed(), applied(context)?);
            // Even a sleep of zero waits for the timer's next millisecond.
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
        if message.last {
            // The replica may have been outvoted during the upload.
            divergence.check_save().map_err(Status::failed_precondition)?;
            remember_keys(context, number).await?;
            step(context, save, SaveStep::End(place)).await?;
            context.metrics.application().saved();
            divergence.with(|detector| detector.saved(number));
            tracing::info!(number, bytes = total_bytes, "the application's state is saved");
            return Ok(Saved { number, bytes: total_bytes, stored: true });
        }
        message = next(&mut given).await?;
    }
}

/// Reads a state that the log does not need, which still shows that `save` works. Returns its length.
async fn discard(
    mut message: v1::SaveSnapshotRequest,
    mut given: Streaming<v1::SaveSnapshotRequest>,
) -> Result<u64, Status> {
    let mut bytes = message.data.len() as u64;
    while !message.last {
        message = next(&mut given).await?;
        bytes += message.data.len() as u64;
    }
    Ok(bytes)
}

async fn next(given: &mut Streaming<v1::SaveSnapshotRequest>) -> Result<v1::SaveSnapshotRequest, Status> {
    let incomplete = || Status::invalid_argument("the stream ended without `last`: nothing is saved");
    given.message().await?.ok_or_else(incomplete)
}

fn applied(context: &ConsensusContext) -> Result<Applied, Status> {
    let node = context.serving()?;
    let index = node.summary().unwrap_or_default().applied;
    let log = node.app_log().borrow();
    Ok(Applied { index, commands_bytes: log.size_bytes(), limit_bytes: log.limit_bytes() })
}

/// Stores the results of the keys up to this command. Replicas that load the saved state do not compute them again.
async fn remember_keys(context: &ConsensusContext, saved: u64) -> Result<(), Status> {
    let node = context.serving()?;
    let table = node.app_log().borrow().keys().clone();
    let records = context.replica.keys().records(saved);
    for part in table.additions(records, context.piece_bytes) {
        commit(context, KvOp::RememberKeys(part)).await?;
    }
    Ok(())
}

async fn step(context: &ConsensusContext, save: u64, step: SaveStep) -> Result<(), Status> {
    commit(context, KvOp::SaveApp(SaveApp { save, step: Some(step) })).await
}

/// An operation whose outcome is unknown is proposed again, which changes nothing.
async fn commit(context: &ConsensusContext, op: KvOp) -> Result<(), Status> {
    let mut last = Refusal::Stopped;
    for _ in 0..TRIES {
        let node = context.serving()?;
        match node.propose(Command::new(op.clone())).await {
            Ok(answer) => {
                return answer
                    .result
                    .map(drop)
                    .map_err(|refusal| refused(&refusal, &node.app_log().borrow()));
            }
            Err(
                refusal @ (Refusal::NoSpace
                | Refusal::NoMemory(_)
                | Refusal::TooLarge { .. }
                | Refusal::LevelTooLow { .. }),
            ) => {
                return Err(context.refused(&refusal));
            }
            Err(refusal) => last = refusal,
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(context.refused(&last))
}

fn refused(refusal: &KvRefusal, log: &AppLog) -> Status {
    if *refusal == KvRefusal::AppSave(SaveRefusal::TooLarge) {
        return Status::resource_exhausted(format!(
            "the application's state has more than {} bytes: {}keep less in it",
            log.limit_bytes(),
            raise_limit_or(log.limit_bytes())
        ));
    }
    Status::aborted(refusal.to_string())
}
