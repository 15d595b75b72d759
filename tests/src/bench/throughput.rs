//! Measures requests per second, latency and CPU time per request on the leader, for each number of clients.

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
        measured(run, system, place, ("put", Action::Put, clients)).await?;
    }
    Ok(())
}

/// Puts through the JSON gateway.
pub(super) async fn gateway_puts(run: &mut Run, system: &System, place: usize) -> Result<()> {
    measured(run, system, place, ("gateway put", Action::GatewayPut, 64)).await
}

/// Both kinds of reads, on a store that holds the whole key set.
pub(super) async fn reads(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let keys = u64::from(run.options.keys);
    load::fill(&plan(run, system, Action::Put, FILL_CLIENTS).await?, keys).await?;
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
        endpoint,
        login: None,
        action,
        clients,
        clients_per_connection: run.options.clients_per_connection,
        keys: run.options.keys,
        value_size_bytes: run.options.value_size,
        warm_up: Duration::from_secs_f64(run.options.warm_up.clamp(0.0, 3600.0)),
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

fn record(run: &mut Run, place: usize, label: &str, one: &Measurement) {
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
