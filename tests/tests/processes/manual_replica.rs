//! A replica that a test drives step by step, and `outrigger app` next to it.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_proto::v1::consensus_client::ConsensusClient;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::client;
use outrigger_tests::{binaries, wait};
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

/// The result of a proposal, which waits for the replica.
pub(crate) type Proposal = JoinHandle<Result<v1::ProposeResponse, Status>>;

/// Dropping it is a crash.
pub(crate) struct Replica {
    client: ConsensusClient<Channel>,
    requests: mpsc::Sender<v1::ApplyRequest>,
    responses: Streaming<v1::ApplyResponse>,
    pub(crate) cluster_id: u64,
}

impl Replica {
    /// Connects with an empty state.
    pub(crate) async fn empty(member: SocketAddr) -> Result<Self> {
        Self::connect(member, v1::AppHello { instance: "manual".into(), ..Default::default() }).await
    }

    /// Connects as soon as the member accepts a replica.
    pub(crate) async fn connect(member: SocketAddr, hello: v1::AppHello) -> Result<Self> {
        wait::until_ok("an accepted replica", STEP, async || Self::connect_once(member, hello.clone()).await)
            .await
    }

    pub(crate) async fn connect_once(member: SocketAddr, hello: v1::AppHello) -> Result<Self> {
        let (mut client, (requests, stream)) = (client(member)?, mpsc::channel(16));
        requests.send(v1::ApplyRequest { kind: Some(v1::apply_request::Kind::Hello(hello)) }).await?;
        let responses = client.apply(ReceiverStream::new(stream)).await?.into_inner();
        let mut replica = Self { client, requests, responses, cluster_id: 0 };
        let Kind::Welcome(welcome) = replica.next().await? else { bail!("no welcome") };
        replica.cluster_id = welcome.cluster_id;
        Ok(replica)
    }

    pub(crate) async fn next(&mut self) -> Result<Kind> {
        let message = timeout(STEP, self.responses.message()).await.context("waiting for a message")??;
        message.and_then(|message| message.kind).context("the stream ended")
    }

    /// Receives the next command, which must come alone.
    pub(crate) async fn command(&mut self) -> Result<v1::Command> {
        match self.next().await? {
            Kind::Commands(v1::Commands { mut commands }) if commands.len() == 1 => Ok(commands.remove(0)),
            other @ (Kind::Welcome(_)
            | Kind::Commands(_)
            | Kind::LoadSnapshot(_)
            | Kind::TakeSnapshot(_)
            | Kind::TakeDigest(_)
            | Kind::Ping(_)) => bail!("expected one command, got {other:?}"),
        }
    }

    /// Receives and answers the next command.
    pub(crate) async fn apply(&mut self) -> Result<v1::Command> {
        let command = self.command().await?;
        let answers = vec![v1::Answer { number: command.number, ..Default::default() }];
        self.send(v1::Answers { answers, sessions_begun: None }).await?;
        Ok(command)
    }

    pub(crate) async fn send(&self, answers: v1::Answers) -> Result<()> {
        Ok(self
            .requests
            .send(v1::ApplyRequest { kind: Some(v1::apply_request::Kind::Answers(answers)) })
            .await?)
    }

    /// Waits for a request to save, and uploads the state or reports the error.
    pub(crate) async fn save(&mut self, state: Result<&'static str, &str>) -> Result<()> {
        let Kind::TakeSnapshot(v1::TakeSnapshot { save }) = self.next().await? else {
            bail!("no request to save")
        };
        match state {
            Ok(state) => {
                let request =
                    v1::SaveSnapshotRequest { save, data: state.into(), last: true, total_bytes: 0 };
                self.client.save_snapshot(tokio_stream::once(request)).await?;
                Ok(())
            }
            Err(error) => self.report(Operation::Save, 0, error).await,
        }
    }

    pub(crate) async fn report(&mut self, operation: Operation, number: u64, error: &str) -> Result<()> {
        let request =
            v1::ReportFailureRequest { operation: operation.into(), number, error: error.to_owned() };
        self.client.report_failure(request).await?;
        Ok(())
    }

    /// Proposes at this replica's member. It is repeated while it is certain that nothing was proposed.
    pub(crate) fn propose(&self, command: impl Into<Bytes>) -> Proposal {
        let (mut client, command) = (self.client.clone(), command.into());
        tokio::spawn(async move {
            let mut attempts = tokio::time::interval(std::time::Duration::from_millis(50));
            loop {
                attempts.tick().await;
                match client
                    .propose(v1::ProposeRequest { command: command.clone(), ..Default::default() })
                    .await
                {
                    Err(status) if status.code() == Code::Unavailable && is_not_proposed(&status) => {}
                    outcome => return outcome.map(tonic::Response::into_inner),
                }
            }
        })
    }
}

pub(crate) fn is_not_proposed(status: &Status) -> bool {
    status.metadata().get("outrigger-outcome").is_some_and(|outcome| outcome == "not-proposed")
}

/// A cluster at feature level 2, with an empty replica on each member.
pub(crate) async fn start(folder: &Path, voters: u8, learners: u8) -> Result<(Cluster, Vec<Replica>)> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, voters).await?;
    cluster.has_apps = true;
    cluster.extra_flags.extend(["--raise-level-after=0s", "--bcrypt-cost=4"].map(str::to_owned));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    if learners > 0 {
        cluster.add_learners(learners).await?;
    }
    let mut replicas = Vec::new();
    for (place, member) in cluster.members.iter().enumerate() {
        cluster.until(place, "feature level 2", |status| status.level >= 2).await?;
        replicas.push(Replica::empty(member.app()).await?);
    }
    Ok((cluster, replicas))
}

/// Waits until a member's status of its application satisfies `wanted`.
pub(crate) async fn until(
    cluster: &Cluster,
    place: usize,
    wanted: impl Fn(&v1::ApplicationStatus) -> bool,
) -> Result<v1::ApplicationStatus> {
    let what = "a state of the application";
    let status =
        cluster.until(place, what, |status| status.application.as_ref().is_some_and(&wanted)).await?;
    status.application.context("no application")
}

/// Waits until a member has noticed that its [`Replica::empty`] is gone.
pub(crate) async fn disconnected(cluster: &Cluster, place: usize) -> Result<v1::ApplicationStatus> {
    until(cluster, place, |status| status.instance.is_empty()).await
}

/// Runs `outrigger app` against a member. Returns its standard output, or its standard error if it exits with 1.
pub(crate) async fn app(member: SocketAddr, arguments: &[&str]) -> Result<Result<String, String>> {
    let mut command = Command::new(binaries::outrigger()?);
    command.arg("app").args(arguments).args(["--admin-endpoint", &member.to_string()]);
    let output = timeout(STEP, command.stdin(Stdio::null()).kill_on_drop(true).output()).await??;
    let (out, err) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
    ensure!(matches!(output.status.code(), Some(0 | 1)), "app {arguments:?}: {}: {err}", output.status);
    Ok(if output.status.success() { Ok(out) } else { Err(err) })
}

/// Checks that the command succeeds, and prints all of `parts`.
pub(crate) async fn prints(member: SocketAddr, arguments: &[&str], parts: &[&str]) -> Result<()> {
    let outcome = app(member, arguments).await?;
    ensure!(outcome.as_ref().is_ok_and(|out| has_all(out, parts)), "app {arguments:?}: {outcome:?}");
    Ok(())
}

/// Checks that the command fails with all of `parts` in its error, and returns that.
pub(crate) async fn fails(member: SocketAddr, arguments: &[&str], parts: &[&str]) -> Result<String> {
    match app(member, arguments).await? {
        Err(error) if has_all(&error, parts) => Ok(error),
        outcome => bail!("app {arguments:?}: {outcome:?}"),
    }
}

pub(crate) fn has_all(text: &str, parts: &[&str]) -> bool {
    parts.iter().all(|part| text.contains(part))
}
