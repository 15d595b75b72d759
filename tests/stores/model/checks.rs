//! Compares restores with the model, and `verify` with restores.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use serde_json::Value;

use super::{State, World};

/// How many different outcomes the checks record.
pub(super) const OUTCOMES: usize = 5;
/// How many listed revisions are restored after a step, unless `verify` has passed in spite of a fault.
const SAMPLES: usize = 2;

impl World {
    /// The revisions in `backup list --archive`.
    pub(super) async fn listed(&self) -> Result<BTreeSet<i64>> {
        let windows: Vec<Value> = serde_json::from_value(self.backups.json("backup list --archive").await?)?;
        let range = |window: &Value| {
            Some(window.get("from_revision")?.as_i64()?..=window.get("to_revision")?.as_i64()?)
        };
        Ok(windows.iter().filter_map(range).flatten().collect())
    }

    /// Restores with all private keys, or with only the current one. With all keys and intact files, nothing may be refused.
    pub(super) async fn check(&mut self, is_intact: bool) -> Result<()> {
        let has_all_keys = !is_intact || self.random.random_bool(0.7);
        let identity =
            if has_all_keys { "keys".to_owned() } else { format!("key{}", u8::from(self.is_rotated)) };
        let (mut listed, is_sound) = (Vec::from_iter(self.listed().await?), is_intact && has_all_keys);
        let verified = self.backups.run(&format!("backup verify --identity={identity}")).await;
        ensure!(verified.is_ok() || !is_sound, "{verified:?}");
        self.met.insert(match verified {
            Ok(_) => "verified",
            Err(_) if is_intact => "verify lacks a key",
            Err(_) => "verify finds damage",
        });
        if is_sound || verified.is_err() {
            listed = listed.into_iter().sample(&mut self.random, SAMPLES);
        }
        for target in listed.into_iter().map(Some).chain([None]) {
            let flag = target.map(|revision| format!("--to-revision={revision}")).unwrap_or_default();
            let output =
                self.backups.run(&format!("backup extract --prefix= --identity={identity} {flag}")).await;
            self.met.insert(if output.is_ok() { "restored" } else { "refused" });
            // The current key alone restores `latest`.
            if output.is_ok() || verified.is_ok() || (is_intact && target.is_none()) {
                self.compare(target, &output?).with_context(|| format!("{flag} with {identity}"))?;
            }
        }
        Ok(())
    }

    fn compare(&self, target: Option<i64>, output: &str) -> Result<()> {
        let lines = output.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        let revision =
            lines.first().and_then(|line| line.get("revision")?.as_i64()).context("no revision")?;
        let pair = |line: &Value| {
            Some((line.get("key")?.as_str()?.to_owned(), line.get("value")?.as_str()?.to_owned()))
        };
        let (found, expected) =
            (lines.iter().filter_map(pair).collect::<State>(), self.states.get(&revision));
        ensure!(
            target.map_or(revision >= self.promised, |target| revision == target),
            "revision {revision} of {}",
            self.promised
        );
        ensure!(Some(&found) == expected, "{found:?}, not {expected:?}");
        Ok(())
    }
}
