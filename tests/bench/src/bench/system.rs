//! A common interface to the measured systems: endpoints, pids, the leader, kills and restarts.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::client_pki::ClientPki;
use outrigger_tests::cluster::{Cluster, ClusterMember};
use outrigger_tests::etcd_cluster::{EtcdCluster, Settings};
use outrigger_tests::etcd_wire::{Client, is_leader};
use outrigger_tests::process::Process;
use outrigger_tests::{http1, wait};

use crate::load::Action;

/// Members of every measured cluster.
pub(super) const MEMBERS: u8 = 3;

/// Deadline of a clean stop.
const STOP: Duration = Duration::from_secs(60);

/// Which system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// The real etcd.
    Etcd,
    /// This project.
    Outrigger,
}

/// A system and its executable.
#[derive(Clone, Debug)]
pub struct Side {
    /// The system.
    pub kind: Kind,
    /// Its executable.
    pub program: PathBuf,
    /// What the table calls it, with its version.
    pub title: String,
}

impl Side {
    /// Asks the executable for its version; `remark` follows it in the title.
    ///
    /// # Errors
    /// When the executable prints no version.
    pub fn new(kind: Kind, program: PathBuf, remark: &str) -> Result<Self> {
        let output = Command::new(&program)
            .arg("--version")
            .output()
            .with_context(|| format!("asking {} for its version", program.display()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.lines().next().and_then(|line| line.split_whitespace().last());
        let version = version.with_context(|| format!("{} tells no version", program.display()))?;
        let name = match kind {
            Kind::Etcd => "etcd",
            Kind::Outrigger => "outrigger",
        };
        Ok(Self { kind, program, title: format!("{name} {version}{remark}") })
    }
}

/// Who presents a certificate on the client port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    /// Only the member.
    Server,
    /// The client too.
    Mutual,
}

impl Tls {
    /// The flags besides the server certificate, which are the same for both systems.
    #[must_use]
    pub fn flags(self, pki: &ClientPki) -> Vec<String> {
        match self {
            Self::Server => Vec::new(),
            Self::Mutual => {
                vec![format!("--trusted-ca-file={}", pki.path("ca.crt")), "--client-cert-auth".to_owned()]
            }
        }
    }
}

/// A member's WAL syncs since it started.
#[derive(Clone, Copy, Debug)]
pub(super) struct WalSyncs {
    pub(super) count: f64,
    pub(super) seconds: f64,
}

/// A running cluster of either kind.
#[derive(Debug)]
pub enum System {
    /// The real etcd.
    Etcd(Box<EtcdCluster>),
    /// This project.
    Outrigger(Box<Cluster>),
}

impl System {
    /// Starts a new cluster, and waits until every member serves.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn start(side: &Side, folder: &Path) -> Result<Self> {
        Ok(match side.kind {
            Kind::Etcd => Self::Etcd(Box::new(EtcdCluster::start(&side.program, folder, MEMBERS).await?)),
            Kind::Outrigger => {
                Self::Outrigger(Box::new(Cluster::start(&side.program, folder, MEMBERS).await?))
            }
        })
    }

    /// As [`System::start`], with TLS on the client port. Also returns the CA, which has issued `root` a client certificate.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn start_with_tls(side: &Side, folder: &Path, tls: Tls) -> Result<(Self, Arc<ClientPki>)> {
        match side.kind {
            Kind::Etcd => {
                let pki = Arc::new(ClientPki::new(&folder.join("client-tls"))?);
                let settings =
                    Settings { flags: tls.flags(&pki), tls: Some(Arc::clone(&pki)), is_relayed: false };
                let range = AddressRange::claim()?;
                let cluster =
                    EtcdCluster::start_with(range, &side.program, folder, MEMBERS, settings).await?;
                Ok((Self::Etcd(Box::new(cluster)), pki))
            }
            Kind::Outrigger => {
                let mut cluster = Cluster::prepare(&side.program, folder, MEMBERS).await?;
                let pki = cluster.enable_client_tls()?;
                cluster.extra_flags.extend(tls.flags(&pki));
                cluster.spawn_all()?;
                cluster.found_and_form().await?;
                Ok((Self::Outrigger(Box::new(cluster)), pki))
            }
        }
    }

    /// Starts members on the data and the addresses of a stopped cluster, and waits until every member serves.
    ///
    /// # Errors
    /// When they do not come up.
    pub async fn start_again(side: &Side, range: AddressRange, folder: &Path) -> Result<Self> {
        Ok(match side.kind {
            Kind::Etcd => {
                let cluster = EtcdCluster::start_on(range, &side.program, folder, MEMBERS).await?;
                Self::Etcd(Box::new(cluster))
            }
            Kind::Outrigger => {
                let mut cluster = Cluster::prepare_on(range, &side.program, folder, MEMBERS).await?;
                cluster.spawn_all()?;
                cluster.serving().await?;
                Self::Outrigger(Box::new(cluster))
            }
        })
    }

    /// Stops every member with SIGTERM, and returns the addresses.
    ///
    /// # Errors
    /// When a member does not end.
    pub async fn stop(mut self) -> Result<AddressRange> {
        for process in self.processes_mut() {
            process.terminate(STOP).await?;
        }
        match self {
            Self::Etcd(cluster) => Ok(cluster.into_range()),
            Self::Outrigger(cluster) => cluster.into_range().await,
        }
    }

    /// Where clients reach the members.
    #[must_use]
    pub fn endpoints(&self) -> Vec<SocketAddr> {
        match self {
            Self::Etcd(cluster) => cluster.endpoints(),
            Self::Outrigger(cluster) => cluster.endpoints(),
        }
    }

    /// Where clients reach the members for this.
    #[must_use]
    pub fn endpoints_for(&self, action: Action) -> Vec<SocketAddr> {
        match self {
            Self::Outrigger(cluster) if action == Action::Command => {
                cluster.members.iter().map(ClusterMember::app).collect()
            }
            Self::Etcd(_) | Self::Outrigger(_) => self.endpoints(),
        }
    }

    /// The members' pids.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        match self {
            Self::Etcd(cluster) => cluster.processes().iter().map(Process::pid).collect(),
            Self::Outrigger(cluster) => {
                cluster.members.iter().filter_map(|member| Some(member.process.as_ref()?.pid())).collect()
            }
        }
    }

    fn processes_mut(&mut self) -> Vec<&mut Process> {
        match self {
            Self::Etcd(cluster) => cluster.processes_mut().iter_mut().collect(),
            Self::Outrigger(cluster) => {
                cluster.members.iter_mut().filter_map(|member| member.process.as_mut()).collect()
            }
        }
    }

    /// The ordinal of the leader, asked through the etcd API of each member.
    ///
    /// # Errors
    /// When no member says that it leads.
    pub async fn leader(&self) -> Result<usize> {
        wait::until("a leader", Duration::from_secs(60), async || {
            for (ordinal, endpoint) in self.endpoints().into_iter().enumerate() {
                let status = Client::lazy(endpoint).ok()?.status(Duration::from_secs(1)).await;
                if status.is_ok_and(|status| is_leader(&status)) {
                    return Some(ordinal);
                }
            }
            None
        })
        .await
    }

    /// Where clients reach the leader.
    ///
    /// # Errors
    /// As for [`System::leader`].
    pub async fn leader_endpoint(&self) -> Result<SocketAddr> {
        let leader = self.leader().await?;
        self.endpoints().get(leader).copied().context("the leader's address")
    }

    /// The leader's pid.
    ///
    /// # Errors
    /// As for [`System::leader`].
    pub async fn leader_pid(&self) -> Result<u32> {
        let leader = self.leader().await?;
        self.pids().get(leader).copied().context("the leader's process")
    }

    /// Reads a member's WAL syncs from its metrics.
    pub(super) async fn wal_syncs(&self, ordinal: usize) -> Result<WalSyncs> {
        let (address, histogram) = match self {
            Self::Etcd(cluster) => (
                *cluster.endpoints().get(ordinal).context("no such member")?,
                "etcd_disk_wal_fsync_duration_seconds",
            ),
            Self::Outrigger(cluster) => (cluster.member(ordinal)?.http(), "outrigger_wal_fsync_seconds"),
        };
        let page = http1::get(address, "/metrics").await?;
        let value = |suffix: &str| {
            let series = format!("{histogram}_{suffix} ");
            let value = page.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok());
            value.with_context(|| format!("{address} has no metric {series}"))
        };
        Ok(WalSyncs { count: value("count")?, seconds: value("sum")? })
    }

    /// SIGSTOP of one member, while all are running.
    pub(super) fn pause(&mut self, ordinal: usize) -> Result<()> {
        self.processes_mut().get_mut(ordinal).context("no such member")?.pause()
    }

    /// `kill -9` of one member.
    ///
    /// # Errors
    /// When it is down already.
    pub fn kill(&mut self, ordinal: usize) -> Result<()> {
        match self {
            Self::Etcd(cluster) => {
                let process = cluster.processes_mut().get_mut(ordinal).context("no such member")?;
                ensure!(process.is_running(), "etcd-{ordinal} is down already");
                process.kill()
            }
            Self::Outrigger(cluster) => cluster.kill(ordinal),
        }
    }

    /// Starts a killed member again and waits until every member serves.
    ///
    /// # Errors
    /// When a member does not serve in time.
    pub async fn revive(&mut self, ordinal: usize) -> Result<()> {
        match self {
            Self::Etcd(cluster) => {
                cluster.restart(ordinal)?;
                cluster.serving().await
            }
            Self::Outrigger(cluster) => {
                cluster.spawn(ordinal)?;
                cluster.serving().await
            }
        }
    }
}
