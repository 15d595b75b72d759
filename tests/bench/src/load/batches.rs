//! Sends an exact number of requests at a time, on connections and sessions that stay open in between.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Context, Result};
use tokio::task::JoinSet;

use super::{Caller, Plan, callers, key, value};
use crate::histogram::Histogram;

/// The clients of a plan, whose times are ignored. They visit every key once before they repeat one.
#[derive(Debug)]
pub struct Batches {
    plan: Plan,
    callers: Vec<Caller>,
    sent: u64,
}

impl Batches {
    /// Clients that connect on first use.
    ///
    /// # Errors
    /// When the plan's certificates cannot be read.
    pub fn connect(plan: &Plan) -> Result<Self> {
        Ok(Self { plan: plan.clone(), callers: callers(plan)?, sent: 0 })
    }

    /// Sends `count` requests, and returns their latencies once all are answered.
    ///
    /// # Errors
    /// The first request that fails.
    pub async fn send(&mut self, count: u32) -> Result<Histogram> {
        let next = Arc::new(AtomicU64::new(self.sent));
        self.sent += u64::from(count);
        let (end, action, keys) = (self.sent, self.plan.action, self.plan.keys);
        let value = value(self.plan.value_size_bytes, 0);
        let mut tasks = JoinSet::new();
        for mut caller in self.callers.drain(..) {
            let (next, value) = (Arc::clone(&next), value.clone());
            tasks.spawn(async move {
                let mut latencies = Vec::new();
                loop {
                    let turn = next.fetch_add(1, Ordering::Relaxed);
                    if turn >= end {
                        return anyhow::Ok((caller, latencies));
                    }
                    let start = Instant::now();
                    caller.exchange(action, key(scattered(turn, keys)), &value).await?;
                    latencies.push(start.elapsed());
                }
            });
        }
        let mut all = Histogram::default();
        while let Some(one) = tasks.join_next().await {
            let (caller, latencies) = one.context("a client task ended early")??;
            self.callers.push(caller);
            latencies.into_iter().for_each(|latency| all.record(latency));
        }
        Ok(all)
    }
}

/// A permutation of `0..keys`, because the factor is a prime above every `u32`.
fn scattered(turn: u64, keys: u32) -> u32 {
    const PRIME: u128 = 11_400_714_819_323_198_549;
    u32::try_from(u128::from(turn) * PRIME % u128::from(keys.max(1))).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_key_is_visited_once_and_not_beside_the_last_one() {
        for keys in [1_000, 4_096, 100_000] {
            let order: Vec<u32> = (0..u64::from(keys)).map(|turn| scattered(turn, keys)).collect();
            assert_eq!(order.iter().copied().collect::<BTreeSet<_>>(), (0..keys).collect());
            assert!(order.windows(2).all(|pair| pair[0].abs_diff(pair[1]) > 16), "{keys} keys");
        }
    }
}
