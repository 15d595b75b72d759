//! Connects all components of the process, and starts and stops them in order.
//!
//! Start: the data directory's lock, the ports, the services, the lifecycle. Stop (on SIGTERM, SIGINT, or the end of
//! standard input if that is configured): the client port first, whose calls under way still get their answers; the lifecycle,
//! which transfers the leadership; then the other services.

pub mod allocator;
mod memory_log;
mod ports;
pub mod telemetry;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use arc_swap::ArcSwapOption;
use outrigger_core::types::MemberId;
use outrigger_proto::id::draw;
use outrigger_storage::fs::{FileSystem, RealFs};
use outrigger_storage::identity::DataDir;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use self::ports::{OpenServices, Services};
use crate::api::admin::ApplicationAdmin;
use crate::api::audit::record_changes;
use crate::audit::AuditLog;
use crate::config::Config;
use crate::handle::lifecycle_commands::LIFECYCLE_CAPACITY;
use crate::handle::process_state::{ProcessHandle, ProcessState};
use crate::lifecycle::{Lifecycle, LifecycleError, faulted, standing_of};
use crate::metrics::Metrics;
use crate::net::discovery::Discovery;
use crate::net::listener;
use crate::net::tls::{self, PeerTls};
use crate::process::stop_signal::told_to_stop;
use crate::runtime::disk::RememberOnDisk;
use crate::runtime::transport::dial::Dialer;
use crate::runtime::transport::receiver::PeerService;
use crate::runtime::{app_hold, app_limit, app_replay, app_replica, compactor};

/// How long the client port may take to finish running calls before the member stops, and the other services after it has.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long and how often a member looks for its certificate, which may reach the pod after the member has started.
const CERTIFICATES_WITHIN: Duration = Duration::from_secs(30);
const CERTIFICATES_ASKED_EACH: Duration = Duration::from_millis(250);
/// Rejects a data directory that belongs to a member of another name.
fn check_owner(dir: &DataDir, config: &Config) -> anyhow::Result<()> {
    let identity = dir.identity();
    anyhow::ensure!(
        identity.name.is_empty() || identity.name == config.name,
        "{}: the data directory belongs to {} (member {:016x}), this process is {}: give each member a directory \
         of its own (--data-dir), or start it as {} (--name)",
        config.data_dir.display(),
        identity.name,
        identity.member.0,
        config.name,
        identity.name,
    );
    Ok(())
}

/// Loads the peer port's certificates, if any are configured, and starts to watch their files.
async fn peer_tls(config: &Config, metrics: &Arc<Metrics>) -> anyhow::Result<Option<Arc<PeerTls>>> {
    let Some(source) = config.peer_tls.clone() else {
        if config.unauthenticated.peers {
            tracing::warn!(
                "peers and the admin service are plaintext: anyone who can reach {} can change the cluster; give certificates with --peer-tls-dir",
                config.listen_peer
            );
        } else {
            tracing::info!(
                "peers and the admin service are plaintext, so they serve only connections to a loopback address"
            );
        }
        return Ok(None);
    };
    let directory = source.directory.display().to_string();
    let deadline = Instant::now() + CERTIFICATES_WITHIN;
    let mut told = false;
    let loaded = loop {
        match PeerTls::load(source.clone(), &config.name, Arc::clone(metrics)) {
            Err(error) if error.is_absent() && Instant::now() < deadline => {
                if !told {
                    tracing::info!(directory, %error, "waiting for this member's certificate");
                }
                told = true;
                tokio::time::sleep(CERTIFICATES_ASKED_EACH).await;
            }
            outcome => break outcome,
        }
    };
    let (tls, pem) =
        loaded.with_context(|| format!("--peer-tls-dir {directory}: the certificates cannot be used"))?;
    tokio::spawn(Arc::clone(&tls).watch(pem, tls::LOOK_INTERVAL));
    Ok(Some(tls))
}

/// Runs a member until it is told to stop.
///
/// # Errors
/// When the data directory is in use or damaged, a port is taken, or the disk fails.
// A future is compiled in the crate that polls it, so this function is not async.
pub fn run(config: Config) -> anyhow::Result<()> {
    const NO_RUNTIME: &str = "the runtime could not be started";
    #[cfg(feature = "fail-points")]
    if let Some(path) = std::env::var_os(outrigger_storage::fail_point::VARIABLE) {
        tracing::warn!(?path, "this build fails on purpose, where a test says so");
        outrigger_storage::fail_point::follow(path.into()).context(NO_RUNTIME)?;
    }
    // With one thread, no task ever waits for another core to wake: a put crosses only the log's and the applier's threads.
    let mut builder = if config.worker_threads == 1 {
        tokio::runtime::Builder::new_current_thread()
    } else {
        tokio::runtime::Builder::new_multi_thread()
    };
    if config.worker_threads > 1 {
        builder.worker_threads(config.worker_threads);
    }
    let runtime = builder.thread_name("outrigger").enable_all().build().context(NO_RUNTIME)?;
    runtime.block_on(serve(config))
}

async fn serve(mut config: Config) -> anyhow::Result<()> {
    crate::process::fatal::end_on_panic();
    for address in [&mut config.listen_client, &mut config.listen_peer, &mut config.listen_http] {
        *address = listener::available(*address);
    }
    let config = Arc::new(config);
    let metrics = Arc::new(Metrics::new());
    memory_log::announce(&config.memory, &config.capacity);
    metrics.set_memory_budget(&config.memory);
    let tls = peer_tls(&config, &metrics).await?;
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let (fresh, boot_nonce) = (MemberId(draw()), draw());
    let dir = match DataDir::open_unless_retired(&fs, &config.data_dir, fresh, &config.retirement) {
        Ok(dir) => dir,
        Err(error) => match faulted::standing_of_damage(&error, fresh, boot_nonce) {
            Some(standing) => return run_faulted((config, metrics, tls), standing).await,
            None => return Err(error.into()),
        },
    };
    check_owner(&dir, &config)?;
    // Set before any service answers, so that the first status does not show member id 0.
    let (standing, standings) = watch::channel(standing_of(&dir, boot_nonce));
    let dir = Arc::new(Mutex::new(dir));
    let node = Arc::new(ArcSwapOption::empty());
    let (commands, queue) = mpsc::channel(LIFECYCLE_CAPACITY);
    let peers = PeerService::default();
    let stop = CancellationToken::new();
    let discovery = Discovery::new(
        config.peers_dns.as_ref().map(|dns| dns.name.clone()),
        config.dns_server,
        config.peers_dns.as_ref().map_or(outrigger_settings::PEER_PORT, |dns| dns.port),
        Box::new(RememberOnDisk::new(Arc::clone(&dir))),
    );
    let discovery = Arc::new(discovery.with_peers(config.peers.clone()));
    let services = Services {
        audit: AuditLog::start(config.audit.as_ref(), &config.name, &metrics)?,
        config: Arc::clone(&config),
        member: ProcessHandle::new(Arc::clone(&node), standings),
        metrics: Arc::clone(&metrics),
        peers: peers.clone(),
        commands,
        tls: tls.clone(),
        application: ApplicationAdmin::new(Dialer::new(Arc::clone(&discovery), tls.clone())),
        stop: CancellationToken::new(),
    };
    spawn_background_tasks(&services);
    let open = services.open().await?;
    let life = Lifecycle {
        dialer: Dialer::new(Arc::clone(&discovery), tls),
        config: Arc::clone(&config),
        fs,
        dir,
        discovery,
        peers,
        node,
        standing,
        metrics,
        boot_nonce,
        stop: stop.clone(),
    };
    let life = tokio::spawn(life.run(queue));
    live(open, life, &stop, config.exit_with_stdin).await
}

/// Starts the tasks that run for as long as the process does.
fn spawn_background_tasks(Services { config, member, metrics, audit, .. }: &Services) {
    tokio::spawn(record_changes(member.clone(), audit.clone()));
    if let Some(retention) = config.retention {
        tokio::spawn(compactor::run(
            member.clone(),
            audit.clone(),
            retention,
            config.quota_bytes,
            config.max_request_bytes,
        ));
    }
    if let Some(limit_bytes) = config.memory.limit_bytes {
        tokio::spawn(memory_log::watch_keyspace(member.clone(), limit_bytes));
    }
    // Also without an application port: any member may lead while a command is held.
    tokio::spawn(app_hold::run(member.clone()));
    if config.has_app {
        tokio::spawn(app_limit::run(member.clone(), config.app_limit_bytes));
        tokio::spawn(app_replica::raise_when_due(
            member.clone(),
            Arc::clone(metrics),
            config.app_raise_version_after,
        ));
    }
    if config.listen_app.is_some() {
        tokio::spawn(app_replay::run(member.clone(), Arc::clone(metrics)));
        tokio::spawn(app_replica::report(member.clone(), Arc::clone(metrics)));
    }
}

/// Runs the services without a member, to report that the disk's identity cannot be read.
async fn run_faulted(
    (config, metrics, tls): (Arc<Config>, Arc<Metrics>, Option<Arc<PeerTls>>),
    standing: ProcessState,
) -> anyhow::Result<()> {
    tracing::error!(fault = standing.fault, "this member's disk cannot be used; it neither votes nor serves");
    let (_standing, standings) = watch::channel(standing);
    let (commands, mut queue) = mpsc::channel(LIFECYCLE_CAPACITY);
    let exit_with_stdin = config.exit_with_stdin;
    let services = Services {
        audit: AuditLog::start(config.audit.as_ref(), &config.name, &metrics)?,
        config,
        member: ProcessHandle::new(Arc::default(), standings),
        metrics,
        peers: PeerService::default(),
        commands,
        tls,
        application: ApplicationAdmin::default(),
        stop: CancellationToken::new(),
    };
    let open = services.open().await?;
    let stop = CancellationToken::new();
    let told = stop.clone();
    let life = tokio::spawn(async move {
        faulted::stay(&told, &mut queue).await;
        Ok(())
    });
    live(open, life, &stop, exit_with_stdin).await
}

/// Serves until the lifecycle ends or the process is told to stop, then closes the services; `stop` ends the lifecycle.
async fn live(
    open: OpenServices,
    mut life: JoinHandle<Result<(), LifecycleError>>,
    stop: &CancellationToken,
    exit_with_stdin: bool,
) -> anyhow::Result<()> {
    let OpenServices { mut servers, clients, audit, stop: listeners_stop } = open;
    let lived = tokio::select! {
        lived = &mut life => lived?,
        failed = servers.join_next() => {
            let failed = failed.unwrap_or(Ok(Ok(())));
            failed.context("a listener's task failed")?.context("a listener stopped unexpectedly")?;
            anyhow::bail!("a listener stopped unexpectedly")
        }
        told = told_to_stop(exit_with_stdin) => {
            told?;
            clients.stop.cancel();
            if tokio::time::timeout(CLOSE_TIMEOUT, clients.closed.cancelled()).await.is_err() {
                tracing::debug!("some clients' calls were still in flight");
            }
            stop.cancel();
            life.await?
        }
    };
    listeners_stop.cancel();
    let closed = async { while servers.join_next().await.is_some() {} };
    if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
        tracing::debug!("some calls were still in flight");
    }
    audit.close().await;
    lived?;
    tracing::info!("stopped");
    Ok(())
}
