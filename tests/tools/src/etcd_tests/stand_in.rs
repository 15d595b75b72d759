//! Stands in for `etcd` in etcd's own end-to-end tests: takes the flags that their framework gives, and runs a member of Outrigger.
//!
//! A flag without a counterpart is an error, so that no test passes without the setting that it asks for.

use std::convert::Infallible;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use outrigger_tests::binaries::{self, ETCD_VERSION};
use outrigger_tests::dns::DnsServer;
use outrigger_tests::pki::Pki;
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::{http1, wait};
use outrigger_tls::Who;
use tokio::signal::unix::{SignalKind, signal};

/// The members' DNS zone.
const ZONE: &str = "members.test";
/// Deadline of a start; the framework itself waits for 10 to 30 seconds.
const START: Duration = Duration::from_secs(60);
/// Deadline of an end, a hand-over of the leadership included.
const END: Duration = Duration::from_secs(20);
/// The variable that names the directory of [`issue_peer_certificates`].
const PEER_TLS_DIR: &str = "ETCD_TESTS_PEER_TLS_DIR";
/// The size of the framework's largest cluster.
const MAX_MEMBERS: usize = 5;

/// What the framework wants to be started; everything is on localhost, so ports are enough.
#[derive(Debug, Default, PartialEq, Eq)]
struct Wanted {
    data: PathBuf,
    client_port: u16,
    /// This member's place in `peer_ports`.
    place: usize,
    /// The peer ports of the initial cluster.
    peer_ports: Vec<u16>,
    is_client_tls: bool,
    is_peer_tls: bool,
    /// Flags that are passed on to the member.
    flags: Vec<String>,
}

/// Writes a CA and the members' peer certificates, which replace etcd's: a peer certificate here names its member.
///
/// # Errors
/// When the directory cannot be written.
pub fn issue_peer_certificates(directory: &Path) -> Result<()> {
    let pki = Pki::new(directory, "tests/etcd")?;
    (0..MAX_MEMBERS).try_for_each(|place| pki.issue(&name(place), Who::Member(name(place)), &[host(place)]))
}

/// Does what `etcd` does with `arguments`: prints its version, or serves until SIGTERM; gives the exit code.
///
/// # Errors
/// When a flag has no counterpart, or the member does not start.
pub async fn run(arguments: &[String], out: &mut dyn Write) -> Result<u8> {
    if arguments == ["--version"] {
        writeln!(out, "etcd Version: {ETCD_VERSION}")?;
        return Ok(0);
    }
    let mut terminations = signal(SignalKind::terminate()).context("waiting for SIGTERM")?;
    let wanted = Wanted::parse(arguments)?;
    let dns = wanted.dns().await?;
    let mut member = Process::spawn(wanted.spec(&binaries::outrigger()?, dns.address())?)?;
    let ended = tokio::select! {
        _ = terminations.recv() => member.terminate(END).await?,
        ended = member.ended(Duration::MAX) => ended?,
        Err(error) = wanted.announce(out) => return Err(error),
    };
    // A process that a signal ended has no code.
    Ok(ended.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

impl Wanted {
    fn parse(arguments: &[String]) -> Result<Self> {
        let mut wanted = Self::default();
        let (mut name, mut initial) = ("", Vec::new());
        let mut arguments = arguments.iter().peekable();
        while let Some(argument) = arguments.next() {
            // The paths of TLS files are separate arguments.
            let separate = arguments.next_if(|next| !next.starts_with("--")).map_or("", String::as_str);
            match argument.split_once('=').unwrap_or((argument, separate)) {
                ("--name", value) => name = value,
                ("--data-dir", value) => wanted.data = value.into(),
                ("--listen-client-urls", value) => {
                    wanted.client_port = port(value)?;
                    wanted.is_client_tls = value.starts_with("https:");
                }
                ("--quota-backend-bytes", value) => wanted.flags.push(format!("--quota-bytes={value}")),
                ("--auto-tls" | "--client-cert-auth", _) => wanted.flags.push(argument.clone()),
                (flag @ ("--cert-file" | "--key-file" | "--trusted-ca-file" | "--auth-token"), value) => {
                    wanted.flags.push(format!("{flag}={value}"));
                }
                (
                    "--peer-auto-tls" | "--peer-cert-file" | "--peer-key-file" | "--peer-trusted-ca-file",
                    _,
                ) => {
                    wanted.is_peer_tls = true;
                }
                ("--initial-cluster", value) => {
                    initial = value.split(',').filter_map(|member| member.split_once('=')).collect();
                }
                // The other members know these from --initial-cluster, or they change nothing that a client sees.
                (
                    "--listen-peer-urls" | "--initial-advertise-peer-urls" | "--advertise-client-urls",
                    value,
                ) => {
                    port(value)?;
                }
                // No client changes who is a member, so no check of such a change can be turned off.
                ("--initial-cluster-token" | "--snapshot-count" | "--strict-reconfig-check", _) => {}
                ("--initial-cluster-state", "new") => {}
                _ => bail!("{argument}: a member of Outrigger has no such setting"),
            }
        }
        // The framework passes the quota twice.
        wanted.flags.dedup();
        let place = initial.iter().position(|(member, _)| *member == name);
        wanted.place = place.with_context(|| format!("{name:?} is not in --initial-cluster"))?;
        wanted.peer_ports = initial.iter().map(|(_, url)| port(url)).collect::<Result<_>>()?;
        Ok(wanted)
    }

    /// Serves the members' names, for this member only: any of the others may be down.
    async fn dns(&self) -> Result<DnsServer> {
        let dns = DnsServer::start(self.address(3)).await?;
        let members = self.peer_ports.iter().enumerate().map(|(place, port)| (host(place), *port));
        let members: Vec<_> = members.collect();
        for (host, _) in &members {
            dns.set_addresses(host, &[Ipv4Addr::LOCALHOST])?;
        }
        dns.set_services(&format!("_peer._tcp.{ZONE}"), &members)?;
        Ok(dns)
    }

    /// The framework gives each member five ports in a row: clients', peers', and three that these tests leave free.
    fn address(&self, offset: u16) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.client_port + offset))
    }

    fn spec(&self, program: &Path, dns: SocketAddr) -> Result<Spec> {
        let scheme = if self.is_client_tls { "https" } else { "http" };
        let size = self.peer_ports.len().to_string();
        let peer = self.address(1);
        // The framework reads the member's log from this process's output.
        let mut spec = Spec::new("the member", program, "/dev/stdout".into())
            .argument("run")
            .flag("--name", name(self.place))
            .flag("--data-dir", self.data.as_os_str())
            .flag("--listen-client", self.address(0).to_string())
            .flag("--listen-peer", peer.to_string())
            .flag("--listen-http", self.address(2).to_string())
            .flag("--advertise-peer", format!("{}:{}", host(self.place), peer.port()))
            .flag("--advertise-client", format!("{scheme}://localhost:{}", self.client_port))
            .flag("--peers-dns", ZONE)
            .flag("--dns-server", dns.to_string())
            .flag("--cluster-size", size.as_str());
        spec.arguments.extend(self.flags.iter().map(Into::into));
        if self.is_peer_tls {
            let directory = std::env::var(PEER_TLS_DIR).with_context(|| format!("reading {PEER_TLS_DIR}"))?;
            spec = spec.flag("--peer-tls-dir", directory).flag("--peer-tls-name", name(self.place));
        }
        if self.place == 0 {
            spec = spec.argument("--found").flag("--initial-members", size);
        }
        Ok(spec)
    }

    /// Prints the line that the framework waits for, once the member serves; never returns after that.
    async fn announce(&self, out: &mut dyn Write) -> Result<Infallible> {
        // The readiness probe needs neither TLS nor a user.
        wait::until_ok("a ready member", START, async || http1::get(self.address(2), "/readyz").await)
            .await?;
        writeln!(out, "ready to serve client requests")?;
        std::future::pending().await
    }
}

fn name(place: usize) -> String {
    format!("member-{place}")
}

fn host(place: usize) -> String {
    format!("{}.{ZONE}", name(place))
}

/// The port of a TCP URL: a member does not listen on Unix sockets.
fn port(url: &str) -> Result<u16> {
    let port = url.strip_prefix("http://localhost:").or_else(|| url.strip_prefix("https://localhost:"));
    port.and_then(|port| port.parse().ok()).with_context(|| format!("{url} is not http[s]://localhost:PORT"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The flags for the second of three members, as the framework gives them, and `more`.
    fn parse(more: &[&str]) -> Result<Wanted> {
        let standing = [
            "--name=TestTxn-test-1",
            "--listen-client-urls=http://localhost:20005",
            "--advertise-client-urls=http://localhost:20005",
            "--listen-peer-urls=http://localhost:20006",
            "--initial-advertise-peer-urls=http://localhost:20006",
            "--initial-cluster-token=new",
            "--data-dir=/data/1",
            "--snapshot-count=10000",
            "--initial-cluster=TestTxn-test-0=http://localhost:20001,TestTxn-test-1=http://localhost:20006",
            "--initial-cluster-state=new",
        ];
        Wanted::parse(&standing.iter().chain(more).map(|flag| (*flag).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn the_flags_of_the_framework_are_understood() {
        let expected = Wanted {
            data: "/data/1".into(),
            client_port: 20005,
            place: 1,
            peer_ports: vec![20001, 20006],
            is_client_tls: true,
            is_peer_tls: true,
            flags: ["--quota-bytes=53248", "--cert-file=a.crt", "--auth-token=jwt,ttl=3s"]
                .map(Into::into)
                .into(),
        };
        let more = "--quota-backend-bytes=53248 --quota-backend-bytes=53248 --cert-file a.crt --peer-auto-tls --auth-token=jwt,ttl=3s \
                    --listen-client-urls=https://localhost:20005";
        assert_eq!(parse(&more.split(' ').collect::<Vec<_>>()).unwrap(), expected);
    }

    #[test]
    fn a_setting_that_members_do_not_have_is_an_error() {
        for (flag, reason) in [
            ("--enable-pprof", "--enable-pprof: a member of Outrigger has no such setting"),
            ("--initial-cluster-state=existing", "has no such setting"),
            ("--listen-client-urls=unix://localhost:20005", "is not http[s]://localhost:PORT"),
            ("--name=other", "\"other\" is not in --initial-cluster"),
        ] {
            let error = parse(&[flag]).unwrap_err().to_string();
            assert!(error.contains(reason), "{flag}: {error}");
        }
    }

    #[tokio::test]
    async fn the_version_is_the_one_that_the_framework_is_of() {
        let mut out = Vec::new();
        assert_eq!(run(&["--version".to_owned()], &mut out).await.unwrap(), 0);
        assert_eq!(String::from_utf8(out).unwrap(), "etcd Version: 3.7.3\n");
    }
}
