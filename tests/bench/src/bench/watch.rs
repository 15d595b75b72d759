//! Measures watches: events at a rate that both systems keep, as many as can be delivered, and a watcher that starts far back.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use outrigger_tests::etcd_wire::{Client, PutRequest, WatchCreateRequest, prefix_end};
use outrigger_tests::proc_stat::Usage;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::table::Better;
use super::throughput::plan;
use super::watchers::{Arrival, Watchers};
use super::{NOISE_LIMIT, Run, System};
use crate::histogram::Histogram;
use crate::load::{self, Action, Meters};

/// Deadline of a put.
const PUT: Duration = Duration::from_secs(30);

/// Clients that write while events are delivered as fast as they can be.
const WRITERS: u32 = 16;

/// Who watches, and how many puts a second they see.
struct Crowd {
    label: &'static str,
    watchers: u32,
    streams: u32,
    /// Whether each watches a key of its own, instead of all the same prefix.
    own_key: bool,
    puts_per_second: u32,
}

const CROWDS: [Crowd; 3] = [
    Crowd {
        label: "100 watchers of one prefix (10 streams), 200 puts/s",
        watchers: 100,
        streams: 10,
        own_key: false,
        puts_per_second: 200,
    },
    Crowd {
        label: "10,000 watchers of one prefix (10 streams), 2 puts/s",
        watchers: 10_000,
        streams: 10,
        own_key: false,
        puts_per_second: 2,
    },
    Crowd {
        label: "10,000 watchers of 10,000 keys (10 streams), 500 puts/s",
        watchers: 10_000,
        streams: 10,
        own_key: true,
        puts_per_second: 500,
    },
];

/// All rows about watchers that have everything but what is new.
pub(super) async fn watch(run: &mut Run, system: &System, place: usize) -> Result<()> {
    for crowd in &CROWDS {
        at_a_rate(run, system, place, crowd).await?;
    }
    saturated(run, system, place).await
}

async fn at_a_rate(run: &mut Run, system: &System, place: usize, crowd: &Crowd) -> Result<()> {
    let endpoint = system.leader_endpoint().await?;
    let watchers = Watchers::start(endpoint, crowd.requests()).await?;
    let mut client = Client::lazy(endpoint).context("making a client")?;
    let warm_up = Duration::from_secs_f64(run.options.warm_up.clamp(0.0, 3600.0));
    let first = puts(&mut client, crowd, warm_up).await?;
    watchers.reach(crowd.events(first.len())).await?;

    let before = Meters::read(&system.pids())?;
    let answered = puts(&mut client, crowd, run.options.measured()).await?;
    watchers.reach(crowd.events(first.len() + answered.len())).await?;
    let (elapsed, [servers, _, others]) = Meters::read(&system.pids())?.since(&before);
    let memory = Usage::of(system.leader_pid().await?)?.rss_bytes;
    let arrivals = watchers.finish().await?;

    let (label, table) = (crowd.label, &mut run.table);
    let events = as_float(crowd.events(answered.len()));
    let milliseconds = |since, per_thousand| {
        latencies(&arrivals, &answered, since).quantile(per_thousand).as_secs_f64() * 1e3
    };
    let sent = |put: &Put| put.sent;
    table.add(place, label, ("p50 ms, put to event", Better::Lower), milliseconds(sent, 500));
    table.add(place, label, ("p99 ms, put to event", Better::Lower), milliseconds(sent, 990));
    let from_answer = milliseconds(|put| put.answered, 990);
    table.add(place, label, ("p99 ms, put's answer to event", Better::Lower), from_answer);
    table.add(place, label, ("server CPU µs/event", Better::Lower), servers.as_secs_f64() * 1e6 / events);
    table.add(place, label, ("RSS MiB, serving member", Better::Lower), as_float(memory) / 1_048_576.0);
    if others.as_secs_f64() / elapsed.as_secs_f64() > NOISE_LIMIT {
        table.mark_disturbed(label);
    }
    Ok(())
}

impl Crowd {
    fn requests(&self) -> Vec<Vec<WatchCreateRequest>> {
        let watcher = |number: u32| {
            let key = if self.own_key { self.key(number) } else { Bytes::from_static(b"watched/") };
            let range_end = if self.own_key { Bytes::new() } else { prefix_end(&key) };
            WatchCreateRequest { key, range_end, start_revision: 0 }
        };
        let streams = 0..self.streams;
        let share = |stream: u32| (stream..self.watchers).step_by(usize::try_from(self.streams).unwrap_or(1));
        streams.map(|stream| share(stream).map(watcher).collect()).collect()
    }

    fn key(&self, number: u32) -> Bytes {
        Bytes::from(format!("watched/{:06}", number % self.watchers))
    }

    /// How many events so many puts make.
    fn events(&self, puts: usize) -> u64 {
        let puts = u64::try_from(puts).unwrap_or(u64::MAX);
        if self.own_key { puts } else { puts * u64::from(self.watchers) }
    }
}

/// When a put was sent, and answered.
#[derive(Clone, Copy, Debug)]
struct Put {
    sent: Instant,
    answered: Instant,
}

/// Puts at the crowd's rate, whether the ones before are answered or not; returns them by revision.
async fn puts(client: &mut Client, crowd: &Crowd, time: Duration) -> Result<HashMap<i64, Put>> {
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / crowd.puts_per_second.max(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut tasks = JoinSet::new();
    // At least one put, so that there is something to measure.
    let count = (time.as_secs_f64() * f64::from(crowd.puts_per_second)).max(1.0);
    let mut number = 0;
    while f64::from(number) < count {
        ticks.tick().await;
        let mut client = client.clone();
        let value = Bytes::from_static(&[b'v'; 256]);
        let request = PutRequest { key: crowd.key(number), value, ..PutRequest::default() };
        tasks.spawn(async move {
            let sent = Instant::now();
            let answer = client.put(request, PUT).await?;
            let put = Put { sent, answered: Instant::now() };
            anyhow::Ok((answer.header.context("an answer's header")?.revision, put))
        });
        number += 1;
    }
    let mut answered = HashMap::new();
    while let Some(one) = tasks.join_next().await {
        let (revision, put) = one??;
        answered.insert(revision, put);
    }
    Ok(answered)
}

/// The time from an instant of each put to its event at each watcher; zero if the event came before that instant.
fn latencies(arrivals: &[Arrival], puts: &HashMap<i64, Put>, since: fn(&Put) -> Instant) -> Histogram {
    let mut latencies = Histogram::default();
    for arrival in arrivals {
        if let Some(put) = puts.get(&arrival.revision) {
            latencies.record(arrival.at.saturating_duration_since(since(put)));
        }
    }
    latencies
}

/// 100 watchers of everything that writers put as fast as they can.
async fn saturated(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let everything =
        WatchCreateRequest { key: "bench/".into(), range_end: prefix_end(b"bench/"), start_revision: 0 };
    let watchers = Watchers::start(system.leader_endpoint().await?, vec![vec![everything; 10]; 10]).await?;
    let plan = plan(run, system, Action::Put, WRITERS).await?;
    let counted = async {
        tokio::time::sleep(plan.warm_up).await;
        let before = (watchers.events(), Instant::now());
        tokio::time::sleep(plan.measured).await;
        (watchers.events() - before.0, before.1.elapsed())
    };
    let pids = system.pids();
    let (puts, (events, elapsed)) = tokio::join!(load::run(&plan, &pids), counted);
    let (puts, events) = (puts?, as_float(events));
    let label = format!("100 watchers of one prefix (10 streams), {WRITERS} clients put");
    let table = &mut run.table;
    table.add(place, &label, ("events/s", Better::Higher), events / elapsed.as_secs_f64());
    table.add(
        place,
        &label,
        ("puts/s", Better::Higher),
        as_float(puts.requests) / puts.elapsed.as_secs_f64(),
    );
    let micros = puts.server_cpu.as_secs_f64() * 1e6 / events.max(1.0);
    table.add(place, &label, ("server CPU µs/event", Better::Lower), micros);
    Ok(())
}

/// A watcher that starts as many revisions back as there are keys: alone, and what it costs writers.
pub(super) async fn catch_up(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let revisions = u64::from(run.options.keys);
    load::fill(&plan(run, system, Action::Put, 64).await?, revisions).await?;
    let endpoint = system.leader_endpoint().await?;
    let from_the_start = || {
        let range_end = prefix_end(b"bench/");
        vec![vec![WatchCreateRequest { key: "bench/".into(), range_end, start_revision: 2 }]]
    };
    let label = format!("a watcher that starts {revisions} revisions back");
    let before = Meters::read(&system.pids())?;
    let mut events = 0;
    while before.elapsed() < run.options.measured() {
        let watcher = Watchers::start(endpoint, from_the_start()).await?;
        watcher.reach(revisions).await?;
        events += watcher.events();
    }
    let (elapsed, [servers, _, _]) = Meters::read(&system.pids())?.since(&before);
    let events = as_float(events);
    run.table.add(place, &label, ("events/s", Better::Higher), events / elapsed.as_secs_f64());
    let micros = servers.as_secs_f64() * 1e6 / events;
    run.table.add(place, &label, ("server CPU µs/event", Better::Lower), micros);

    let (plan, pids) = (plan(run, system, Action::Put, WRITERS).await?, system.pids());
    let alone = load::run(&plan, &pids).await?;
    // One for each measurement: a faster system is not to be asked for more.
    let catching_up = async {
        tokio::time::sleep(plan.warm_up).await;
        let watcher = Watchers::start(endpoint, from_the_start()).await?;
        tokio::time::sleep(plan.measured).await;
        watcher.reach(revisions).await
    };
    let (caught_up, beside) = tokio::join!(catching_up, load::run(&plan, &pids));
    caught_up?;
    let beside = beside?;
    let rate = |one: &load::Measurement| as_float(one.requests) / one.elapsed.as_secs_f64();
    let share = rate(&beside) / rate(&alone) * 100.0;
    run.table.add(place, &label, ("puts beside it, % of those without", Better::Higher), share);
    Ok(())
}

fn as_float(count: u64) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}
