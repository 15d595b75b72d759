//! `Admin.Stage`: receives a snapshot file, checks it as a restore would read it, and has the lifecycle stage it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use outrigger_core::types::MemberId;
use outrigger_proto::v1;
use outrigger_storage::identity::{Sha256, Staged};
use ring::digest;
use tonic::Status;

use super::AdminContext;
use crate::etcd_file;
use crate::handle::lifecycle_commands::{Draft, LifecycleCommand, LifecycleRefusal};

/// The longest source.
const MAX_SOURCE_BYTES: usize = 1024;
/// How long the next part may take.
const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// A migration withholds its last part while it checks the whole file.
const MIGRATION_PART_TIMEOUT: Duration = Duration::from_secs(1800);
/// What is written between two syncs.
const SYNC_EACH_BYTES: u64 = 8 << 20;

/// What the first message promises.
#[derive(Clone, Debug)]
struct Promise {
    total_bytes: u64,
    sha256: Sha256,
    source: String,
}

/// Receives the file; without bytes, drops the staged one.
///
/// Whatever ends this early leaves nothing: the draft deletes its file.
pub(super) async fn stage(
    context: &AdminContext,
    mut parts: impl Stream<Item = Result<v1::StageRequest, Status>> + Unpin,
) -> Result<Option<Staged>, Status> {
    let first = part(&mut parts, PART_TIMEOUT).await?.ok_or_else(|| invalid("there is no message"))?;
    let member = MemberId(first.member_id);
    if first.total_bytes == 0 {
        context.ask_lifecycle(|reply| LifecycleCommand::Stage { member, received: None, reply }).await?;
        return Ok(None);
    }
    let migration = first.migration;
    let (promise, chunk) = promise(first)?;
    let bytes = promise.total_bytes;
    let mut draft = context.ask_lifecycle(|reply| LifecycleCommand::Draft { member, bytes, reply }).await?;
    draft.migration = migration;
    receive(&draft, &promise, chunk, parts).await?;
    let (draft, staged) = blocking(move || {
        let staged = check(&draft, promise)?;
        Ok((draft, staged))
    })
    .await?;
    let received = Some((draft, staged.clone()));
    context.ask_lifecycle(|reply| LifecycleCommand::Stage { member, received, reply }).await?;
    Ok(Some(staged))
}

/// `Admin.StagePrevious`.
pub(super) async fn stage_previous(
    context: &AdminContext,
    request: v1::StagePreviousRequest,
) -> Result<(), Status> {
    let v1::StagePreviousRequest { member_id, source } = request;
    check_source(&source)?;
    context
        .ask_lifecycle(|reply| LifecycleCommand::StagePrevious { member: MemberId(member_id), source, reply })
        .await
}

fn check_source(source: &str) -> Result<(), Status> {
    if source.len() > MAX_SOURCE_BYTES { Err(invalid("source is longer than 1024 bytes")) } else { Ok(()) }
}

fn promise(first: v1::StageRequest) -> Result<(Promise, Bytes), Status> {
    let v1::StageRequest { member_id: _, migration: _, total_bytes, sha256, source, chunk } = first;
    let sha256 = sha256.as_ref().try_into().map(Sha256);
    let sha256 = sha256.map_err(|_| invalid("sha256 must be 32 bytes long"))?;
    check_source(&source)?;
    Ok((Promise { total_bytes, sha256, source }, chunk))
}

/// Writes all parts, and compares length and digest.
async fn receive(
    draft: &Draft,
    promise: &Promise,
    first: Bytes,
    mut parts: impl Stream<Item = Result<v1::StageRequest, Status>> + Unpin,
) -> Result<(), Status> {
    let (mut chunk, mut offset, mut synced) = (first, 0, 0);
    let mut sum = digest::Context::new(&digest::SHA256);
    loop {
        let end = offset + chunk.len() as u64;
        if end > promise.total_bytes {
            return Err(invalid("the file is longer than total_bytes"));
        }
        let file = Arc::clone(&draft.file);
        let syncs = end - synced >= SYNC_EACH_BYTES;
        let hashed = chunk.clone();
        let hashing = blocking(move || {
            sum.update(&hashed);
            Ok(sum)
        });
        let writing = blocking(move || {
            file.write_at(&chunk, offset).map_err(LifecycleRefusal::Disk)?;
            if syncs { file.sync_data().map_err(LifecycleRefusal::Disk) } else { Ok(()) }
        });
        (sum, ()) = tokio::try_join!(hashing, writing)?;
        (offset, synced) = (end, if syncs { end } else { synced });
        if offset == promise.total_bytes {
            break;
        }
        match part(&mut parts, draft.migration.map_or(PART_TIMEOUT, |_| MIGRATION_PART_TIMEOUT)).await? {
            Some(next) if !next.chunk.is_empty() => chunk = next.chunk,
            Some(_) => return Err(invalid("a part is empty")),
            None => return Err(invalid("the file is shorter than total_bytes")),
        }
    }
    if sum.finish().as_ref() == promise.sha256.0 {
        Ok(())
    } else {
        Err(invalid("the file does not match the given SHA-256: it changed in transit; send it again"))
    }
}

async fn part(
    parts: &mut (impl Stream<Item = Result<v1::StageRequest, Status>> + Unpin),
    timeout: Duration,
) -> Result<Option<v1::StageRequest>, Status> {
    let part = tokio::time::timeout(timeout, parts.next()).await;
    part.map_err(|_| {
        Status::deadline_exceeded(format!("no part of the file came for {} s", timeout.as_secs()))
    })?
    .transpose()
}

/// Makes the file durable, and reads it from the disk as a restore would.
fn check(draft: &Draft, promise: Promise) -> Result<Staged, LifecycleRefusal> {
    draft.file.sync_all().map_err(LifecycleRefusal::Disk)?;
    let Promise { total_bytes: bytes, sha256, source } = promise;
    // A migration's file does not outlive this process, and the cluster is compared with its source.
    let read = if draft.migration.is_some() {
        etcd_file::read_just_saved(&draft.path, draft.quota_bytes)
    } else {
        draft.file.settle().map_err(LifecycleRefusal::Disk)?;
        etcd_file::read_within(&draft.path, draft.quota_bytes)
    };
    let found = read.map_err(|problem| problem.of(&source))?;
    Ok(Staged { sha256, source, bytes, keys: found.keys as u64, revision: found.revision })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LifecycleRefusal> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.map_err(|_| Status::unavailable("the member is stopping"))?;
    done.map_err(|refusal| super::convert::lifecycle_status(&refusal))
}

fn invalid(what: &str) -> Status {
    Status::invalid_argument(format!("the snapshot is not staged: {what}"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use outrigger_core::snapshot::SavedState;
    use outrigger_core::types::{ClusterId, Index, Term};
    use outrigger_storage::fs::{FileSystem, RealFs};
    use outrigger_storage::testing::SimFs;
    use tokio::sync::{Semaphore, mpsc};
    use tonic::Code;

    use super::*;
    use crate::api::testing;
    use crate::handle::process_state::ProcessState;
    use crate::metrics::Metrics;

    type Parts = Vec<Result<v1::StageRequest, Status>>;

    fn snapshot() -> Vec<u8> {
        let (member, term) = (MemberId(1), Term(1));
        let origin = etcd_file::Origin { cluster: ClusterId(1), member, applied: Index(1), term };
        let file = tempfile::NamedTempFile::new().unwrap();
        etcd_file::save(&SavedState::default(), origin, &mut file.reopen().unwrap()).unwrap();
        std::fs::read(file.path()).unwrap()
    }

    fn parts(bytes: &[u8]) -> Parts {
        let mut parts: Vec<v1::StageRequest> = bytes
            .chunks(5_000)
            .map(|chunk| v1::StageRequest { chunk: chunk.to_vec().into(), ..v1::StageRequest::default() })
            .collect();
        let sha256 = digest::digest(&digest::SHA256, bytes);
        parts[0].sha256 = sha256.as_ref().to_vec().into();
        (parts[0].member_id, parts[0].total_bytes) = (9, bytes.len() as u64);
        parts[0].source = "backup monday".to_owned();
        parts.into_iter().map(Ok).collect()
    }

    /// Stages in front of a lifecycle that drafts in `folder`, and returns what it was given to stage.
    async fn stage_at(
        folder: &Path,
        fs: impl FileSystem,
        parts: impl Stream<Item = Result<v1::StageRequest, Status>> + Unpin,
    ) -> (Result<Option<Staged>, Status>, Option<(Staged, Vec<u8>)>) {
        static PLACES: Semaphore = Semaphore::const_new(100);
        let (lifecycle, mut commands) = mpsc::channel(4);
        let path = folder.join("staged.part");
        let scripted = tokio::spawn(async move {
            let Some(LifecycleCommand::Draft { member, reply, .. }) = commands.recv().await else {
                return None;
            };
            assert_eq!(member, MemberId(9));
            let (file, place) = (fs.create(&path).unwrap(), PLACES.try_acquire().unwrap());
            reply.send(Ok(Draft { file, path, quota_bytes: 1 << 20, migration: None, place })).unwrap();
            let Some(LifecycleCommand::Stage { received, reply, .. }) = commands.recv().await else {
                return None;
            };
            let (draft, staged) = received.unwrap();
            reply.send(Ok(())).unwrap();
            Some((staged, std::fs::read(&draft.path).unwrap()))
        });
        let member = testing::nodeless(ProcessState::default());
        let (identity, metrics) = (testing::identity(), Arc::new(Metrics::new()));
        let context = AdminContext { member, identity, metrics, lifecycle, application: <_>::default() };
        let answer = stage(&context, parts).await;
        drop(context);
        (answer, scripted.await.unwrap())
    }

    async fn staged(parts: Parts) -> (Result<Option<Staged>, Status>, Option<(Staged, Vec<u8>)>) {
        let folder = tempfile::tempdir().unwrap();
        let outcome = stage_at(folder.path(), RealFs, futures::stream::iter(parts)).await;
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "a draft stays");
        outcome
    }

    #[tokio::test]
    async fn a_whole_snapshot_is_staged_with_its_digest_and_source() {
        let bytes = snapshot();
        let (answer, given) = staged(parts(&bytes)).await;
        let (staged, written) = given.unwrap();
        assert_eq!(answer.unwrap(), Some(staged.clone()));
        assert_eq!(
            (staged.source.as_str(), staged.bytes, staged.keys),
            ("backup monday", bytes.len() as u64, 0)
        );
        assert!(written == bytes);
    }

    #[tokio::test]
    async fn what_is_not_the_announced_snapshot_is_refused_and_leaves_nothing() {
        let bytes = snapshot();
        let change = |change: fn(&mut Parts)| {
            let mut parts = parts(&bytes);
            change(&mut parts);
            parts
        };
        let cases = [
            (change(|parts| drop(parts.pop())), "shorter than total_bytes"),
            (change(|parts| parts.insert(1, Ok(v1::StageRequest::default()))), "a part is empty"),
            (change(|parts| parts[0].as_mut().unwrap().total_bytes -= 1), "longer than total_bytes"),
            (change(|parts| parts.swap(1, 2)), "does not match the given SHA-256"),
            (change(|parts| parts[1] = Err(Status::cancelled("gone"))), "gone"),
            (parts(&bytes[..bytes.len() / 2]), "snapshot"),
        ];
        for (parts, text) in cases {
            let (answer, given) = staged(parts).await;
            let refused = answer.unwrap_err();
            assert!(refused.message().contains(text), "{refused}");
            assert_eq!(given, None, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_stalls_is_given_up_and_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let first = parts(&snapshot()).swap_remove(0);
        let stalled = futures::stream::iter([first]).chain(futures::stream::pending());
        let (answer, given) = stage_at(folder.path(), RealFs, stalled).await;
        assert_eq!((answer.unwrap_err().code(), given), (Code::DeadlineExceeded, None));
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_file_that_cannot_be_synced_is_not_staged() {
        let folder = tempfile::tempdir().unwrap();
        // The draft is read back and deleted on the real disk. It is valid there, so only the sync can fail.
        std::fs::write(folder.path().join("staged.part"), snapshot()).unwrap();
        let fs = SimFs::default();
        fs.create_dir(folder.path()).unwrap();
        fs.with_faults(|faults| faults.failing_sync = true);
        let (answer, given) = stage_at(folder.path(), fs, futures::stream::iter(parts(&snapshot()))).await;
        assert_eq!((answer.unwrap_err().code(), given), (Code::Internal, None));
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
