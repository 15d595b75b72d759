//! The requests of an archiver, and of the Job that takes a base.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use outrigger_proto::v1;
use outrigger_shell::archive::{Link, Tail, TailError, tail};
use outrigger_text::{LogThrottle, error_chain};
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::{Request, Status};

use super::{AdminContext, convert, is_anonymous};
use crate::api::audit::describe;
use crate::etcd_file;
use crate::handle::archive::{ArchiveSource, StateQuery};
use crate::handle::lifecycle_commands::SnapshotFile;

/// The longest wait for a quorum.
const WAIT: Duration = Duration::from_secs(1);
/// Three values of 1 MiB fit, and a full segment with one more batch is still uploaded in a single request.
const BATCH_BYTES: usize = 7 << 19;
/// It ends up in a condition's message.
const MAX_PROBLEM_CHARS: usize = 1000;

/// One read at a time bounds the memory and the disk time that archivers take.
static READS: Semaphore = Semaphore::const_new(1);
/// An archiver sends ten requests a second.
static AUDITED: Mutex<LogThrottle> = Mutex::new(LogThrottle::new(1));

pub(super) async fn read_log(
    context: &AdminContext,
    request: Request<v1::ReadLogRequest>,
) -> Result<v1::ReadLogResponse, Status> {
    let (node, source) = (context.node()?, source(context)?);
    let v1::ReadLogRequest { cluster_id, after, is_behind } = *request.get_ref();
    context.check_cluster(cluster_id)?;
    let after = after.map(|v1::LogLink { index, term, checksum }| Link { index, term, checksum });
    let index = after.map_or(0, |after| after.index);
    // Applied entries are committed. A quorum is needed only to know that there are no more.
    let confirmed = !is_behind && matches!(timeout(WAIT, node.read_barrier()).await, Ok(Ok(_)));
    let applied = source.ask(StateQuery::Position).await.ok_or_else(stopping)?;
    if applied.index.0 > index
        && let Some(suppressed) = AUDITED.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now())
    {
        describe(request.extensions(), || json!({ "after": index, "suppressed": suppressed }));
    }
    // Checked now, because one of these entries may have enabled authentication.
    context.check_data_access(is_anonymous(&request), "no log entries: turn on peer TLS")?;
    let permit = READS.acquire().await;
    let read = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let mut look_ahead = source.look_ahead.lock().unwrap_or_else(PoisonError::into_inner);
        tail(&source.log, &mut look_ahead, applied, after, BATCH_BYTES)
    });
    let read = read.await.map_err(|_| stopping())?;
    let Tail { entries, last, revision, later_decisions, has_decisions } = read.map_err(|error| {
        let is_final = confirmed && !matches!(error, TailError::NotDurable);
        if is_final {
            Status::out_of_range(error_chain(&error))
        } else {
            Status::unavailable(error_chain(&error))
        }
    })?;
    let last = Some(v1::LogLink { index: last.index, term: last.term, checksum: last.checksum });
    Ok(v1::ReadLogResponse { entries, last, revision, confirmed, has_decisions, later_decisions })
}

pub(super) async fn base(context: &AdminContext) -> Result<SnapshotFile, Status> {
    let source = source(context)?;
    let state = source.ask(StateQuery::Snapshot).await;
    let (header, view) = state.filter(|(header, _)| header.is_formed()).ok_or_else(stopping)?;
    let file = etcd_file::hand_out_base(header, view, &source.dir).await;
    file.map_err(|error| convert::lifecycle_status(&error.into()))
}

pub(super) fn report(context: &AdminContext, report: v1::ArchiveStatus) -> Result<(), Status> {
    context.check_cluster(report.cluster_id)?;
    let [problem, restore_problem] =
        [&report.problem, &report.restore_problem].map(|text| text.chars().take(MAX_PROBLEM_CHARS).collect());
    source(context)?.report.set(v1::ArchiveStatus { problem, restore_problem, ..report });
    Ok(())
}

fn source(context: &AdminContext) -> Result<Arc<ArchiveSource>, Status> {
    context.node()?.archive().ok_or_else(stopping)
}

fn stopping() -> Status {
    Status::unavailable("the member is starting or stopping: retry later")
}
