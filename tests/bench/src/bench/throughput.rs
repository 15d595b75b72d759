//! Measures requests per second, latency and CPU time per request, for each number of clients.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};

use super::table::Better;
use super::{NOISE_LIMIT, Run, System};
use crate::load::{self, Action, Measurement, Plan};

/// Clients that fill a store before reads are measured.
const FILL_CLIENTS: u32 = 64;

/// Puts on a fresh cluster.
pub(super) async fn puts(run: &mut Run, system: &System, place: usize) -> Result<()> {
    for clients in run.options.clients.clone() {
        puts_and_sync_time(run, system, place, "put", clients).await?;
    }
    Ok(())
}

/// Measures puts, and returns the mean time of the leader's WAL syncs meanwhile, which is added to the table too.
pub(super) async fn puts_and_sync_time(
    run: &mut Run,
    system: &System,
    place: usize,
    name: &str,
    clients: u32,
) -> Result<Duration> {
    let leader = system.leader().await?;
    let before = system.wal_syncs(leader).await?;
    measured(run, system, place, (name, Action::Put, clients)).await?;
    let after = system.wal_syncs(leader).await?;
    let mean = (after.seconds - before.seconds) / (after.count - before.count);
    run.table.add(place, &label(name, clients), ("mean WAL sync, ms", Better::Lower), mean * 1e3);
    Duration::try_from_secs_f64(mean).context("the leader's metrics count no WAL sync")
}

/// Nine linearizable reads to one put, on a store that holds the whole key set.
pub(super) async fn mixed(run: &mut Run, system: &System, place: usize) -> Result<()> {
    fill(run, system).await?;
    measured(run, system, place, ("90 % linearizable reads", Action::Mixed, 64)).await
}

/// Puts at each number of clients, and then the mix of [`mixed`], through tonic's client.
pub(super) async fn tonic(run: &mut Run, system: &System, place: usize) -> Result<()> {
    for clients in run.options.clients.clone() {
        measured(run, system, place, ("put with tonic", Action::TonicPut, clients)).await?;
    }
    load::fill_keys(&plan(run, system, Action::Put, FILL_CLIENTS).await?).await?;
    measured(run, system, place, ("90 % linearizable reads with tonic", Action::TonicMixed, 64)).await
}

/// Puts and linearizable reads of clients that are spread over the followers.
pub(super) async fn followers(run: &mut Run, system: &System, place: usize) -> Result<()> {
    fill(run, system).await?;
    for (name, action) in
        [("put on followers", Action::Put), ("linearizable read on followers", Action::Read)]
    {
        for clients in run.options.clients.clone() {
            let at_leader = plan(run, system, action, clients).await?;
            let mut endpoints = system.endpoints();
            endpoints.retain(|endpoint| !at_leader.endpoints.contains(endpoint));
            measure_plan(run, system, place, name, &Plan { endpoints, ..at_leader }).await?;
        }
    }
    Ok(())
}

async fn fill(run: &Run, system: &System) -> Result<()> {
    load::fill(&plan(run, system, Action::Put, FILL_CLIENTS).await?, u64::from(run.options.keys)).await
}

/// Puts through the JSON gateway.
pub(super) async fn gateway_puts(run: &mut Run, system: &System, place: usize) -> Result<()> {
    measured(run, system, place, ("gateway put", Action::GatewayPut, 64)).await
}

/// Both kinds of reads, on a store that holds the whole key set.
pub(super) async fn reads(run: &mut Run, system: &System, place: usize) -> Result<()> {
    fill(run, system).await?;
    for (name, action) in
        [("linearizable read", Action::Read), ("serializable read", Action::SerializableRead)]
    {
        for clients in run.options.clients.clone() {
            measured(run, system, place, (name, action, clients)).await?;
        }
    }
    Ok(())
}

/// A plan against the present leader.
pub(super) async fn plan(run: &Run, system: &System, action: Action, clients: u32) -> Result<Plan> {
    let leader = system.leader().await?;
    let endpoint = *system.endpoints_for(action).get(leader).context("the leader's address")?;
    Ok(plan_at(run, endpoint, action, clients))
}

/// A plaintext plan against one member.
pub(super) fn plan_at(run: &Run, endpoint: SocketAddr, action: Action, clients: u32) -> Plan {
    Plan {
        endpoints: vec![endpoint],
        login: None,
        action,
        clients,
        clients_per_connection: run.options.clients_per_connection,
        keys: run.options.keys,
        value_size_bytes: run.options.value_size,
        warm_up: run.options.warm_up(),
        measured: run.options.measured(),
    }
}

/// One number of clients that do this, again and again; `name` begins the line's label.
pub(super) async fn measured(
    run: &mut Run,
    system: &System,
    place: usize,
    (name, action, clients): (&str, Action, u32),
) -> Result<()> {
    let plan = plan(run, system, action, clients).await?;
    measure_plan(run, system, place, name, &plan).await
}

/// Runs a plan, again if other processes disturbed it, and adds its lines to the table.
pub(super) async fn measure_plan(
    run: &mut Run,
    system: &System,
    place: usize,
    name: &str,
    plan: &Plan,
) -> Result<()> {
    let pids = system.pids();
    let mut measurement = load::run(plan, &pids).await?;
    for _ in 0..run.options.retries {
        if noise(&measurement) <= NOISE_LIMIT {
            break;
        }
        measurement = load::run(plan, &pids).await?;
    }
    record(run, place, &label(name, plan.clients), &measurement);
    Ok(())
}

/// The share of one core that other processes used.
pub(super) fn noise(measurement: &Measurement) -> f64 {
    measurement.other_cpu.as_secs_f64() / measurement.elapsed.as_secs_f64()
}

/// What a line is called.
pub(super) fn label(name: &str, clients: u32) -> String {
    let plural = if clients == 1 { "client" } else { "clients" };
    format!("{name}, {clients} {plural}")
}

/// Adds the lines of one measurement to the table.
pub(super) fn record(run: &mut Run, place: usize, label: &str, one: &Measurement) {
    let requests = f64::from(u32::try_from(one.requests).unwrap_or(u32::MAX)).max(1.0);
    let elapsed = one.elapsed.as_secs_f64();
    let milliseconds = |per_thousand| one.latencies.quantile(per_thousand).as_secs_f64() * 1e3;
    let table = &mut run.table;
    table.add(place, label, ("requests/s", Better::Higher), requests / elapsed);
    table.add(place, label, ("p50 ms", Better::Lower), milliseconds(500));
    table.add(place, label, ("p99 ms", Better::Lower), milliseconds(990));
    let server_micros = one.server_cpu.as_secs_f64() * 1e6 / requests;
    table.add(place, label, ("server CPU µs/request", Better::Lower), server_micros);
    let client_micros = one.client_cpu.as_secs_f64() * 1e6 / requests;
    table.add(place, label, ("client CPU µs/request", Better::Lower), client_micros);
    if noise(one) > NOISE_LIMIT {
        table.mark_disturbed(label);
    }
    if one.errors > 0 {
        table.note_client(format!("{label}: {} requests of system {place} failed", one.errors));
    }
}
