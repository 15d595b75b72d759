//! `make soak`: random edits and faults on examples/postgres, while a client writes rows.
//!
//! After each round the cluster must become healthy, every pod must have every acknowledged row, commits must have resumed,
//! the phase must have told the truth, and the keys must be those of the restored point.

mod actions;
mod markers;
mod namespace;
mod plan;
mod text;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use self::actions::{Choices, Runner, STORAGE_CLASSES};
use self::plan::{Generator, Round};
use self::text::Script;
use super::postgres::database::{Postgres, SCENARIO};
use super::storage_class::create_class;
use crate::kubectl::Kubectl;
use crate::{Outcome, World, seen, store};

/// The options of the scenario `soak`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct SoakOptions {
    /// The seed of the soak's steps; random if absent.
    #[arg(long)]
    seed: Option<u64>,
    /// For how many minutes the soak starts new rounds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=120))]
    minutes: u64,
    /// The steps that a failed soak printed, to run instead of random ones.
    #[arg(long, conflicts_with_all = ["seed", "minutes"])]
    steps: Option<Script>,
}

impl SoakOptions {
    /// For how long the soak starts new rounds.
    pub(crate) fn duration(&self) -> Duration {
        Duration::from_secs(60 * if self.steps.is_some() { 120 } else { self.minutes })
    }
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let SoakOptions { seed, minutes, steps } = world.soak.clone();
    let duration = world.soak.duration();
    let (origin, rounds): (_, Box<dyn Iterator<Item = Round>>) = match steps {
        Some(script) => ("the given steps".to_owned(), Box::new(script.0.into_iter())),
        None => {
            let seed = seed.unwrap_or_else(|| rand::random::<u32>().into());
            (format!("SEED={seed} MINUTES={minutes}"), Box::new(Generator::new(seed)))
        }
    };
    seen(&format!("running {origin}"));
    let outside = &kubectl.sibling("outside");
    outside.reset_namespace().await?;
    let mut pg = Postgres::deploy_apart(world, kubectl, outside, duration + SCENARIO).await?;
    let mut started = Script::default();
    let result = async {
        let choices = prepare(world, &pg, outside).await?;
        let began = Instant::now();
        for round in rounds.take_while(|_| began.elapsed() < duration) {
            seen(&format!("{:>4} s: {round}", began.elapsed().as_secs()));
            started.0.push(round.clone());
            Runner { world, pg: &pg, choices: &choices }.run(&round).await?;
            pg.check(&round.to_string()).await?;
            choices.lock().await.markers.check_and_mark(&pg.cluster).await?;
        }
        kubectl.run(&[["delete", "storageclass"].as_slice(), &STORAGE_CLASSES].concat()).await.map(drop)
    }
    .await;
    let replay = || format!("with {origin}; to replay it: make soak STEPS='{started}'\nthe cause");
    pg.finish(result).await.with_context(replay)
}

/// Creates the StorageClasses and the store, and a first backup and time to roll back to.
async fn prepare(world: &World, pg: &Postgres, outside: &Kubectl) -> Result<Mutex<Choices>> {
    let kubectl = pg.kubectl();
    let default = kubectl.run(&["get", "pvc/pgdata-pg-0", "-o", "jsonpath={.spec.storageClassName}"]).await?;
    let default = kubectl.get(&["storageclass", &default]).await?;
    for name in STORAGE_CLASSES {
        create_class(kubectl, name, default.get("provisioner").unwrap_or(&Value::Null)).await?;
    }
    store::start(outside).await?;
    store::share(outside, kubectl).await?;
    pg.cluster
        .patch(&json!({"backup": {"to": store::target(outside, "store-keys"), "continuous": {}}}))
        .await?;
    let mut choices = Choices::default();
    choices.markers.check_and_mark(&pg.cluster).await?;
    let choices = Mutex::new(choices);
    Runner { world, pg, choices: &choices }.back_up().await?;
    Ok(choices)
}
