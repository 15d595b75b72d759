//! `kubectl outrigger app`: runs `outrigger app` in a pod.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use k8s_openapi::ByteString;
use outrigger_resources::cluster::ids::{ClusterName, PodId};
use outrigger_resources::output;
use outrigger_text::{error_chain, printable};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::args::{App, AppVerb, Form};
use super::ask;
use super::cluster_reader::{ClusterReader, candidates};
use super::errors::PluginError;

/// How long a command in the pod may take beyond its own `--wait`.
const EXEC_TIMEOUT: Duration = Duration::from_secs(30);
/// Each attempt renews the hold on the command, which the leader releases after 30 s.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

/// The part of `outrigger app show -o json` that is needed here.
#[derive(Debug, Deserialize)]
struct Shown {
    number: u64,
    data: Option<String>,
    data_base64: Option<ByteString>,
}

/// The same for `outrigger app skip`.
#[derive(Debug, Deserialize)]
struct Attempt {
    skipped: bool,
    message: String,
}

pub(super) async fn app(reader: &ClusterReader<'_>, how: &App) -> Result<(), PluginError> {
    let (cluster, pods) = tokio::try_join!(reader.cluster(), reader.members())?;
    let (name, mut running) = (ClusterName(reader.name.to_owned()), candidates(&cluster, &pods));
    running.retain(|pod| !name.pod_id(pod).is_some_and(PodId::is_arbiter));
    // Only the cluster's own pods are accepted: another one would skip a command of another cluster.
    let found = running.iter().find(|pod| how.pod.as_ref().is_none_or(|given| given == *pod)).cloned();
    let pod = found.ok_or_else(|| PluginError::NoRunningPod { given: how.pod.clone(), running })?;
    let api = reader.pods();
    let run = async |arguments: &[&str], wait: Duration| {
        ask::run(&api, &pod, &[&["app"], arguments].concat(), wait + EXEC_TIMEOUT).await
    };
    let text = match &how.verb {
        AppVerb::Show { number, file, .. } => {
            let mut number = number.map(|number| number.to_string());
            if let Some(path) = file {
                let arguments: Vec<&str> =
                    ["show", "-o", "json"].into_iter().chain(number.as_deref()).collect();
                let shown: Shown = parse(&pod, &run(&arguments, Duration::ZERO).await?)?;
                number = Some(shown.number.to_string());
                write(path, shown)?;
            }
            let arguments: Vec<&str> = std::iter::once("show").chain(number.as_deref()).collect();
            run(&arguments, Duration::ZERO).await?
        }
        AppVerb::Skip { number, wait, .. } => {
            let run = async |arguments: &[&str]| run(arguments, Duration::ZERO).await;
            skip(run, &pod, *number, Duration::from_secs((*wait).into())).await?
        }
        AppVerb::Save { wait, .. } => {
            run(&["save", "--wait", &format!("{wait}s")], Duration::from_secs((*wait).into())).await?
        }
        AppVerb::Version { output: Form::Table, .. } => run(&["version"], Duration::ZERO).await?,
        AppVerb::Version { output: Form::Json, .. } => {
            run(&["version", "-o", "json"], Duration::ZERO).await?
        }
        AppVerb::RaiseVersion { to, force, .. } => {
            let to = to.to_string();
            let arguments: Vec<&str> =
                ["raise-version", &to].into_iter().chain(force.then_some("--force")).collect();
            run(&arguments, Duration::ZERO).await?
        }
        AppVerb::ClearDivergence { .. } => run(&["clear-divergence"], Duration::ZERO).await?,
    };
    for line in text.lines() {
        // A closed pipe (`| head`) is no error.
        output::line(&mut io::stdout(), &printable(line)).ok();
    }
    Ok(())
}

/// Repeats single attempts from here. One long command would go on in the pod after Ctrl-C, and could still skip.
async fn skip(
    run: impl AsyncFn(&[&str]) -> Result<String, PluginError>,
    pod: &str,
    number: u64,
    wait: Duration,
) -> Result<String, PluginError> {
    let (number, started, mut last_note) = (number.to_string(), Instant::now(), String::new());
    while started.elapsed() < wait {
        let note = match run(&["skip", &number, "--keep-hold", "-o", "json"]).await {
            Ok(json) => match parse(pod, &json)? {
                Attempt { skipped: true, message } => return Ok(message),
                Attempt { skipped: false, message } => message,
            },
            Err(error @ (PluginError::Late { .. } | PluginError::Broken { .. })) => {
                format!("retrying: {}", error_chain(&error))
            }
            Err(error) => return Err(error),
        };
        if note != last_note {
            output::line(&mut io::stderr(), &printable(&note)).ok();
            last_note = note;
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    // The last attempt releases the hold, and its error names the members that did not confirm.
    run(&["skip", &number, "--wait", "0s"]).await
}

fn parse<T: DeserializeOwned>(pod: &str, json: &str) -> Result<T, PluginError> {
    serde_json::from_str(json).map_err(|source| PluginError::Unreadable { pod: pod.to_owned(), source })
}

fn write(path: &Path, shown: Shown) -> Result<(), PluginError> {
    let data = shown.data_base64.map_or_else(|| shown.data.unwrap_or_default().into_bytes(), |bytes| bytes.0);
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = created.and_then(|mut file| file.write_all(&data));
    written.map_err(|source| PluginError::File { path: path.to_owned(), done: "written", source })
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Runs `skip` against a pod whose members confirm at the given attempt. Returns the result and the commands.
    async fn skipped(confirmed_at: usize) -> (Result<String, PluginError>, Vec<String>) {
        let commands = RefCell::new(Vec::new());
        let run = async |arguments: &[&str]| {
            commands.borrow_mut().push(arguments.join(" "));
            if !arguments.contains(&"--keep-hold") {
                return Err(PluginError::Refused { pod: "a-0".to_owned(), said: "a-1: down".to_owned() });
            }
            let skipped = commands.borrow().len() == confirmed_at;
            Ok(serde_json::json!({ "skipped": skipped, "message": format!("{skipped}") }).to_string())
        };
        let result = skip(run, "a-0", 7, Duration::from_secs(3)).await;
        (result, commands.into_inner())
    }

    #[tokio::test(start_paused = true)]
    async fn a_skip_keeps_the_hold_while_it_waits_and_releases_it_at_the_deadline() {
        let held = "skip 7 --keep-hold -o json";
        let (result, commands) = skipped(2).await;
        assert_eq!(result.unwrap(), "true");
        assert_eq!(commands, [held, held]);
        let (result, commands) = skipped(9).await;
        assert!(result.unwrap_err().to_string().contains("a-1: down"));
        assert_eq!(commands, [held, held, held, "skip 7 --wait 0s"]);
    }

    #[test]
    fn text_and_binary_commands_are_written_unchanged_and_no_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        for (name, json, bytes) in [
            ("text", r#"{"number": 7, "data": "a\n"}"#, b"a\n"),
            ("binary", r#"{"number": 7, "data_base64": "Yf8="}"#, b"a\xff"),
        ] {
            let path = folder.path().join(name);
            write(&path, parse("a-0", json).unwrap()).unwrap();
            assert_eq!(std::fs::read(&path).unwrap(), bytes);
            assert!(write(&path, parse("a-0", json).unwrap()).is_err());
        }
    }
}
