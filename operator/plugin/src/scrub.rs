//! `kubectl outrigger scrub`: runs `outrigger scrub` in the pods of all voters and learners at once.

use std::io;
use std::time::Duration;

use futures::future::join_all;
use kube::ResourceExt;
use outrigger_resources::output;
use outrigger_text::{error_chain, printable};

use super::ask;
use super::cluster_reader::ClusterReader;
use super::errors::PluginError;

const START_TIMEOUT: Duration = Duration::from_secs(30);
/// A busy member with a large keyspace can take hours.
const WAIT_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

pub(super) async fn scrub(reader: &ClusterReader<'_>, wait: bool) -> Result<(), PluginError> {
    let (_, voters, learners) = tokio::try_join!(reader.cluster(), reader.members(), reader.learners())?;
    let pods: Vec<String> = voters.iter().chain(&learners).map(ResourceExt::name_any).collect();
    let (command, timeout): (&[&str], _) =
        if wait { (&["scrub", "--wait"], WAIT_TIMEOUT) } else { (&["scrub"], START_TIMEOUT) };
    let api = reader.pods();
    in_all(&pods, async |pod| ask::run(&api, pod, command, timeout).await).await
}

/// Prints each pod's result when it arrives. A failure in one pod does not stop the others.
async fn in_all(
    pods: &[String],
    run: impl AsyncFn(&str) -> Result<String, PluginError>,
) -> Result<(), PluginError> {
    if pods.is_empty() {
        return Err(PluginError::NoRunningPod { given: None, running: Vec::new() });
    }
    let failures = pods.iter().map(async |pod| {
        let result = run(pod).await;
        // A closed pipe (`| head`) is no error.
        match &result {
            Ok(text) => output::line(&mut io::stdout(), &printable(text.trim_end())).ok(),
            Err(error) => output::line(&mut io::stderr(), &printable(&error_chain(error))).ok(),
        };
        result.is_err().then(|| pod.clone())
    });
    let pods: Vec<String> = join_all(failures).await.into_iter().flatten().collect();
    if pods.is_empty() { Ok(()) } else { Err(PluginError::NotScrubbed { pods }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_pod_is_scrubbed_and_the_error_names_those_that_failed() {
        let run = async |pod: &str| match pod {
            "a-1" => Ok(String::new()),
            _ => Err(PluginError::Late { pod: pod.to_owned(), seconds: 1 }),
        };
        let pods = ["a-0", "a-1", "a-2"].map(str::to_owned);
        assert!(in_all(&pods, run).await.unwrap_err().to_string().contains("on a-0, a-2;"));
        assert!(in_all(&pods[1..2], run).await.is_ok() && in_all(&[], run).await.is_err());
    }
}
