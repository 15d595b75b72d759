//! Measures latency in network round trips, with a delay between the members and each client beside its member.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::delay::Relay;
use outrigger_tests::etcd_cluster::{EtcdCluster, Settings};

use super::system::MEMBERS;
use super::throughput::{label, noise, plan_at};
use super::{Better, Kind, NOISE_LIMIT, Run, Side, System};
use crate::load::{self, Action, Plan};

const KEYS: u32 = 64;
/// The length of a measurement. The network sets the latency, so a short one is enough.
const MEASURED: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
struct Network {
    clients: &'static [u32],
    round_trip: Duration,
    voters: u8,
    learners: u8,
    /// Whether the last voter is an arbiter.
    has_arbiter: bool,
}

/// The member whose clients are measured.
struct Seat {
    clients: Vec<u32>,
    name: String,
    endpoint: SocketAddr,
    /// Another follower, on which the concurrent writes are made.
    writers: SocketAddr,
}

pub(super) async fn round_trips(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    let far = Network {
        round_trip: Duration::from_millis(20),
        voters: MEMBERS,
        learners: 0,
        has_arbiter: false,
        clients: &[1, 8],
    };
    let mut networks = vec![Network { round_trip: Duration::from_millis(2), clients: &[8], ..far }, far];
    if side.kind == Kind::Outrigger {
        networks.push(Network { voters: 5, learners: 1, clients: &[8], ..far });
        if supports_arbiter(side)? {
            networks.push(Network { has_arbiter: true, clients: &[8], ..far });
        }
    }
    for (number, network) in networks.into_iter().enumerate() {
        let (system, _relays) = start(side, &folder.join(number.to_string()), network).await?;
        load::fill(&plan(run, system.leader_endpoint().await?, Action::Put, KEYS), KEYS.into()).await?;
        for seat in seats(&system, network).await? {
            measure(run, &system, place, &seat, network.round_trip).await?;
        }
    }
    Ok(())
}

/// The executable of `--previous` or `--baseline` may be too old.
fn supports_arbiter(side: &Side) -> Result<bool> {
    let help = Command::new(&side.program).args(["run", "--help"]).output();
    let help = help.with_context(|| format!("running {}", side.program.display()))?;
    Ok(String::from_utf8_lossy(&help.stdout).contains("--arbiter"))
}

async fn start(side: &Side, folder: &Path, network: Network) -> Result<(System, Vec<Relay>)> {
    let range = AddressRange::claim()?;
    let mut relays = Vec::new();
    for last in 1..=network.voters + network.learners {
        relays.push(Relay::start(range.address(last), network.round_trip).await?);
    }
    if side.kind == Kind::Etcd {
        let settings = Settings { is_relayed: true, ..Settings::default() };
        let cluster = EtcdCluster::start_with(range, &side.program, folder, network.voters, settings).await?;
        return Ok((System::Etcd(Box::new(cluster)), relays));
    }
    let mut cluster = Cluster::prepare_on(range, &side.program, folder, network.voters).await?;
    cluster.is_relayed = true;
    cluster.members.last_mut().context("no member")?.is_arbiter = network.has_arbiter;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    cluster.add_learners(network.learners).await?;
    Ok((System::Outrigger(Box::new(cluster)), relays))
}

async fn seats(system: &System, network: Network) -> Result<Vec<Seat>> {
    let (leader, voters) = (system.leader().await?, usize::from(network.voters));
    let endpoint = |ordinal: usize| system.endpoints().get(ordinal).copied().context("a member's address");
    let (follower, writers) = ((leader + 1) % voters, endpoint((leader + 2) % voters)?);
    let roles = if network.has_arbiter {
        [("leader with arbiter", leader), ("follower with arbiter", usize::from(leader == 0))]
    } else if network.learners == 0 {
        [("leader", leader), ("follower", follower)]
    } else {
        [("follower of five", follower), ("learner", voters)]
    };
    let seat = |(role, ordinal)| {
        Ok(Seat {
            clients: network.clients.to_vec(),
            name: format!("{:?} apart, {role}", network.round_trip),
            endpoint: endpoint(ordinal)?,
            writers,
        })
    };
    roles.into_iter().map(seat).collect()
}

fn plan(run: &Run, endpoint: SocketAddr, action: Action, clients: u32) -> Plan {
    Plan { keys: KEYS, warm_up: MEASURED / 5, measured: MEASURED, ..plan_at(run, endpoint, action, clients) }
}

async fn measure(
    run: &mut Run,
    system: &System,
    place: usize,
    seat: &Seat,
    round_trip: Duration,
) -> Result<()> {
    let pids = system.pids();
    for (name, action, has_writers) in
        [("put", Action::Put, false), ("read", Action::Read, false), ("read beside puts", Action::Read, true)]
    {
        for &clients in &seat.clients {
            let own = plan(run, seat.endpoint, action, clients);
            let result = if has_writers {
                let writes = plan(run, seat.writers, Action::Put, 8);
                tokio::try_join!(load::run(&own, &pids), load::run(&writes, &pids))?.0
            } else {
                load::run(&own, &pids).await?
            };
            let label = label(&format!("{}, {name}", seat.name), clients);
            ensure!(
                result.errors == 0 && result.requests > 0,
                "{label}: {} requests failed, {} succeeded",
                result.errors,
                result.requests
            );
            let round_trips = result.latencies.quantile(500).div_duration_f64(round_trip);
            run.table.add(place, &label, ("p50 round trips", Better::Lower), round_trips);
            if noise(&result) > NOISE_LIMIT {
                run.table.mark_disturbed(&label);
            }
        }
    }
    Ok(())
}
