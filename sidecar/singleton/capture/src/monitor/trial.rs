//! The *trial* of a new version: none of its changes is stored until it has shown one to somebody, or has proved that it works.
//!
//! A version that migrates the files and then fails therefore leaves them as they were. Nothing is lost by that, because the first output
//! ends the trial, and waits for all changes as usual. Only the sends that this module recognizes are no output meanwhile.

use std::collections::HashSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};

use outrigger_seccomp::{Notification, Thread};
use outrigger_settings::files::PROBE_VARIABLE;

use super::survey::sockets_of;
use super::{Monitor, State};
use crate::holders::other_processes;
use crate::sockets::{Diagnostics, Ends, canonical, tcp_ends, udp_ends};

const DNS_PORT: u16 = 53;

/// Which run of a new version is on trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    /// The previous run had another version.
    First,
    /// It had this one, and has stored nothing.
    Repeated,
}

impl Monitor {
    /// Begins a trial. The program has not started, and no cut is under way.
    pub fn begin_trial(&self, trial: Trial) {
        let mut state = self.lock();
        state.trial = Some(trial);
        // Every output now needs a cut, even if nothing has changed yet.
        state.ledger.begin_round();
    }

    /// Lets the changes be stored from now on.
    pub fn end_trial(&self) {
        if self.lock().trial.take().is_some() {
            (self.wake)();
        }
    }

    /// While there is one, no change may be stored.
    #[must_use]
    pub fn trial(&self) -> Option<Trial> {
        self.lock().trial
    }
}

impl State {
    /// Whether it is proved that a send goes to the kernel, a name server, a probe, or the program itself.
    pub(super) fn is_unobserved(&mut self, send: &Notification, fd: i32, socket: u64) -> bool {
        let protocol = protocol_of(send.thread, fd);
        let mut is_stream = true;
        let (ends, peer) = match protocol.trim_end_matches("v6") {
            "NETLINK" => return true,
            "UDP" => return is_dns(send, udp_ends().find(|(inode, _)| *inode == socket)),
            "TCP" => {
                let all = Vec::from_iter(tcp_ends());
                let ends = all.iter().find(|(inode, _)| *inode == socket).copied();
                let other = |(_, [local, remote]): Ends| all.iter().find(|(_, it)| *it == [remote, local]);
                (ends, ends.and_then(other).map(|(inode, _)| *inode))
            }
            // A datagram goes to the connected socket only if the call names no other.
            _ if !send.destinations().is_ok_and(|all| all.iter().all(Option::is_none)) => {
                (None, Diagnostics::new().unix_peer(socket))
            }
            _ => {
                let found = Diagnostics::new().any_unix_peer(socket);
                is_stream = found.is_some_and(|(_, is_stream)| is_stream);
                (None, found.map(|(peer, _)| peer))
            }
        };
        // A connection ignores the address that a call names.
        if ends.is_some_and(|(_, [_, remote])| name_servers().contains(&remote)) {
            return true;
        }
        let Some(peer) = peer else { return false };
        let program = self.program.as_ref().and_then(|it| (it.descendants)(it.sources.first()?.helper).ok());
        let own = sockets_of(&program.unwrap_or_default());
        if own.contains(&socket) && own.contains(&peer) {
            self.sockets.internal.extend(is_stream.then_some(socket));
            return true;
        }
        sockets_of(&Vec::from_iter(other_processes().filter(|process| is_probe(*process)))).contains(&peer)
    }
}

/// The kernel's name for it, which is empty if it cannot be read.
fn protocol_of(thread: Thread, fd: i32) -> String {
    let (path, mut name) = (format!("/proc/{}/fd/{fd}", thread.0), [0_u8; 32]);
    let length = thread.as_owner(|| Ok(rustix::fs::getxattr(&path, "system.sockprotoname", &mut name)?));
    let name = name.get(..length.unwrap_or(0)).unwrap_or_default();
    String::from_utf8_lossy(name).trim_end_matches('\0').to_owned()
}

fn is_dns(send: &Notification, ends: Option<Ends>) -> bool {
    let (servers, connected) = (name_servers(), ends.map(|(_, [_, remote])| remote));
    let is_server = |named: &Option<SocketAddr>| {
        named.map(canonical).or(connected).is_some_and(|address| servers.contains(&address))
    };
    send.destinations().is_ok_and(|all| all.iter().all(is_server))
}

/// A program may also change the records of some other name server, which is output.
fn name_servers() -> HashSet<(IpAddr, u16)> {
    let (config, _) =
        resolv_conf::Config::parse_with_errors(&fs::read("/etc/resolv.conf").unwrap_or_default());
    config.get_nameservers_or_local().into_iter().map(|ip| (ip.into(), DNS_PORT)).collect()
}

fn is_probe(process: u32) -> bool {
    let all = Thread(process).as_owner(|| fs::read(format!("/proc/{process}/environ"))).unwrap_or_default();
    all.split(|byte| *byte == 0).any(|it| it.strip_prefix(PROBE_VARIABLE.as_bytes()) == Some(b"=true"))
}
