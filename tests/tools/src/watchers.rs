//! Watchers that use etcd's own Go client, and the judge of what they saw.
//!
//! The judge ([`judge`]) is pure: it compares the watchers' record ([`record`]) with what was written ([`truth`]). The truth comes
//! from the writers' record and from reads ([`chronicle`]), never from a watch.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use judge::Seen;
use outrigger_tests::cluster::STEP;
use outrigger_tests::history::Revision;
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::wait;
use rustix::process::Signal;
use truth::Truth;

pub mod bundles;
pub mod chronicle;
pub mod judge;
pub mod record;
pub mod session;
pub mod truth;

/// The running watchers.
#[derive(Debug)]
pub struct Watchers {
    process: Process,
    record: PathBuf,
}

impl Watchers {
    /// Starts `program`, made from `tests/etcd/watchers`, on the members of a cluster, and waits until all watchers watch.
    ///
    /// # Errors
    /// When it cannot be started, or a watch cannot be created.
    pub async fn start(program: &Path, folder: &Path, endpoints: &[SocketAddr], seed: u64) -> Result<Self> {
        let record = folder.join("watchers.jsonl");
        let endpoints: Vec<String> = endpoints.iter().map(ToString::to_string).collect();
        let spec = Spec::new("the watchers", program, folder.join("watchers.log"))
            .flag("-endpoints", endpoints.join(","))
            .flag("-record", record.as_os_str())
            .flag("-seed", seed.to_string());
        let process = Process::spawn(spec)?;
        let is_watching = async || process.log().contains("all are watching").then_some(());
        wait::until("all watches", STEP, is_watching).await.with_context(|| process.log_tail(20))?;
        Ok(Self { process, record })
    }

    /// Waits until every member has sent the events up to `revision` to a watcher that uses no other member.
    ///
    /// # Errors
    /// When a member does not send them in time, or the program has ended.
    pub async fn caught_up(&mut self, revision: Revision) -> Result<()> {
        let what = format!("a watcher on each member at revision {revision}");
        wait::until_ok(&what, STEP, async || {
            self.process.signal(Signal::USR1)?;
            // This may be the response to an earlier signal. Positions only grow, so that is safe.
            let log = self.process.log();
            let line = log.lines().rev().find_map(|line| line.strip_prefix("positions: "));
            let positions: BTreeMap<String, i64> = serde_json::from_str(line.context("no positions yet")?)?;
            ensure!(positions.values().min() >= Some(&revision.0), "the watchers are at {positions:?}");
            Ok(())
        })
        .await
    }

    /// Waits until all watchers have everything that is written now, and ends them.
    ///
    /// # Errors
    /// When the program ended early. Watchers that do not get everything are left to the judge.
    pub async fn finish(&mut self) -> Result<()> {
        ensure!(self.process.is_running(), "the watchers ended early; {}", self.process.log_tail(20));
        // The program itself gives up after a minute.
        self.process.terminate(2 * STEP).await?;
        Ok(())
    }

    /// Judges what they saw.
    ///
    /// # Errors
    /// The first violation, and where the record was kept.
    pub fn judge(&self, truth: &Truth) -> Result<Seen> {
        let record = File::open(&self.record).context("opening the record of the watchers")?;
        judge::judge(BufReader::new(record), truth).with_context(|| {
            let kept =
                std::env::temp_dir().join(format!("outrigger-watchers-{}.jsonl", rand::random::<u32>()));
            match std::fs::copy(&self.record, &kept) {
                Ok(_) => format!(
                    "the record of the watchers is in {}; {}",
                    kept.display(),
                    self.process.log_tail(5)
                ),
                Err(error) => format!("the record of the watchers could not be kept: {error}"),
            }
        })
    }
}
