//! Fail points of members that run the test build; see `outrigger_storage::fail_point`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::{ClusterMember, STEP};
use crate::process::{Process, Spec};
use crate::wait;

/// The environment variable with the path of a member's fail-point file.
const VARIABLE: &str = "OUTRIGGER_FAIL_POINTS";

impl ClusterMember {
    /// Starts `spec` as this member's process, with all fail points off.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn spawn_with_fail_points(&mut self, mut spec: Spec) -> Result<()> {
        fs::write(self.fail_points_file(), "").context("clearing the fail points")?;
        spec.environment.push((VARIABLE.into(), self.fail_points_file().into()));
        self.process = Some(Process::spawn(spec)?);
        Ok(())
    }

    /// Replaces the member's fail points, and waits until the member has read them.
    ///
    /// # Errors
    /// When the member does not confirm them in time.
    pub async fn set_fail_points(&self, text: &str) -> Result<()> {
        let path = self.fail_points_file();
        let new = path.with_extension("new");
        fs::write(&new, text).context("writing a fail point")?;
        fs::rename(&new, &path).context("naming a fail point")?;
        let done = path.with_extension("fail.done");
        let holds = async || {
            // The fail point may end the process before it confirms the text.
            let ended = self.process.as_ref().is_none_or(Process::has_ended);
            let said = fs::read_to_string(&done).unwrap_or_default();
            ensure!(ended || said == text, "it says {said:?}; was it built with the feature fail-points?");
            Ok(())
        };
        wait::until_ok(&format!("{} to take up {text:?}", self.name), STEP, holds).await
    }

    /// Keeps the member from starting a snapshot, so that a restart replays every later entry. A snapshot that has already started
    /// covers only earlier entries. The hold ends with the process, or with the next [`Self::set_fail_points`].
    ///
    /// # Errors
    /// When the member was not started with fail points.
    pub async fn hold_snapshots(&self) -> Result<()> {
        self.set_fail_points("snapshot=return").await
    }

    /// Waits until the member is live but unready, and its metrics name `component` (`wal` or `applier`) as stalled.
    /// Returns the response of `/readyz`.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn reports_a_stall(&self, component: &str) -> Result<String> {
        let series = format!("outrigger_stalled{{component=\"{component}\"}}");
        let is_reported = async || {
            ensure!(self.metric(&series).await? == 1, "{series} is 0");
            let (ready, live) = (self.page("/readyz").await?, self.page("/livez").await?);
            ensure!(ready.starts_with("HTTP/1.1 503") && ready.contains("is stalled"), "{ready}");
            ensure!(live.starts_with("HTTP/1.1 200"), "{live}");
            Ok(ready)
        };
        wait::until_ok(&format!("{} to report a stall", self.name), STEP, is_reported).await
    }

    fn fail_points_file(&self) -> PathBuf {
        self.data.with_extension("fail")
    }
}
