//! The loop of a local run: observe, plan, act, show, and answer requests in between.
//!
//! One task owns all state that changes. It runs a pass every 200 ms while something is in flight, every second otherwise, and at once when
//! a process starts or dies. However the loop ends, every member is stopped.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use outrigger_resources::admin_client::{AdminClients, Deadlines};
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::{PerPool, PodId, Pool};
use outrigger_resources::cluster::plan::{Decision, Wait};
use outrigger_resources::crd::{Health, RaftClusterStatus};
use outrigger_resources::members::{Stuck, Unwell};
use outrigger_text::error_chain;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep};

use crate::certificates::LocalCertificates;
use crate::control::{Asked, ControlServer, Request, Response};
use crate::dns::Zone;
use crate::errors::LocalError;
use crate::log::log_to;
use crate::loopback::PEER_PORT;
use crate::manifest::{Manifest, Source, Watch};
use crate::member::Supervised;
use crate::record::Record;
use crate::restore::Snapshot;
use crate::screen::Screen;
use crate::settled_scale::settle;
pub use crate::setup::Options;
use crate::setup::{self, Ground, PORTS_WITHIN};
use crate::stopped;
use crate::view::View;
use crate::volumes::Marks;

/// Between two passes while something is in flight.
const BUSY: Duration = Duration::from_millis(200);
/// Between two passes otherwise.
const IDLE: Duration = Duration::from_secs(1);
/// How often the members' ports are tried at the start.
const PORTS_ASKED_EACH: Duration = Duration::from_millis(100);
/// A silent member must not hold a pass up for long.
const DEADLINES: Deadlines = Deadlines {
    connect: Duration::from_millis(300),
    status: Duration::from_millis(500),
    change: Duration::from_secs(5),
    file: Duration::from_secs(120),
};

/// The state of a run.
#[derive(Debug)]
pub(crate) struct Runner {
    pub(crate) options: Options,
    pub(crate) manifest: Manifest,
    pub(crate) ground: Ground,
    pub(crate) record: Record,
    /// What a new cluster begins with; absent once there is one.
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) marks: Marks,
    pub(crate) zone: Arc<Zone>,
    pub(crate) certificates: LocalCertificates,
    pub(crate) clients: AdminClients,
    pub(crate) members: BTreeMap<PodId, Supervised>,
    pub(crate) apps: BTreeMap<PodId, Supervised>,
    pub(crate) changed: Arc<Notify>,
    pub(crate) unwell: Unwell,
    pub(crate) stuck: Stuck,
    pub(crate) generation: i64,
    /// Why the manifest on disk is not followed, if it is not.
    pub(crate) manifest_error: Option<String>,
    /// The manifest is not on disk any more.
    pub(crate) manifest_gone: bool,
    pub(crate) view: Option<View>,
}

/// Why the loop ended.
enum End {
    Signal,
    Settled,
    Asked(Request, oneshot::Sender<Response>),
    TimedOut,
}

/// Runs a manifest until it is told to stop, and shows its view on `screen`.
///
/// # Errors
/// The run cannot be started, or the cluster did not settle in time for `--once`.
pub async fn run(mut options: Options, screen: Screen<'_>) -> Result<(), LocalError> {
    let source = Source::read(&options.manifest)?;
    let manifest = Manifest::parse(&source.path, &source.text, None)?;
    if options.app.is_some() && manifest.wanted.application_bytes.is_none() {
        return Err(LocalError::NoApplication { path: options.manifest });
    }
    let (ground, mut record) = setup::prepare(&options, &manifest)?;
    if source.is_stream {
        // A stream cannot be read again, so a copy of it is followed.
        options.manifest = setup::keep_manifest(&ground.layout, &source.text)?;
    }
    log_to(&ground.layout)?;
    let manifest = settle(&mut record, &options.manifest, manifest)?;
    let zone = Arc::new(Zone::new(&ground.service, PEER_PORT).await?);
    let _dns = if options.dns { Some(zone.serve(ground.dns_server).await?) } else { None };
    // Four requests may wait in the queue; further callers wait on their connections.
    let (asked, requests) = mpsc::channel(4);
    let control = ControlServer::listen(ground.layout.socket(), asked)?;
    let certificates = LocalCertificates::open(&ground, &manifest, record.content().sizes())?;
    // A cluster that exists ignores it, so the file need not be there any more.
    let is_new = !matches!(record.founding()?, Founding::Latched(_));
    let restore_from = options.restore_from.as_deref().filter(|_| is_new);
    let exclude = options.exclusions.choice(manifest.cluster.spec.on_restore.as_ref()).exclusions();
    let mut runner = Runner {
        snapshot: restore_from.map(|path| Snapshot::open(path, exclude)).transpose()?,
        marks: Marks::read(&ground.layout, &manifest.wanted.name),
        clients: AdminClients::new(DEADLINES, certificates.ends()?),
        certificates,
        members: BTreeMap::new(),
        apps: BTreeMap::new(),
        changed: Arc::new(Notify::new()),
        unwell: Unwell::default(),
        stuck: Stuck::default(),
        generation: 1,
        manifest_error: None,
        manifest_gone: false,
        view: None,
        options,
        manifest,
        ground,
        record,
        zone,
    };
    ports_come_free(&runner.ground, runner.record.content().sizes()).await?;
    runner.follow_pods();
    let end = runner.until_end(screen, requests).await;
    runner.stop_all().await;
    let concluded = end.and_then(|end| runner.conclude(end));
    // The caller that asked for the end gets its answer before the process exits.
    control.close().await;
    concluded
}

/// Waits for the members' ports: the members of a killed run end by themselves, but a moment later.
async fn ports_come_free(ground: &Ground, sizes: PerPool<u8>) -> Result<(), LocalError> {
    let deadline = Instant::now() + PORTS_WITHIN;
    loop {
        match sizes.pods().try_for_each(|pod| ground.check_ports(pod)) {
            Err(_) if Instant::now() < deadline => sleep(PORTS_ASKED_EACH).await,
            outcome => return outcome,
        }
    }
}

impl Runner {
    async fn until_end(
        &mut self,
        mut screen: Screen<'_>,
        mut requests: mpsc::Receiver<Asked>,
    ) -> Result<End, LocalError> {
        let mut interrupt = watch_signal(SignalKind::interrupt())?;
        let mut terminate = watch_signal(SignalKind::terminate())?;
        let mut watch = Watch::new(self.options.manifest.clone());
        let mut looked_at_manifest = Instant::now();
        let deadline =
            self.options.once_within_seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
        loop {
            let decision = tokio::select! {
                decision = self.pass() => decision,
                _ = interrupt.recv() => return Ok(End::Signal),
                _ = terminate.recv() => return Ok(End::Signal),
            };
            if let Some(view) = &self.view {
                // A closed output does not end the run: `outrigger-local status` still works.
                screen.show(view).or_else(ignore_closed).map_err(|source| LocalError::File {
                    what: "print to",
                    path: "standard output".into(),
                    source,
                })?;
            }
            if deadline.is_some() && matches!(decision, Decision::Settled) {
                return Ok(End::Settled);
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(End::TimedOut);
            }
            tokio::select! {
                () = sleep(pause(&decision)) => {}
                () = self.changed.notified() => {}
                _ = interrupt.recv() => return Ok(End::Signal),
                _ = terminate.recv() => return Ok(End::Signal),
                Some((request, answer)) = requests.recv() => {
                    if let Some(end) = self.answer(request, answer).await {
                        return Ok(end);
                    }
                }
            }
            if looked_at_manifest.elapsed() >= IDLE {
                looked_at_manifest = Instant::now();
                self.look_at_manifest(watch.look());
            }
        }
    }

    /// Answers one request, or returns the end that it asks for.
    async fn answer(&mut self, request: Request, answer: oneshot::Sender<Response>) -> Option<End> {
        let response = match request {
            Request::Scale { replicas } => self.scale(replicas),
            Request::Status => match &self.view {
                Some(view) => Response::Status { view: Box::new(view.clone()) },
                None => Response::refused("no status yet: try again"),
            },
            Request::Wipe { ordinal, force } => self.wipe(PodId::main(ordinal), force).await,
            Request::WipeArbiter { force } => self.wipe(Pool::Arbiter.pod(0), force).await,
            Request::RestartApp { pod, command } => self.restart_app(&pod, command).await,
            request @ (Request::Stop | Request::Delete) => return Some(End::Asked(request, answer)),
        };
        // The caller may be gone.
        answer.send(response).ok();
        None
    }

    async fn wipe(&mut self, ordinal: PodId, force: bool) -> Response {
        let pod = self.manifest.wanted.name.pod(ordinal);
        if let (false, Some(last)) =
            (self.members.contains_key(&ordinal), self.members.keys().rfind(|pod| !pod.is_arbiter()))
        {
            return Response::misasked(format!("there is no {pod}: the members are 0 to {last}"));
        }
        if !force {
            // What was seen before a member was wiped or killed does not count.
            self.pass().await;
            if let Some(status) = self.view.as_ref().map(|view| &view.status)
                && leaves_no_quorum(status, &pod)
            {
                return Response::refused(format!(
                    "{} members are in sync with a leader, and without {pod} there would be no quorum of {}: its data may be needed; \
                     wait until the others are in sync, or wipe it with --force",
                    status.ready_replicas, status.quorum
                ));
            }
        }
        let volume = self.ground.layout.volume(&pod);
        match self.replace_volume(ordinal).await {
            Ok(aside) => Response::Done {
                text: format!(
                    "{pod} starts on an empty volume; the old one is in {aside} (of use only until {pod} is a member again, under \
                     a new id: `outrigger-local stop {name}`, `rm -r {volume} && mv {aside} {volume}`, start)",
                    aside = aside.display(),
                    name = self.manifest.wanted.name,
                    volume = volume.display(),
                ),
            },
            Err(error) => Response::refused(error),
        }
    }

    /// Makes the processes match the recorded number of pods. Certificates come first: a sidecar without one exits.
    ///
    /// # Errors
    /// Certificates cannot be made or written. The present ones and the processes stay, and the next pass tries again.
    pub(crate) async fn match_pods(&mut self) -> Result<(), LocalError> {
        self.keep_certificates()?;
        self.follow_pods();
        self.stop_surplus().await;
        Ok(())
    }

    fn keep_certificates(&mut self) -> Result<(), LocalError> {
        let pods = self.record.content().sizes();
        if self.certificates.keep(&self.ground, &self.manifest, pods)? {
            self.clients = AdminClients::new(DEADLINES, self.certificates.ends()?);
        }
        Ok(())
    }

    /// Starts the processes that are asked for and do not run yet.
    fn follow_pods(&mut self) {
        for ordinal in self.record.content().sizes().pods() {
            self.members.entry(ordinal).or_insert_with(|| {
                let launch = self.ground.launch(&self.manifest, ordinal);
                Supervised::start(launch, Some(Arc::clone(&self.zone)), Arc::clone(&self.changed))
            });
        }
        self.follow_apps();
    }

    /// Stops the processes that are not asked for any more.
    async fn stop_surplus(&mut self) {
        let pods = self.record.content().sizes();
        // As in a pod, the application ends before its sidecar.
        for processes in [&mut self.apps, &mut self.members] {
            let surplus: BTreeMap<_, _>;
            (*processes, surplus) =
                std::mem::take(processes).into_iter().partition(|(pod, _)| pod.ordinal < pods[pod.pool]);
            futures::future::join_all(surplus.into_values().map(Supervised::stop)).await;
        }
    }

    async fn stop_all(&mut self) {
        for processes in [&mut self.apps, &mut self.members] {
            let all = std::mem::take(processes);
            futures::future::join_all(all.into_values().map(Supervised::stop)).await;
        }
    }

    fn conclude(&self, end: End) -> Result<(), LocalError> {
        let name = &self.manifest.wanted.name;
        match end {
            End::Signal | End::Settled => Ok(()),
            End::TimedOut => Err(LocalError::NotSettled {
                seconds: self.options.once_within_seconds.unwrap_or_default(),
                last: self.view.as_ref().map(|view| view.doing.clone()).unwrap_or_default(),
                logs: self.ground.layout.logs(),
            }),
            End::Asked(request, answer) => {
                let text = match request {
                    Request::Delete => {
                        stopped::collect(&self.ground.layout, name, self.manifest.wanted.deletion_policy)
                    }
                    Request::Stop
                    | Request::Scale { .. }
                    | Request::Status
                    | Request::Wipe { .. }
                    | Request::WipeArbiter { .. }
                    | Request::RestartApp { .. } => Ok(format!(
                        "{name} stopped; its data stays in {}",
                        self.ground.layout.root().display()
                    )),
                };
                let response = match &text {
                    Ok(text) => Response::Done { text: text.clone() },
                    Err(error) => Response::refused(error_chain(error)),
                };
                answer.send(response).ok();
                text.map(drop)
            }
        }
    }

    pub(crate) fn now() -> Time {
        Time(Timestamp::now())
    }
}

/// Whether the members in step, without this one, are no quorum. Without a leader none is in step.
fn leaves_no_quorum(status: &RaftClusterStatus, pod: &str) -> bool {
    let in_step = status
        .members
        .iter()
        .any(|member| member.name == pod && matches!(member.health, Health::Ready | Health::Draining));
    status.quorum > 0 && status.ready_replicas - i32::from(in_step) < status.quorum
}

fn pause(decision: &Decision) -> Duration {
    match decision {
        Decision::Settled
        | Decision::Wait(Wait::Paused | Wait::MembersUnwell { .. } | Wait::RepairLater { .. }) => IDLE,
        Decision::Act(_) | Decision::Wait(_) => BUSY,
    }
}

fn watch_signal(kind: SignalKind) -> Result<Signal, LocalError> {
    signal(kind).map_err(LocalError::Signals)
}

fn ignore_closed(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use outrigger_resources::crd::{Lag, MemberRole, MemberStatus};

    #[test]
    fn a_member_is_the_quorums_only_while_it_is_in_step_and_nobody_is_to_spare() {
        let member = |ordinal: usize, health| MemberStatus {
            name: format!("orders-{ordinal}"),
            id: None,
            role: MemberRole::Follower,
            health,
            lag: Lag::None,
            application: None,
            supported_versions: None,
            version: None,
            message: None,
        };
        let status = |healths: [Health; 3]| {
            let well = healths.iter().filter(|health| **health == Health::Ready).count();
            RaftClusterStatus {
                quorum: 2,
                ready_replicas: i32::try_from(well).unwrap(),
                members: healths.into_iter().enumerate().map(|(at, health)| member(at, health)).collect(),
                ..RaftClusterStatus::default()
            }
        };
        let rows = [
            ([Health::Ready, Health::Ready, Health::Ready], [false, false, false]),
            ([Health::Ready, Health::Ready, Health::Faulted], [true, true, false]),
            ([Health::Ready, Health::Silent, Health::Faulted], [true, true, true]),
        ];
        for (healths, wanted) in rows {
            let status = status(healths);
            let found = [0, 1, 2].map(|ordinal| leaves_no_quorum(&status, &format!("orders-{ordinal}")));
            assert_eq!(found, wanted, "{healths:?}");
        }
        assert!(!leaves_no_quorum(&RaftClusterStatus::default(), "orders-0"), "nothing was founded yet");
    }
}
