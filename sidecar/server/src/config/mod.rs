//! The settings of `outrigger run`, from flags, the environment, a YAML file and defaults, checked before anything is
//! opened.
//!
//! One table ([`SETTINGS`]) gives every setting its flag, its variable (`OUTRIGGER_` and the flag in capitals), its key in
//! the file, its default and its help.

mod layers;
pub(crate) mod parse;
mod resolve;
mod run_args;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use layers::{Layers, Source};
use outrigger_core::auto_compaction::Retention;
pub use outrigger_settings::flags::SETTINGS;
use outrigger_storage::identity::Retirement;
pub use parse::LogFormat;
pub use run_args::RunArgs;

use crate::api::auth::AuthSettings;
use crate::api::etcd::{Capacity, GatewaySettings};
use crate::api::{HttpAccess, Identity};
use crate::audit::AuditSettings;
use crate::memory::{Budget, Cgroup};
use crate::net::tls::ClientTlsSettings;

/// Every setting of a member, checked, but not yet opened, resolved or bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The member's name: the pod's.
    pub name: String,
    /// The directory of the log, the snapshots and the identity.
    pub data_dir: PathBuf,
    /// The client port.
    pub listen_client: SocketAddr,
    /// The peer and admin port.
    pub listen_peer: SocketAddr,
    /// The HTTP port.
    pub listen_http: SocketAddr,
    /// The application's port, on loopback; `None` if there is none.
    pub listen_app: Option<SocketAddr>,
    /// Whether the cluster has an application with its own state machine, although this member may have no replica.
    pub has_app: bool,
    /// Whether this member leads only while no other voter can.
    pub is_arbiter: bool,
    /// `host:port` under which peers reach this member.
    pub advertise_peer: String,
    /// URL under which clients reach this member.
    pub advertise_client: String,
    /// The DNS name that resolves to the seeds; `None` if the member is alone, or knows the others from its log.
    pub peers_dns: Option<PeersDns>,
    /// The `host:port` of the seeds, sorted; empty unless they are listed instead of `peers_dns`.
    pub peers: Vec<String>,
    /// The DNS server to ask; `None`: the system's.
    pub dns_server: Option<SocketAddr>,
    /// The files of the peer port's certificate, key and authorities; `None` for a port without TLS.
    pub peer_tls: Option<outrigger_tls::Source>,
    /// TLS on the client port; `None` for plaintext.
    pub client_tls: Option<ClientTlsSettings>,
    /// Who is served from other hosts without credentials.
    pub unauthenticated: Unauthenticated,
    /// Tokens, password hashing and the local user.
    pub auth: AuthSettings,
    /// The audit log; `None` if it is off.
    pub audit: Option<AuditSettings>,
    /// Limits and intervals of the client port.
    pub capacity: Capacity,
    /// The sizes of the buffers and of the value cache.
    pub memory: Budget,
    /// Which HTTP requests the client port accepts.
    pub gateway: GatewaySettings,
    /// The file with the token that allows changes on the HTTP port; without a file, no change is allowed there.
    pub http_token_file: Option<PathBuf>,
    /// The number of members that the cluster is founded with.
    pub cluster_size: u32,
    /// Founding by hand: `Some(n)` founds the cluster once n members, this one included, answer with empty disks.
    ///
    /// It has no effect on a founded disk.
    pub found: Option<u32>,
    /// The snapshot that a founding begins with, and how many revisions after it, if that is given.
    pub restore: Option<(PathBuf, Option<i64>)>,
    /// The keys of that snapshot that the cluster does not get.
    pub restore_exclusions: crate::etcd_file::Exclusions,
    /// The clusters that a recovery has replaced.
    pub retirement: Retirement,
    /// The length of a tick.
    pub heartbeat_interval: Duration,
    /// Ticks of silence until an election.
    pub election_ticks: u32,
    /// How long a proposal, a read or an admin request may wait for its answer.
    pub request_timeout: Duration,
    /// How long all members must have understood a higher feature level before the cluster's is raised, in ticks.
    pub raise_level_after_ticks: u64,
    /// A snapshot is taken when the entries since the last one are larger than this and than the last snapshot.
    pub snapshot_every_bytes: u64,
    /// Size of a log segment.
    pub wal_segment_bytes: u64,
    /// Largest client request.
    pub max_request_bytes: usize,
    /// How large the key space may grow, with its history; never 0.
    pub quota_bytes: u64,
    /// How large the log of the application's commands may grow.
    pub app_limit_bytes: u64,
    /// Whether the application's results and states are compared with those of other members.
    pub app_detect_divergence: bool,
    /// After how many commands a newly connected application saves its state; 0 if only their size counts.
    pub app_save_after_commands: u32,
    /// How long all replicas must support a higher version before it is raised; `None` for only on command.
    pub app_raise_version_after: Option<Duration>,
    /// How much history is kept; `None` for all.
    pub retention: Option<Retention>,
    /// The filter of the log output.
    pub log_level: String,
    /// The format of the log output.
    pub log_format: LogFormat,
    /// Threads of the runtime.
    pub worker_threads: usize,
    /// Stop as on SIGTERM once standard input ends.
    pub exit_with_stdin: bool,
}

/// The ports that serve other hosts without credentials. Connections to a loopback address never need any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unauthenticated {
    /// The client port while authentication is disabled, and reads under `/cluster` on the HTTP port.
    pub clients: bool,
    /// The peer port, if it has no certificates.
    pub peers: bool,
}

/// The headless service's name and the port of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeersDns {
    /// A DNS name that resolves to every pod.
    pub name: String,
    /// The peer port of all of them.
    pub port: u16,
}

impl Config {
    /// Reads the settings from flags, then the environment, then the file, then defaults.
    ///
    /// # Errors
    /// All invalid settings, not only the first, each with its source, its value and the fix.
    pub fn load(args: &RunArgs) -> Result<Self, ConfigErrors> {
        let layers = Layers::read(args, |name| std::env::var(name).ok())?;
        Self::from_layers(&layers.in_cgroup(Cgroup::own().and_then(|cgroup| cgroup.limit_bytes())))
    }

    /// The request timeout in ticks.
    #[must_use]
    pub fn request_ticks(&self) -> u32 {
        resolve::ticks(self.request_timeout, self.heartbeat_interval)
    }

    /// What requests under `/cluster` require on the HTTP port.
    #[must_use]
    pub fn http_access(&self) -> HttpAccess {
        HttpAccess {
            token_file: self.http_token_file.clone(),
            socket: self.data_dir.join(outrigger_dial::admin_socket::NAME),
            other_hosts_may_read: self.unauthenticated.clients,
        }
    }

    /// The part of the configuration that the services show.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity {
            name: self.name.clone(),
            peer_address: self.advertise_peer.clone(),
            peer_scheme: if self.peer_tls.is_some() { "https" } else { "http" },
            client_url: self.advertise_client.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            heartbeat_interval: self.heartbeat_interval,
            election_ticks: self.election_ticks,
            cluster_size: self.cluster_size,
            quota_bytes: self.quota_bytes,
            limits: outrigger_proto::v1::Limits {
                memory_bytes: self.memory.limit_bytes.unwrap_or(0),
                request_bytes: self.max_request_bytes as u64,
                txn_ops: self.capacity.max_txn_ops as u64,
                cluster_size: self.cluster_size,
            },
        }
    }
}

/// An error in the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A setting's value is not usable.
    #[error("--{flag} {value:?} (from {origin}): {problem}; {fix}")]
    Invalid {
        /// The setting.
        flag: &'static str,
        /// Where the value came from.
        origin: String,
        /// The value.
        value: String,
        /// What is wrong with it.
        problem: String,
        /// How to fix it.
        fix: String,
    },
    /// A setting that has no default was given nowhere.
    #[error("--{flag} is not given: set the flag, {variable}, or `{flag}:` in the file; {fix}")]
    Missing {
        /// The setting.
        flag: &'static str,
        /// Its variable.
        variable: &'static str,
        /// How to fix it.
        fix: &'static str,
    },
    /// The file cannot be read.
    #[error("--config {path:?}: {problem}; check that the file exists and may be read")]
    UnreadableFile {
        /// The file's path.
        path: String,
        /// The system's error.
        problem: String,
    },
    /// The file is not a flat YAML map.
    #[error(
        "--config {path:?}: {problem}; write one `setting: value` a line, as `outrigger run --help` lists them"
    )]
    MalformedFile {
        /// The file's path.
        path: String,
        /// What is wrong with it.
        problem: String,
    },
    /// The file has a key that is no setting.
    #[error("--config {path:?}: `{key}` is not a setting; the nearest is `{nearest}`")]
    UnknownKey {
        /// The file's path.
        path: String,
        /// The unknown key.
        key: String,
        /// The most similar setting.
        nearest: &'static str,
    },
}

/// All errors in the configuration, shown one a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl std::fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (place, error) in self.0.iter().enumerate() {
            let separator = if place == 0 { "" } else { "\n" };
            write!(f, "{separator}{error}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}

#[cfg(test)]
mod tests;
