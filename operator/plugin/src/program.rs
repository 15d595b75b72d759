//! `kubectl outrigger exec` and `logs`: they go to the pod that runs a singleton's program, as those of kubectl do for a Deployment.

mod follow;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use k8s_openapi::jiff::Timestamp;
use outrigger_resources::cluster::build::guest_command;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::singleton::ProgramState;
use outrigger_resources::output;
use tokio::time::{Instant, sleep};

use super::cluster_reader::ClusterReader;
use super::errors::PluginError;
use super::shared_args::{Place, duration, name};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `kubectl outrigger exec`.
#[derive(Args, Debug)]
pub(super) struct Exec {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The container [default: the program's].
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Pass standard input to the command.
    #[arg(short = 'i', long)]
    stdin: bool,
    /// Standard input is a terminal.
    #[arg(short, long)]
    tty: bool,
    /// Print only the command's output.
    #[arg(short, long)]
    quiet: bool,
    /// How long to wait for a program that is starting or being handed over.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration)]
    pod_running_timeout: Duration,
    /// The command and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// `kubectl outrigger logs`.
#[derive(Args, Debug)]
pub(super) struct Logs {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The container [default: the program's].
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Keep printing new lines, also after a failover, until Ctrl-C.
    #[arg(short, long)]
    follow: bool,
    /// Print the log of the container's previous instance in that pod.
    #[arg(short, long, conflicts_with = "follow")]
    previous: bool,
    /// Begin with this many of the last lines; -1 for all.
    #[arg(long, value_name = "LINES", default_value_t = -1, allow_negative_numbers = true)]
    tail: i64,
    /// Only lines that are newer than this, such as 5m.
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "since_time")]
    since: Option<Duration>,
    /// Only lines after this time, such as 2027-01-04T12:00:00Z.
    #[arg(long, value_name = "TIME")]
    since_time: Option<Timestamp>,
    /// Begin each line with its time.
    #[arg(long)]
    timestamps: bool,
    /// Begin each line with its pod and container.
    #[arg(long)]
    prefix: bool,
}

impl Logs {
    fn start(&self) -> Option<Timestamp> {
        let ago = |since: Duration| Timestamp::now().checked_sub(since).unwrap_or(Timestamp::UNIX_EPOCH);
        self.since_time.or(self.since.map(ago))
    }
}

/// Where the program is.
#[derive(Debug, PartialEq, Eq)]
struct Location {
    container: String,
    has_files: bool,
    /// The pod that leads the election.
    pod: Option<String>,
    has_started: bool,
}

impl Location {
    fn of(cluster: &RaftCluster, name: &str) -> Result<Self, PluginError> {
        let spec =
            cluster.spec.singleton.as_ref().ok_or_else(|| PluginError::NoSingleton(name.to_owned()))?;
        let status = cluster.status.as_ref().and_then(|status| status.singleton.as_ref());
        let state = status.and_then(|status| status.state);
        Ok(Self {
            container: spec.container.clone(),
            has_files: spec.files.is_some(),
            pod: status.and_then(|status| status.pod.clone()),
            has_started: matches!(state, Some(ProgramState::Ready | ProgramState::NotReady)),
        })
    }

    async fn read(reader: &ClusterReader<'_>) -> Result<Self, PluginError> {
        Self::of(&reader.cluster().await?, reader.name)
    }

    fn pod(&self, name: &str) -> Result<&str, PluginError> {
        self.pod.as_deref().ok_or_else(|| PluginError::NoProgram(name.to_owned()))
    }
}

/// Becomes `kubectl exec`, so that the terminal and the exit code are handled as usual.
pub(super) async fn exec(reader: &ClusterReader<'_>, place: &Place, how: &Exec) -> Result<(), PluginError> {
    let (began, mut location) = (Instant::now(), Location::read(reader).await?);
    if !location.has_started && !how.quiet {
        output::line(&mut io::stderr(), "waiting for the program to start").ok();
    }
    while !location.has_started && began.elapsed() < how.pod_running_timeout {
        sleep(POLL_INTERVAL).await;
        location = Location::read(reader).await?;
    }
    Err(become_kubectl(place, reader.namespace, exec_words(&location, how)?))
}

fn exec_words(location: &Location, how: &Exec) -> Result<Vec<OsString>, PluginError> {
    let container = how.container.as_ref().unwrap_or(&location.container);
    let mut words = vec!["exec", location.pod(&how.name)?, "--container", container];
    let flags = [("--stdin", how.stdin), ("--tty", how.tty), ("--quiet", how.quiet)];
    words.extend(flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).chain(["--"]));
    // The status may be out of date, so the wrapper decides whether the command runs. No other container can change the files.
    if location.has_files && *container == location.container {
        words.extend(guest_command());
    }
    Ok(words.into_iter().map(OsString::from).chain(how.command.iter().cloned()).collect())
}

pub(super) async fn logs(reader: &ClusterReader<'_>, place: &Place, how: &Logs) -> Result<(), PluginError> {
    let location = Location::read(reader).await?;
    let container = how.container.as_ref().unwrap_or(&location.container);
    if how.follow {
        return follow::follow(reader, how, container, location.pod.as_deref()).await;
    }
    let mut words = vec![
        "logs".to_owned(),
        location.pod(&how.name)?.to_owned(),
        format!("--container={container}"),
        format!("--tail={}", how.tail),
        format!("--previous={}", how.previous),
        format!("--timestamps={}", how.timestamps),
        format!("--prefix={}", how.prefix),
    ];
    words.extend(how.start().map(|time| format!("--since-time={time}")));
    Err(become_kubectl(place, reader.namespace, words.into_iter().map(OsString::from).collect()))
}

/// Returns only if kubectl cannot be run.
fn become_kubectl(place: &Place, namespace: &str, words: Vec<OsString>) -> PluginError {
    let mut kubectl = Command::new("kubectl");
    kubectl.arg(format!("--namespace={namespace}"));
    kubectl.args(place.context.iter().map(|context| format!("--context={context}")));
    if let Some(file) = &place.kubeconfig {
        kubectl.arg("--kubeconfig").arg(file);
    }
    PluginError::Kubectl(kubectl.args(words).exec())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Action, Verb};

    fn words(line: &str, has_files: bool, pod: Option<&str>) -> Result<String, PluginError> {
        let Action::Cluster(Verb::Exec(how)) = crate::Args::parse_from(line.split(' ')).action else {
            panic!()
        };
        let location = Location {
            container: "app".to_owned(),
            has_files,
            pod: pod.map(str::to_owned),
            has_started: true,
        };
        Ok(exec_words(&location, &how)?.join(" ".as_ref()).into_string().unwrap())
    }

    #[test]
    fn only_a_command_that_can_change_the_files_runs_under_the_wrapper() {
        let guest = guest_command().join(" ");
        for (line, has_files, expected) in [
            ("x exec -it web -- sh -n", true, format!("app --stdin --tty -- {guest} sh -n")),
            ("x exec web -c app -- ls", true, format!("app -- {guest} ls")),
            ("x exec web -c proxy -- ls", true, "proxy -- ls".to_owned()),
            ("x exec rcl/web -- ls", false, "app -- ls".to_owned()),
        ] {
            let found = words(line, has_files, Some("web-1")).unwrap();
            assert_eq!(found, format!("exec web-1 --container {expected}"));
        }
        assert!(words("x exec web -- ls", true, None).unwrap_err().to_string().contains("runs in no pod"));
    }
}
