//! A cluster of real `outrigger` processes: its DNS zone, its founding by hand through the Admin service, its faults.
//!
//! The test does the operator's work, so that it can leave out any step or do it wrong.

use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{StatusRequest, StatusResponse};
use tonic::transport::Channel;

use crate::addresses::AddressRange;
use crate::client_pki::ClientPki;
use crate::dns::DnsServer;
use crate::etcd_wire::{Client, lazy_channel};
use crate::process::{Process, Spec};
use crate::{binaries, wait};

mod fail_points;
mod founding;
mod idle;
mod learners;
mod probes;
mod requests;
mod tls;

pub use tls::OPERATOR;

/// Clients' port.
pub const CLIENT_PORT: u16 = 2379;
/// Peers' and the admin's port.
pub const PEER_PORT: u16 = 2380;
/// Probes' and metrics' port.
pub const HTTP_PORT: u16 = 2381;

/// The port of an application with a state machine of its own.
const APP_PORT: u16 = 2382;

/// Deadline of one step of a founding, and of an election; generous, so that a loaded machine does not fail a test.
pub const STEP: Duration = Duration::from_secs(60);

/// One member: where it is, and its process while it runs.
#[derive(Debug)]
pub struct ClusterMember {
    /// `<cluster>-<ordinal>`.
    pub name: String,
    /// Its IP address.
    pub address: Ipv4Addr,
    /// Its data directory.
    pub data: PathBuf,
    /// `None` before the first start and while it is down.
    pub process: Option<Process>,
    /// Whether the roster admits it as a permanent learner.
    is_learner: bool,
    /// Whether it is started with `--arbiter`.
    pub is_arbiter: bool,
    /// `None` while its peer port is plaintext.
    tls: Option<tls::PeerTls>,
    /// `None` while its client port is plaintext.
    client_pki: Option<Arc<ClientPki>>,
}

impl ClusterMember {
    /// Where clients reach it.
    #[must_use]
    pub const fn client(&self) -> SocketAddr {
        SocketAddr::V4(std::net::SocketAddrV4::new(self.address, CLIENT_PORT))
    }

    /// Where peers and the admin reach it.
    #[must_use]
    pub const fn peer(&self) -> SocketAddr {
        SocketAddr::V4(std::net::SocketAddrV4::new(self.address, PEER_PORT))
    }

    /// Where probes reach it.
    #[must_use]
    pub const fn http(&self) -> SocketAddr {
        SocketAddr::V4(std::net::SocketAddrV4::new(self.address, HTTP_PORT))
    }

    /// Where its application reaches it.
    #[must_use]
    pub const fn app(&self) -> SocketAddr {
        SocketAddr::V4(std::net::SocketAddrV4::new(self.address, APP_PORT))
    }

    /// Its running process.
    ///
    /// # Errors
    /// When it is down.
    pub fn process(&mut self) -> Result<&mut Process> {
        let name = &self.name;
        self.process.as_mut().with_context(|| format!("{name} is down"))
    }

    /// A client of its admin service.
    ///
    /// # Errors
    /// Never for an address of this form.
    pub fn admin(&self) -> Result<AdminClient<Channel>> {
        let address = self.tls.as_ref().map_or(self.peer(), |tls| tls.proxy);
        let channel = lazy_channel(address).context("making an admin channel")?;
        Ok(AdminClient::new(channel).max_decoding_message_size(256 << 20))
    }

    /// A client of its etcd API. With client TLS, it has the certificate of `root`.
    ///
    /// # Errors
    /// When that certificate cannot be read.
    pub fn etcd(&self) -> Result<Client> {
        match &self.client_pki {
            Some(pki) => Ok(Client::on(pki.channel(self.client(), Some("root"))?)),
            None => Client::lazy(self.client()).context("making a client"),
        }
    }

    /// Its status, from the Admin service.
    ///
    /// # Errors
    /// When it does not answer within a second.
    pub async fn status(&self) -> Result<StatusResponse> {
        let mut request = tonic::Request::new(StatusRequest {});
        request.set_timeout(Duration::from_secs(1));
        let mut admin = self.admin()?;
        let answer = tokio::time::timeout(Duration::from_secs(1), admin.status(request)).await;
        let answer = answer.with_context(|| format!("{} does not answer", self.name))?;
        Ok(answer.with_context(|| format!("the status of {}", self.name))?.into_inner())
    }
}

/// A cluster that a test founds by hand; all its processes end on drop.
#[derive(Debug)]
pub struct Cluster {
    /// Its loopback range.
    pub range: AddressRange,
    /// The DNS server of its zone.
    pub dns: DnsServer,
    /// Its members by ordinal, also those that are down.
    pub members: Vec<ClusterMember>,
    /// Extra flags for every member that is started from now on.
    pub extra_flags: Vec<String>,
    /// Extra environment variables for every member that is started from now on.
    pub extra_environment: Vec<(OsString, OsString)>,
    /// Whether members that are started from now on have a port for applications.
    pub has_apps: bool,
    /// Whether members that are started from now on run the test build and follow fail points.
    pub has_fail_points: bool,
    /// Whether the members leave their peer port to a [`crate::delay::Relay`].
    pub is_relayed: bool,
    /// The zone of the headless service; a test that renames the members' hosts changes it and publishes again.
    pub zone: String,
    /// The executable that members run which are started from now on.
    pub program: PathBuf,
    name: String,
    folder: PathBuf,
}

impl Cluster {
    /// Lays out `size` members of `program` with data below `folder`, and their DNS zone; starts no member yet.
    ///
    /// # Errors
    /// When no loopback range is free, or the DNS port is taken.
    pub async fn prepare(program: &Path, folder: &Path, size: u8) -> Result<Self> {
        Self::prepare_on(AddressRange::claim()?, program, folder, size).await
    }

    /// As [`Cluster::prepare`], on a given address range, so that existing data keeps its addresses.
    ///
    /// # Errors
    /// When the DNS port is taken.
    pub async fn prepare_on(range: AddressRange, program: &Path, folder: &Path, size: u8) -> Result<Self> {
        let dns = DnsServer::start(range.dns()).await?;
        let mut cluster = Self {
            range,
            dns,
            members: Vec::new(),
            extra_flags: Vec::new(),
            extra_environment: Vec::new(),
            has_apps: false,
            has_fail_points: false,
            is_relayed: false,
            zone: "orders-peers.test".to_owned(),
            name: "orders".to_owned(),
            program: program.to_owned(),
            folder: folder.to_owned(),
        };
        for ordinal in 0..size {
            cluster.add_member(ordinal);
        }
        cluster.publish()?;
        Ok(cluster)
    }

    /// Starts, founds and forms a cluster of `size` members, and waits until every member serves clients.
    ///
    /// # Errors
    /// When a step is not seen in time; the text carries the logs' ends.
    pub async fn start(program: &Path, folder: &Path, size: u8) -> Result<Self> {
        let mut cluster = Self::prepare(program, folder, size).await?;
        cluster.spawn_all()?;
        cluster.found_and_form().await?;
        Ok(cluster)
    }

    /// The domain name of a member.
    #[must_use]
    pub fn host(&self, member: &ClusterMember) -> String {
        format!("{}.{}", member.name, self.zone)
    }

    /// Lays out one more member, without DNS records and without starting it; gives its place in `members`.
    pub fn add_member(&mut self, ordinal: u8) -> usize {
        self.lay_out(format!("{}-{ordinal}", self.name), ordinal)
    }

    fn lay_out(&mut self, name: String, slot: u8) -> usize {
        self.members.push(ClusterMember {
            address: self.range.address(slot + 1),
            data: self.folder.join(&name),
            name,
            process: None,
            is_learner: false,
            is_arbiter: false,
            tls: None,
            client_pki: None,
        });
        self.members.len() - 1
    }

    /// Publishes what a headless service would: each member's address, and the voters in the zone's addresses and SRV records.
    ///
    /// # Errors
    /// When a name is no domain name.
    pub fn publish(&self) -> Result<()> {
        let mut services = Vec::new();
        let mut addresses = Vec::new();
        for member in &self.members {
            let host = self.host(member);
            self.dns.set_addresses(&host, &[member.address])?;
            if !member.is_learner {
                addresses.push(member.address);
                services.push((host, PEER_PORT));
            }
        }
        self.dns.set_addresses(&self.zone, &addresses)?;
        self.dns.set_services(&format!("_peer._tcp.{}", self.zone), &services)
    }

    /// Starts the process of one member.
    ///
    /// # Errors
    /// When it is running already, or cannot be started.
    pub fn spawn(&mut self, place: usize) -> Result<()> {
        let size = self.members.iter().filter(|member| !member.is_learner).count();
        let spec = self.spec(place, size)?;
        let has_fail_points = self.has_fail_points;
        let member = self.member_mut(place)?;
        if member.process.as_mut().is_some_and(Process::is_running) {
            bail!("{} is running already", member.name);
        }
        if has_fail_points {
            return member.spawn_with_fail_points(Spec { program: binaries::with_test_hooks()?, ..spec });
        }
        member.process = Some(Process::spawn(spec)?);
        Ok(())
    }

    /// What [`Cluster::spawn`] starts; tests that want a wrong flag change it first.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn spec(&self, place: usize, size: usize) -> Result<Spec> {
        let member = self.members.get(place).with_context(|| format!("no member {place}"))?;
        let log = self.folder.join(format!("{}.log", member.name));
        let scheme = if member.client_pki.is_some() { "https" } else { "http" };
        let (peer_port, peers) = if self.is_relayed {
            (crate::delay::RELAYED_PORT, format!("{}:{PEER_PORT}", self.zone))
        } else {
            (PEER_PORT, self.zone.clone())
        };
        let mut spec = Spec::new(&member.name, &self.program, log)
            .argument("run")
            .flag("--name", member.name.as_str())
            .flag("--data-dir", member.data.as_os_str())
            .flag("--listen-client", member.client().to_string())
            .flag("--listen-peer", format!("{}:{peer_port}", member.address))
            .flag("--listen-http", member.http().to_string())
            .flag("--advertise-peer", format!("{}:{PEER_PORT}", self.host(member)))
            .flag("--advertise-client", format!("{scheme}://{}", member.client()))
            .flag("--peers-dns", peers)
            .flag("--dns-server", self.dns.address().to_string())
            .flag("--cluster-size", size.to_string())
            .flag("--heartbeat-interval", "100ms")
            .flag("--election-timeout", "1s")
            .argument("--exit-with-stdin");
        spec.environment.clone_from(&self.extra_environment);
        if let Some(tls) = &member.tls {
            spec = spec.flag("--peer-tls-dir", &tls.folder).flag("--peer-tls-name", &member.name);
        }
        if let Some(pki) = &member.client_pki {
            spec =
                spec.flag("--cert-file", pki.path("server.crt")).flag("--key-file", pki.path("server.key"));
        }
        let spec = if self.has_apps { spec.flag("--listen-app", member.app().to_string()) } else { spec };
        let spec = if member.is_arbiter { spec.argument("--arbiter") } else { spec };
        Ok(self.extra_flags.iter().fold(spec, |spec, flag| spec.argument(flag)))
    }

    /// Waits until every running member answers a linearizable read.
    ///
    /// # Errors
    /// When a member does not answer in time.
    pub async fn serving(&self) -> Result<()> {
        for member in self.members.iter().filter(|member| member.process.is_some()) {
            let mut client = member.etcd()?;
            let probe = async || Ok(client.probe().await?);
            self.seen(&format!("an answer of {}", member.name), probe).await?;
        }
        Ok(())
    }

    /// Waits for a leader, and returns its place in `members`.
    ///
    /// # Errors
    /// When no member leads in time.
    pub async fn leader(&self) -> Result<usize> {
        let probe = async || {
            let status = self.leader_status().await?;
            let place = self.members.iter().position(|member| member.name == status.name);
            place.with_context(|| format!("the leader {} is none of ours", status.name))
        };
        self.seen("a leader", probe).await
    }

    /// The status of the leader; if two members say that they lead, of the one with the higher term.
    ///
    /// # Errors
    /// When no member says so now.
    pub async fn leader_status(&self) -> Result<StatusResponse> {
        let mut found: Option<StatusResponse> = None;
        for member in self.members.iter().filter(|member| member.process.is_some()) {
            let Ok(status) = member.status().await else { continue };
            let leads = status.member_id != 0 && status.leader_id == status.member_id;
            if leads && found.as_ref().is_none_or(|best| best.term < status.term) {
                found = Some(status);
            }
        }
        found.context("no member says that it leads")
    }

    /// Moves all members, which must be down, to addresses in `range`, and returns the old range, which still has the DNS server.
    ///
    /// The DNS records do not change until [`Cluster::publish`].
    ///
    /// # Errors
    /// When a member is running.
    pub fn move_to(&mut self, range: AddressRange) -> Result<AddressRange> {
        for member in &mut self.members {
            ensure!(member.process.is_none(), "{} is running: kill it first", member.name);
            let [_, _, _, last] = member.address.octets();
            member.address = range.address(last);
        }
        Ok(std::mem::replace(&mut self.range, range))
    }

    /// `kill -9` of every member.
    ///
    /// # Errors
    /// When one is down already.
    pub fn kill_all(&mut self) -> Result<()> {
        (0..self.members.len()).try_for_each(|place| self.kill(place))
    }

    /// Starts every member.
    ///
    /// # Errors
    /// When one is running already, or cannot be started.
    pub fn spawn_all(&mut self) -> Result<()> {
        (0..self.members.len()).try_for_each(|place| self.spawn(place))
    }

    /// `kill -9` of one member.
    ///
    /// # Errors
    /// When it is down already.
    pub fn kill(&mut self, place: usize) -> Result<()> {
        let member = self.member_mut(place)?;
        member.process()?.kill()?;
        member.process = None;
        Ok(())
    }

    /// Removes the data directory of a member that is down, as a lost volume does.
    ///
    /// # Errors
    /// When it is running, or the directory cannot be removed.
    pub fn wipe(&mut self, place: usize) -> Result<()> {
        let member = self.member_mut(place)?;
        ensure!(member.process.is_none(), "{} is running: kill it first", member.name);
        fs::remove_dir_all(&member.data).with_context(|| format!("wiping {}", member.data.display()))
    }

    /// Where clients reach the members, by ordinal.
    #[must_use]
    pub fn endpoints(&self) -> Vec<SocketAddr> {
        self.members.iter().map(ClusterMember::client).collect()
    }

    /// One member.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn member(&self, place: usize) -> Result<&ClusterMember> {
        self.members.get(place).with_context(|| format!("no member {place}"))
    }

    /// One member, to act on.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn member_mut(&mut self, place: usize) -> Result<&mut ClusterMember> {
        self.members.get_mut(place).with_context(|| format!("no member {place}"))
    }

    /// Ends all members and gives the range back, for a later start on the same addresses.
    ///
    /// # Errors
    /// When the DNS server cannot be stopped.
    pub async fn into_range(mut self) -> Result<AddressRange> {
        self.members.clear();
        self.dns.stop().await?;
        Ok(self.range)
    }

    /// Waits up to [`STEP`] until `probe` succeeds; fails at once when a member's process has ended.
    ///
    /// # Errors
    /// When `probe` does not succeed in time; the text carries the logs' ends.
    pub async fn seen<T, F>(&self, what: &str, mut probe: F) -> Result<T>
    where
        F: AsyncFnMut() -> Result<T>,
    {
        let running = || self.members.iter().filter_map(|member| member.process.as_ref());
        let seen = wait::until_ok(what, STEP, async || {
            match (probe().await, running().find(|one| one.has_ended())) {
                (Ok(value), _) => Ok(Ok(value)),
                (Err(reason), None) => Err(reason),
                (Err(reason), Some(ended)) => Ok(Err(
                    reason.context(format!("waiting for {what}, but {} has ended", ended.spec().name))
                )),
            }
        });
        seen.await
            .flatten()
            .with_context(|| running().map(|process| process.log_tail(15)).collect::<Vec<_>>().join("\n"))
    }
}
