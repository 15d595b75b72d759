//! `Batching.Propose` gives each proposal the outcome of a unary call, within the same limits.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_proto::v1::batching_client::BatchingClient;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::client;
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::wait;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::manual_replica::{self, Replica, disconnected, until};

struct Batches {
    requests: mpsc::Sender<v1::ProposalBatch>,
    responses: Streaming<v1::OutcomeBatch>,
}

impl Batches {
    async fn open(channel: &Channel) -> Result<Self> {
        let (requests, stream) = mpsc::channel(1);
        let responses =
            BatchingClient::new(channel.clone()).propose(ReceiverStream::new(stream)).await?.into_inner();
        let mut batches = Self { requests, responses };
        ensure!(batches.next().await?.is_empty());
        Ok(batches)
    }

    async fn send(&self, ids: Range<u64>, command: &[u8], cancelled: Range<u64>) -> Result<()> {
        let proposal = |id| v1::BatchedProposal {
            id,
            command: Bytes::copy_from_slice(command),
            shrinks: false,
            timeout_ms: u32::MAX,
        };
        let batch =
            v1::ProposalBatch { proposals: ids.map(proposal).collect(), cancelled: cancelled.collect() };
        Ok(self.requests.send(batch).await?)
    }

    async fn next(&mut self) -> Result<Vec<v1::BatchedOutcome>> {
        Ok(timeout(STEP, self.responses.message()).await??.context("the stream ended")?.outcomes)
    }
}

async fn start(folder: &tempfile::TempDir) -> Result<(Cluster, Replica, Channel)> {
    let (cluster, mut replicas) = manual_replica::start(folder.path(), 1, 0).await?;
    until(&cluster, 0, |status| status.limit_bytes > 0).await?;
    let channel = lazy_channel(cluster.member(0)?.app())?;
    Ok((cluster, replicas.remove(0), channel))
}

/// Answers commands up to this number, with results of this length.
async fn answer(replica: &mut Replica, up_to: u64, length: usize) -> Result<()> {
    let mut last = 0;
    while last < up_to {
        let Kind::Commands(v1::Commands { commands }) = replica.next().await? else { continue };
        for v1::Command { number, .. } in commands {
            let answers = vec![v1::Answer { number, result: vec![7; length].into(), key_reused: false }];
            replica.send(v1::Answers { answers, sessions_begun: None }).await?;
            last = number;
        }
    }
    Ok(())
}

fn status_of<T>(result: Result<T>) -> Result<Status> {
    result.err().context("it succeeded")?.downcast()
}

#[tokio::test]
async fn an_error_is_that_of_a_unary_call_and_leaves_the_stream_open() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, mut replica, channel) = start(&folder).await?;
    let (mut batches, address) = (Batches::open(&channel).await?, cluster.member(0)?.app());
    batches.send(0..1, b"its result is lost", 0..0).await?;
    let (applied, cluster_id) = (replica.command().await?, replica.cluster_id);
    drop(replica);
    disconnected(&cluster, 0).await?;
    for (id, length) in (1..).zip([0, (1 << 20) + 1, 1]) {
        let command = vec![7; length];
        batches.send(id..id + 1, &command, 0..0).await?;
        let unary = client(address)?
            .propose(v1::ProposeRequest { command: command.into(), ..Default::default() })
            .await;
        let unary = unary.err().context("it was applied")?;
        let error = v1::ProposalError {
            code: unary.code().into(),
            message: unary.message().into(),
            outcome: "not-proposed".into(),
        };
        assert_eq!(batches.next().await?, [v1::BatchedOutcome { id, response: None, error: Some(error) }]);
    }
    let hello = v1::AppHello {
        cluster_id,
        position: applied.number,
        position_term: applied.term,
        ..Default::default()
    };
    let _resumed = Replica::connect(address, hello).await?;
    let lost = batches.next().await?.remove(0).error.context("no error")?;
    assert_eq!((Code::from(lost.code), lost.outcome.as_str()), (Code::Aborted, "applied"));
    Ok(())
}

#[tokio::test]
async fn cancelled_proposals_free_their_slots_and_large_results_are_split() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, mut replica, channel) = start(&folder).await?;
    let mut batches = Batches::open(&channel).await?;
    batches.send(1..1025, b"cancelled", 0..0).await?;
    until(&cluster, 0, |status| status.last_command > 0).await?;
    batches.send(1025..1057, b"large", 1..1025).await?;
    let has_arrived = async || {
        ensure!(cluster.member(0)?.metric("outrigger_app_batched_proposals_total").await? == 1056);
        Ok(())
    };
    cluster.seen("the cancellation", has_arrived).await?;
    tokio::spawn(async move { answer(&mut replica, u64::MAX, 512 << 10).await });
    let mut ids = Vec::new();
    while ids.len() < 32 {
        for outcome in batches.next().await? {
            assert_eq!(outcome.response.map(|response| response.result.len()), Some(512 << 10));
            ids.push(outcome.id);
        }
    }
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(1025..1057));
    ensure!(until(&cluster, 0, |_| true).await?.last_command < 1056, "cancelled proposals entered the log");
    Ok(())
}

#[tokio::test]
async fn the_rest_of_a_shared_entry_keeps_its_own_outcomes_after_cancellations_and_a_reconnect() -> Result<()>
{
    let folder = tempfile::tempdir()?;
    let (cluster, replica, channel) = start(&folder).await?;
    let mut batches = Batches::open(&channel).await?;
    batches.send(1..7, b"shared", 0..0).await?;
    until(&cluster, 0, |status| status.last_command == 6).await?;
    let (position_term, cluster_id) = (cluster.status(0).await?.term, replica.cluster_id);
    // The refusal of the empty command shows that the cancellation has arrived.
    batches.send(9..10, b"", 1..3).await?;
    batches.next().await?;
    drop(replica);
    disconnected(&cluster, 0).await?;
    let hello = v1::AppHello { cluster_id, position: 4, position_term, ..Default::default() };
    let mut resumed = Replica::connect(cluster.member(0)?.app(), hello).await?;
    answer(&mut resumed, 6, 1).await?;
    let mut outcomes = Vec::new();
    while outcomes.len() < 4 {
        for v1::BatchedOutcome { id, response, error } in batches.next().await? {
            outcomes.push((id, response.map(|it| it.number).ok_or(error.unwrap_or_default().message)));
        }
    }
    let lost = |number| {
        Err(format!(
            "command {number} was applied, and its result was lost when the application connected anew"
        ))
    };
    assert_eq!(outcomes, [(3, lost(3)), (4, lost(4)), (5, Ok(5)), (6, Ok(6))]);
    Ok(())
}

#[tokio::test]
async fn streams_and_their_proposals_are_limited_and_end_with_the_member() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, _replica, channel) = start(&folder).await?;
    let mut streams = Vec::new();
    for _ in 0..64 {
        streams.push(Batches::open(&channel).await?);
    }
    assert_eq!(status_of(Batches::open(&channel).await)?.code(), Code::ResourceExhausted);
    for (batches, (ids, text)) in
        streams.iter_mut().zip([(0..1, "already in flight"), (1..1025, "1025 proposals")])
    {
        batches.send(0..1, b"first", 0..0).await?;
        batches.send(ids, b"more", 0..0).await?;
        let status = status_of(batches.next().await)?;
        ensure!(status.code() == Code::InvalidArgument && status.message().contains(text), "{status}");
    }
    let mut last = wait::until_ok("a free slot", STEP, async || Batches::open(&channel).await).await?;
    let process = cluster.members.first_mut().and_then(|member| member.process.as_mut());
    ensure!(process.context("the member is down")?.terminate(STEP).await?.success());
    let status = status_of(last.next().await)?;
    ensure!(status.message().contains("has stopped"), "{status}");
    Ok(())
}

/// Writes a log entry, and returns its index. The status lags by up to a tick, but its commit index is as new as its metadata.
/// Its applied index is not, because the applier reports that later.
async fn mark(cluster: &Cluster, key: &str) -> Result<u64> {
    let admin = cluster.member(0)?.admin()?;
    let key = key.to_owned();
    admin.clone().set_metadata(v1::SetMetadataRequest { key: key.clone(), value: Some("1".into()) }).await?;
    let read =
        async || anyhow::Ok(admin.clone().get_metadata(v1::GetMetadataRequest { key: key.clone() }).await?);
    wait::until_ok("the mark in the status", STEP, read).await?;
    Ok(cluster.status(0).await?.commit_index)
}

#[tokio::test]
async fn proposals_share_log_entries_and_a_full_log_refuses_only_those_that_do_not_fit() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, mut replica, channel) = start(&folder).await?;
    let mut batches = Batches::open(&channel).await?;
    let before = mark(&cluster, "before").await?;
    batches.send(1..41, &[7; 256], 0..0).await?;
    let status = until(&cluster, 0, |status| status.last_command == 40).await?;
    let entries = mark(&cluster, "after").await? - before - 1;
    // The member assumes 5 ms for a command at first, so its window of 200 ms takes all of them at once.
    ensure!(entries == 1, "40 commands took {entries} entries");
    answer(&mut replica, 40, 0).await?;
    let mut outcomes = Vec::new();
    while outcomes.len() < 40 {
        outcomes.extend(batches.next().await?);
    }
    ensure!(
        outcomes.iter().all(|one| one.response.as_ref().is_some_and(|response| response.number == one.id)),
        "{outcomes:?}"
    );

    // Leaves room for two commands of 8 KiB.
    let (mut last, mut room) = (40, status.limit_bytes - 40 * (256 + 128));
    while room > 21 << 10 {
        let size = (room - (20 << 10)).min(1 << 20);
        (last, room) = (last + 1, room - size - 128);
        batches.send(last..last + 1, &vec![7; usize::try_from(size)?], 0..0).await?;
        answer(&mut replica, last, 0).await?;
        batches.next().await?;
    }
    batches.send(1000..1003, &[7; 8 << 10], 0..0).await?;
    answer(&mut replica, last + 2, 0).await?;
    while outcomes.len() < 43 {
        outcomes.extend(batches.next().await?);
    }
    let errors: Vec<_> = outcomes.into_iter().filter_map(|outcome| outcome.error).collect();
    let [error] = &errors[..] else { anyhow::bail!("expected one refusal: {errors:?}") };
    assert_eq!((Code::from(error.code), error.outcome.as_str()), (Code::ResourceExhausted, "not-proposed"));
    until(&cluster, 0, |status| status.last_command == last + 2).await?;
    Ok(())
}

#[tokio::test]
async fn a_proposal_that_cannot_enter_the_log_in_time_is_refused_however_it_tells_its_timeout() -> Result<()>
{
    let folder = tempfile::tempdir()?;
    let (cluster, _silent, channel) = start(&folder).await?;
    let mut batches = Batches::open(&channel).await?;
    batches.send(1..1000, b"waits", 0..0).await?;
    for (timeout_ms, code) in [(0, Code::ResourceExhausted), (100, Code::DeadlineExceeded)] {
        let proposals =
            vec![v1::BatchedProposal { id: 0, command: "late".into(), shrinks: false, timeout_ms }];
        batches.requests.send(v1::ProposalBatch { proposals, cancelled: Vec::new() }).await?;
        let error = batches.next().await?.remove(0).error.context("no error")?;
        assert_eq!((Code::from(error.code), error.outcome.as_str()), (code, "not-proposed"));
    }
    let mut request =
        tonic::Request::new(v1::ProposeRequest { command: "late".into(), ..Default::default() });
    request.set_timeout(std::time::Duration::from_secs(10));
    let status = client(cluster.member(0)?.app())?.propose(request).await.err().context("it was applied")?;
    ensure!(
        manual_replica::is_not_proposed(&status) && status.message().contains("has answered none"),
        "{status}"
    );
    Ok(())
}
