//! Finds possible members (seeds), and resolves the names of peers in `/etc/hosts` and DNS.
//!
//! DNS never founds a cluster and never creates membership, because its answer may be incomplete. It is only a hint
//! which addresses to ask.

mod hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{RData, RecordType};

/// The SRV records that are asked for first: a headless Service publishes its pods' names there.
const SRV_PREFIX: &str = "_peer._tcp.";
/// Time limit of one attempt: a resolver in the cluster answers within milliseconds or is down.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit of a whole lookup, with its retries and search domains.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a negative answer is cached: a pod that has just appeared must be found soon.
const NEGATIVE_TTL: Duration = Duration::from_millis(250);
/// How long an answer is cached at most: a pod that has moved must be found again.
const POSITIVE_TTL: Duration = Duration::from_secs(30);

/// Why a lookup gave no address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiscoveryError {
    /// Neither `--peers-dns` nor `--peers` was given.
    #[error(
        "no peers are configured: set --peers-dns or --peers, or --found for a cluster of this member alone"
    )]
    NotConfigured,
    /// The name does not exist.
    #[error("DNS says that {name} does not exist (NXDOMAIN)")]
    NoSuchName {
        /// The name.
        name: String,
    },
    /// The name exists and has no address.
    #[error("DNS returned no addresses for {name}: the name exists, but has no address records")]
    Empty {
        /// The name.
        name: String,
    },
    /// DNS did not answer in time.
    #[error("DNS did not answer for {name} within {LOOKUP_TIMEOUT:?}")]
    Timeout {
        /// The name.
        name: String,
    },
    /// The resolver failed otherwise.
    #[error("DNS failed for {name}: {reason}")]
    Failed {
        /// The name.
        name: String,
        /// What the resolver said.
        reason: String,
    },
    /// An address is not `host:port`.
    #[error("{address} is not host:port")]
    Malformed {
        /// The address.
        address: String,
    },
    /// The system has no usable resolver configuration.
    #[error(
        "the system's resolver configuration cannot be used: {reason}; give --dns-server, or add the name to /etc/hosts"
    )]
    NoResolver {
        /// The resolver's error.
        reason: String,
    },
}

/// Remembers the address at which the member of each name was reached last.
///
/// A stale address is harmless, because the handshake names the intended member. An address from DNS is remembered only
/// once the member has answered there: a wrong record must not replace the only way to reach a peer.
pub trait Remember: Send + Sync {
    /// The last addresses of `host`; empty if it was never reached.
    fn recall(&self, host: &str) -> Vec<IpAddr>;
    /// Remembers where `host` was reached now.
    ///
    /// A failure only matters while DNS is silent.
    fn note(&self, host: &str, addresses: &[IpAddr]);
}

/// Remembers addresses until the process ends.
#[derive(Debug, Default)]
pub struct InMemory(Mutex<BTreeMap<String, Vec<IpAddr>>>);

impl Remember for InMemory {
    fn recall(&self, host: &str) -> Vec<IpAddr> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(host).cloned().unwrap_or_default()
    }

    fn note(&self, host: &str, addresses: &[IpAddr]) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(host.to_string(), addresses.to_vec());
    }
}

/// Finds seeds and the addresses of peers.
pub struct Discovery {
    resolver: Result<TokioResolver, DiscoveryError>,
    peers_dns: Option<String>,
    /// Seeds that need no lookup.
    peers: Vec<String>,
    /// The port of seeds for which DNS names none.
    default_port: u16,
    memory: Box<dyn Remember>,
}

impl std::fmt::Debug for Discovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Discovery").field("peers_dns", &self.peers_dns).finish_non_exhaustive()
    }
}

impl Discovery {
    /// Uses `dns_server`, or the system's resolvers; `default_port` is the peers' port where DNS names none.
    #[must_use]
    pub fn new(
        peers_dns: Option<String>,
        dns_server: Option<SocketAddr>,
        default_port: u16,
        memory: Box<dyn Remember>,
    ) -> Self {
        Self { resolver: resolver(dns_server), peers_dns, peers: Vec::new(), default_port, memory }
    }

    /// Uses these sorted `host:port` as the seeds, unless there are none.
    #[must_use]
    pub fn with_peers(self, peers: Vec<String>) -> Self {
        Self { peers, ..self }
    }

    /// The peers' `host:port`, sorted: the listed ones, or SRV targets if the name has any, else its addresses.
    ///
    /// # Errors
    /// [`DiscoveryError`] distinguishes an empty answer, a missing name and no answer.
    pub async fn seeds(&self) -> Result<Vec<String>, DiscoveryError> {
        if !self.peers.is_empty() {
            return Ok(self.peers.clone());
        }
        let name = self.peers_dns.as_deref().ok_or(DiscoveryError::NotConfigured)?;
        match self.service(name).await {
            Ok(targets) if !targets.is_empty() => return Ok(targets),
            // No SRV record is not an error: a plain name with addresses is enough.
            Ok(_) | Err(DiscoveryError::NoSuchName { .. } | DiscoveryError::Empty { .. }) => {}
            Err(error) => {
                // A name in /etc/hosts needs no DNS server.
                if hosts::lookup(name).await.is_empty() {
                    return Err(error);
                }
            }
        }
        let addresses = self.lookup(name).await?;
        Ok(addresses.into_iter().map(|ip| SocketAddr::new(ip, self.default_port).to_string()).collect())
    }

    /// The addresses of `address` (`host:port`) now, or the last one that was reached if DNS has none.
    ///
    /// The answer is not remembered, because DNS may be wrong; see [`Discovery::met`].
    ///
    /// # Errors
    /// [`DiscoveryError`] when neither DNS nor memory has an address.
    pub async fn addresses(&self, address: &str) -> Result<Vec<SocketAddr>, DiscoveryError> {
        if let Ok(literal) = address.parse::<SocketAddr>() {
            return Ok(vec![literal]);
        }
        let malformed = || DiscoveryError::Malformed { address: address.to_string() };
        let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
        let port = port.parse::<u16>().map_err(|_| malformed())?;
        if host.is_empty() {
            return Err(malformed());
        }
        let found = match self.lookup(host).await {
            Ok(found) => found,
            Err(error) => {
                let remembered = self.memory.recall(host);
                if remembered.is_empty() {
                    return Err(error);
                }
                tracing::debug!(host, %error, "dialling the last known address");
                remembered
            }
        };
        Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
    }

    /// Remembers that the intended member of `address` answered at `at` and proved who it is, for times when DNS is
    /// silent.
    pub fn met(&self, address: &str, at: IpAddr) {
        let is_literal = address.parse::<SocketAddr>().is_ok();
        if let Some((host, _)) = address.rsplit_once(':').filter(|_| !is_literal) {
            self.memory.note(host, &[at]);
        }
    }

    /// Drops the cached answer for `address`, because a dial failed and the peer may have moved.
    pub fn forget(&self, address: &str) {
        if let (Ok(resolver), Some((host, _))) = (&self.resolver, address.rsplit_once(':')) {
            resolver.clear_lookup_cache(host, RecordType::A);
            resolver.clear_lookup_cache(host, RecordType::AAAA);
        }
    }

    async fn service(&self, name: &str) -> Result<Vec<String>, DiscoveryError> {
        let resolver = self.resolver.as_ref().map_err(Clone::clone)?;
        let question = format!("{SRV_PREFIX}{name}");
        let answer = bounded(&question, resolver.srv_lookup(question.as_str())).await?;
        let mut targets = BTreeSet::new();
        for record in answer.answers() {
            if let RData::SRV(srv) = &record.data {
                let host = srv.target.to_utf8();
                targets.insert(format!("{}:{}", host.trim_end_matches('.'), srv.port));
            }
        }
        Ok(targets.into_iter().collect())
    }

    async fn lookup(&self, host: &str) -> Result<Vec<IpAddr>, DiscoveryError> {
        if let Ok(literal) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return Ok(vec![literal]);
        }
        let listed = hosts::lookup(host).await;
        if !listed.is_empty() {
            return Ok(listed);
        }
        let resolver = self.resolver.as_ref().map_err(Clone::clone)?;
        let answer = bounded(host, resolver.lookup_ip(host)).await?;
        let found: BTreeSet<IpAddr> = answer.iter().collect();
        if found.is_empty() {
            return Err(DiscoveryError::Empty { name: host.to_string() });
        }
        Ok(found.into_iter().collect())
    }
}

fn resolver(dns_server: Option<SocketAddr>) -> Result<TokioResolver, DiscoveryError> {
    let no_resolver = |error: NetError| DiscoveryError::NoResolver { reason: error.to_string() };
    let mut builder = match dns_server {
        None => TokioResolver::builder_tokio().map_err(no_resolver)?,
        Some(server) => {
            let (mut udp, mut tcp) = (ConnectionConfig::udp(), ConnectionConfig::tcp());
            (udp.port, tcp.port) = (server.port(), server.port());
            let server = NameServerConfig::new(server.ip(), true, vec![udp, tcp]);
            let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        }
    };
    bound(builder.options_mut());
    builder.build().map_err(no_resolver)
}

fn bound(options: &mut ResolverOpts) {
    options.timeout = ATTEMPT_TIMEOUT;
    options.attempts = 2;
    options.cache_size = 256;
    options.positive_max_ttl = Some(POSITIVE_TTL);
    options.negative_max_ttl = Some(NEGATIVE_TTL);
}

async fn bounded<T>(
    name: &str,
    question: impl Future<Output = Result<T, NetError>>,
) -> Result<T, DiscoveryError> {
    let name = || name.to_string();
    match tokio::time::timeout(LOOKUP_TIMEOUT, question).await {
        Err(_) => Err(DiscoveryError::Timeout { name: name() }),
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) if error.is_nx_domain() => Err(DiscoveryError::NoSuchName { name: name() }),
        Ok(Err(error)) if error.is_no_records_found() => Err(DiscoveryError::Empty { name: name() }),
        Ok(Err(NetError::Timeout)) => Err(DiscoveryError::Timeout { name: name() }),
        Ok(Err(error)) => Err(DiscoveryError::Failed { name: name(), reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests;
