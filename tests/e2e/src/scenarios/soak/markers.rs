//! Keys that the soak writes beside Patroni's. PostgreSQL keeps its rows in a restore, so only these show which point was restored.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use outrigger_tests::wait;
use serde_json::Value;

use crate::scenarios::point_in_time::reason;
use crate::subject::{CHANGE, Subject};

const PREFIX: &str = "/soak/";
const POD: &str = "pg-0";
/// A base backup that a fault has failed is retried after five minutes.
const BACKED_UP: Duration = Duration::from_secs(500);

/// A source of `kubectl outrigger recover`, and the markers that it has.
#[derive(Clone, Debug, Default)]
pub(super) struct Point {
    pub(super) source: String,
    pub(super) keys: BTreeSet<String>,
}

/// The model of the markers.
#[derive(Debug, Default)]
pub(super) struct Markers {
    /// What the cluster must have.
    pub(super) keys: BTreeSet<String>,
    /// One time before each round, also in cluster IDs that were replaced since.
    times: Vec<Point>,
}

impl Markers {
    /// The time before the current round, or this many rounds earlier, as far as there are any.
    pub(super) fn time(&self, rounds: usize) -> Result<Point> {
        self.times.iter().rev().nth(rounds).or(self.times.first()).cloned().context("no time is marked")
    }

    /// Compares the cluster with the model, and marks a time by a key on either side of it.
    pub(super) async fn check_and_mark(&mut self, pg: &Subject) -> Result<()> {
        let found = pg.outrigger(POD, &["get", PREFIX, "--prefix", "--keys-only"]).await?;
        ensure!(found.split_whitespace().eq(&self.keys), "the markers are {found:?}, not {:?}", self.keys);
        wait::until_ok("BackedUp", BACKED_UP, async || reason(pg, "Archiving").await).await?;
        self.write(pg, "before").await?;
        let time = Point { source: Timestamp::now().to_string(), keys: self.keys.clone() };
        self.write(pg, "after").await?;
        self.times.push(time);
        Ok(())
    }

    /// Writes a marker, and waits until a restore of `latest` equals the model.
    async fn write(&mut self, pg: &Subject, side: &str) -> Result<()> {
        let key = format!("{PREFIX}{}-{side}", self.times.len());
        pg.outrigger(POD, &["put", &key, "1"]).await?;
        self.keys.insert(key);
        let extract =
            ["exec", "deploy/pg-archiver", "--", "/outrigger", "backup", "extract", "--prefix", PREFIX];
        wait::until_ok("the markers in the archive", CHANGE, async || {
            let output = pg.kubectl.run(&extract).await?;
            let lines = output.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
            ensure!(lines.iter().filter_map(|line| line.get("key")?.as_str()).eq(&self.keys), "{output}");
            Ok(())
        })
        .await
    }
}
