//! The `queue` example beside each member, and callers that push and take its jobs.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use outrigger_tests::binaries;
use outrigger_tests::example_app::{Callers, ExampleApps, beside, hosts, judge_queue, push_and_take};
use outrigger_tests::process::Spec;

use super::members::Members;

/// Callers at once.
const CALLERS: u64 = 4;
/// The port is on the loopback device of each member's own network.
const PORT: ([u8; 4], u16) = ([127, 0, 0, 1], 2382);

#[derive(Debug)]
pub(super) struct Queue {
    apps: ExampleApps,
    callers: Callers<(String, String)>,
}

impl Queue {
    /// Starts an application beside each member, and the callers.
    pub(super) fn start(members: &Members, folder: &Path) -> Result<Self> {
        let command = Spec::new("queue", &binaries::queue()?, folder.to_owned());
        let spec =
            |(place, member)| members.inside(place, beside(member, SocketAddr::from(PORT), folder, &command));
        let apps =
            ExampleApps::of(members.cluster.members.iter().enumerate().map(spec).collect::<Result<_>>()?)?;
        let hosts = hosts(&members.cluster);
        let callers = Callers::start(CALLERS, move |number| {
            let hosts = hosts.clone();
            async move { push_and_take(&hosts, number).await }
        });
        Ok(Self { apps, callers })
    }

    /// Kills the application at this place, and starts it again.
    pub(super) fn restart(&mut self, place: usize) -> Result<()> {
        self.apps.restart(place)
    }

    /// Stops the application at this place with SIGSTOP until `fault` is over.
    pub(super) async fn stop_during(&mut self, place: usize, fault: impl Future<Output = ()>) -> Result<()> {
        let process = self.apps.process(place)?;
        process.pause()?;
        fault.await;
        process.resume()
    }

    /// Ends the callers; returns how many jobs were taken, each once.
    pub(super) async fn finish(self) -> Result<usize> {
        let jobs = self.callers.finish().await?;
        let count = jobs.len();
        judge_queue(jobs)?;
        Ok(count)
    }
}
