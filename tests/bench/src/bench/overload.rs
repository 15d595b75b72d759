//! Offers more commands than a replica can apply, at a fixed rate and whatever their outcomes are.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use outrigger_client::{Application, Error, Options};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::applications::{Counter, Language, with_apps};
use super::table::{Better, Table};
use super::{Group, Kind, Run, Side};

/// The time of the commands `slow` and `busy`, also in `tests/counters`.
pub(super) const COST: Duration = Duration::from_millis(10);
/// Each column's title, its language, and whether its callers are threads.
const COLUMNS: [(&str, Language, bool); 4] = [
    ("Python, asyncio", Language::Python, false),
    ("Python, threads", Language::Python, true),
    ("Go", Language::Go, false),
    ("Rust", Language::Rust, false),
];

/// The programs in `tests/counters` read it as JSON.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Offer {
    command: &'static str,
    /// Python only: each call has a thread instead of an asyncio task.
    threads: bool,
    rate: f64,
    seconds: f64,
    timeout: f64,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Outcomes {
    succeeded: f64,
    refused: f64,
    unknown: f64,
    /// Until the last outcome.
    seconds: f64,
    /// A linearizable read that starts directly after the last proposal.
    read_ms: f64,
}

pub(super) async fn overload(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("overload", COLUMNS.map(|(title, ..)| title.to_owned()).into());
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger).context("this needs outrigger")?;
    let (capacity, repetitions) =
        (1.0 / COST.as_secs_f64(), run.options.repetitions(Group::Overload) as usize);
    for (place, (_, language, threads)) in
        COLUMNS.into_iter().enumerate().cycle().take(COLUMNS.len() * repetitions)
    {
        let folder = run.fresh_folder();
        let (system, mut apps) = with_apps(side, &folder, language, &[]).await?;
        for (command, verb, factor) in
            [("slow", "sleeps", 2.0), ("slow", "sleeps", 10.0), ("busy", "computes", 2.0)]
        {
            let offer = Offer { command, threads, rate: factor * capacity, seconds: 16.0, timeout: 2.0 };
            let Outcomes { succeeded, refused, unknown, seconds, read_ms } =
                apps.offer(system.leader().await?, offer).await?;
            let label = format!("{verb}, {factor} × capacity");
            run.table.add(
                place,
                &label,
                ("succeeded, % of capacity", Better::Higher),
                100.0 * succeeded / (capacity * seconds),
            );
            run.table.add(
                place,
                &label,
                ("unknown, % of outcomes", Better::Lower),
                100.0 * unknown / (succeeded + refused + unknown),
            );
            run.table.add(place, &label, ("next read, ms", Better::Lower), read_ms);
        }
        drop((apps, system));
        std::fs::remove_dir_all(&folder)?;
    }
    Ok(run.table)
}

pub(super) async fn offer(replica: Arc<Application<Counter>>, offer: Offer) -> Result<Outcomes> {
    replica.read(|counter| counter.is_offering.store(true, Ordering::Relaxed)).await?;
    let (begin, mut calls) = (Instant::now(), JoinSet::new());
    let options = Options::new().timeout(Duration::from_secs_f64(offer.timeout));
    for due in (0_u32..).map(|number| f64::from(number) / offer.rate).take_while(|due| *due < offer.seconds) {
        if let Some(early) = Duration::from_secs_f64(due).checked_sub(begin.elapsed()) {
            tokio::time::sleep(early).await;
        }
        let replica = Arc::clone(&replica);
        calls.spawn(async move { replica.propose_with(offer.command.as_bytes(), options).await });
    }
    let ended = Instant::now();
    replica.read(|_| ()).await?;
    let mut outcomes = Outcomes { read_ms: ended.elapsed().as_secs_f64() * 1e3, ..Outcomes::default() };
    for outcome in calls.join_all().await {
        match outcome {
            Ok(_) => outcomes.succeeded += 1.0,
            Err(Error::Timeout(_)) => outcomes.refused += 1.0,
            Err(Error::OutcomeUnknown(_)) => outcomes.unknown += 1.0,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Outcomes { seconds: begin.elapsed().as_secs_f64(), ..outcomes })
}
