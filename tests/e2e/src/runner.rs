//! Runs scenarios as [`schedule`] decides, and goes on after a failure.
//!
//! Each scenario has its own thread and runtime, so that its blocking work delays no other scenario's clients.

use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tokio::sync::Mutex;

use crate::audit::AuditLog;
use crate::kubectl::Kubectl;
use crate::scenarios::Scenario;
use crate::{Outcome, World, schedule, seen};

/// Where the objects and logs of each failed scenario are saved.
const SAVED: &str = "target/e2e";
/// As much as a main thread has: unoptimized futures are large.
const STACK_BYTES: usize = 8 << 20;

/// A scenario that has ended.
pub(crate) struct Finished<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) took: Duration,
    pub(crate) result: Result<Outcome>,
}

/// Runs all of `chosen`, and returns them in the order in which they ended. With `is_recorded`, each result also goes to [`record`].
///
/// # Errors
/// A thread cannot be started.
pub(crate) fn run_all<'a>(
    chosen: Vec<&'a Scenario>,
    world: &World,
    jobs: NonZeroUsize,
    is_recorded: bool,
) -> Result<Vec<Finished<'a>>> {
    let mut waiting = schedule::order(chosen).into_iter().peekable();
    let (mut running, mut finished) = (Vec::new(), Vec::new());
    let (sender, receiver) = mpsc::channel::<thread::Result<Finished<'a>>>();
    let all_started = &AtomicBool::new(false);
    let audit = world.audit_log.as_deref().map(|path| Mutex::new(AuditLog::new(path)));
    let audit = audit.as_ref();
    thread::scope(|scope| {
        loop {
            while let Some(scenario) = waiting.next_if(|next| schedule::may_start(next, &running, jobs)) {
                running.push(scenario);
                all_started.store(waiting.peek().is_none(), Ordering::Relaxed);
                let sender = sender.clone();
                let builder = thread::Builder::new().name(scenario.name.to_owned()).stack_size(STACK_BYTES);
                // Printing panics once stdout is closed, and the loop must not wait for that thread forever.
                let run = AssertUnwindSafe(move || run_one(scenario, world, audit, all_started));
                builder.spawn_scoped(scope, move || sender.send(catch_unwind(run)).ok())?;
            }
            if running.is_empty() {
                return anyhow::Ok(());
            }
            let ended: Finished<'a> = receiver.recv()?.unwrap_or_else(|panic| resume_unwind(panic));
            running.retain(|scenario| scenario.name != ended.scenario.name);
            if is_recorded && let Err(error) = record(&ended) {
                println!("the result of {} is not recorded: {error:#}", ended.scenario.name);
            }
            finished.push(ended);
        }
    })?;
    Ok(finished)
}

/// Adds a result to the record of `make ci-full`.
fn record(ended: &Finished<'_>) -> Result<()> {
    let (name, seconds) = (format!("e2e/{}", ended.scenario.name), ended.took.as_secs().to_string());
    let result = if ended.result.is_ok() { "passed" } else { "failed" };
    let status =
        Command::new("bash").args([".ci/full", "record", name.as_str(), result, &seconds]).status()?;
    ensure!(status.success(), ".ci/full has ended with {status}");
    Ok(())
}

/// Runs a scenario in its own namespace. After a failure the namespace is kept, unless other scenarios have yet to start.
///
/// The scenario also fails if the operator lacked a permission meanwhile, so that its pass depends on no later scenario.
fn run_one<'a>(
    scenario: &'a Scenario,
    world: &World,
    audit: Option<&Mutex<AuditLog>>,
    all_started: &AtomicBool,
) -> Finished<'a> {
    seen(&format!("=== {}", scenario.about));
    if let Some(reason) = scenario.isolation.reason() {
        seen(&format!("runs alone: it {reason}"));
    }
    let kubectl = Kubectl::new(&format!("e2e-{}", scenario.name));
    let began = Instant::now();
    let result = in_own_runtime(scenario.name, scenario.timeout(world), async {
        let known = if let Some(log) = audit { log.lock().await.requests().len() } else { 0 };
        kubectl.reset_namespace().await?;
        let outcome = (scenario.run)(world, &kubectl).await;
        let permitted = match audit {
            Some(log) => log.lock().await.ensure_permitted(known).await,
            None => Ok(()),
        };
        let outcome = outcome?;
        permitted?;
        delete_namespaces(&kubectl, "--wait=false").await?;
        Ok(outcome)
    });
    let took = began.elapsed();
    match &result {
        Ok(_) => seen(&format!("passed in {} s", took.as_secs())),
        Err(error) => {
            seen(&format!("FAILED: {error:#}"));
            let cleanup = in_own_runtime(scenario.name, Duration::from_secs(600), async {
                if let Err(error) = save_state(&kubectl, &Path::new(SAVED).join(scenario.name)).await {
                    seen(&format!("saving its objects and logs: {error:#}"));
                }
                if all_started.load(Ordering::Relaxed) {
                    return Ok(());
                }
                seen("deleting its namespaces for the scenarios that follow; run it by itself to keep them");
                delete_namespaces(&kubectl, "--wait=true").await
            });
            if let Err(error) = cleanup {
                seen(&format!("its cleanup failed, which may cause later failures: {error:#}"));
            }
        }
    }
    Finished { scenario, took, result }
}

/// Runs `work`, and turns a timeout or a panic into an error.
///
/// Dropping the runtime ends every task that `work` has spawned, which stops its load and kills its child processes.
fn in_own_runtime<T>(name: &str, timeout: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).thread_name(name).enable_all().build();
    let runtime = runtime.context("starting a runtime")?;
    let bounded = async { tokio::time::timeout(timeout, work).await };
    catch_unwind(AssertUnwindSafe(|| runtime.block_on(bounded)))
        .map_err(|_| anyhow!("it panicked"))?
        .map_err(|_| anyhow!("it timed out after {timeout:?}"))?
}

/// Prints a summary of a scenario's namespace, and saves its objects and logs, and those of the operator.
async fn save_state(kubectl: &Kubectl, directory: &Path) -> Result<()> {
    for what in [["get", "raftclusters,pods,pvc"].as_slice(), &["get", "events", "--sort-by=.lastTimestamp"]]
    {
        seen(&kubectl.run(what).await.unwrap_or_else(|error| error.to_string()));
    }
    if directory.exists() {
        tokio::fs::remove_dir_all(directory).await?;
    }
    let all = kubectl.namespaces();
    let namespaces = format!("--namespaces=outrigger-system,{}", all.join(","));
    let output = format!("--output-directory={}", directory.display());
    kubectl.run(&["cluster-info", "dump", "--output=yaml", &namespaces, &output]).await?;
    for namespace in &all {
        let kinds = "raftclusters,raftbackups,raftusers,statefulsets,jobs,pvc";
        let objects = Kubectl::new(namespace).run(&["get", kinds, "--output=yaml"]).await?;
        tokio::fs::write(directory.join(format!("{namespace}.yaml")), objects).await?;
    }
    seen(&format!("its objects and logs are in {}", directory.display()));
    Ok(())
}

/// A kept cluster would take CPU and rollout slots from later scenarios, and `rest` waits for its namespace to be gone.
async fn delete_namespaces(kubectl: &Kubectl, wait: &str) -> Result<()> {
    let namespaces = kubectl.namespaces();
    let mut delete = vec!["delete", "namespace", "--ignore-not-found", wait];
    delete.extend(namespaces.iter().map(String::as_str));
    kubectl.run(&delete).await.map(drop)
}

/// One message for each failure. It names the earlier failures that may have left the operator or a node broken.
pub(crate) fn failures(finished: &[Finished<'_>]) -> Vec<String> {
    let (mut messages, mut suspects) = (Vec::new(), String::new());
    for Finished { scenario, result, .. } in finished {
        let Err(error) = result else { continue };
        messages.push(format!("FAILED {}: {error:#}{suspects}", scenario.name));
        if let Some(reason) = scenario.isolation.reason() {
            suspects +=
                &format!("\n  This may follow from the failure of {}, which {reason}.", scenario.name);
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;

    use super::*;
    use crate::scenarios::ALL;

    #[test]
    fn a_timeout_ends_the_tasks_of_a_scenario() {
        let load = Arc::new(());
        let held = Arc::clone(&load);
        let result: Result<()> = in_own_runtime("test", Duration::from_millis(1), async {
            tokio::spawn(async move {
                let _held = held;
                pending::<()>().await;
            });
            pending().await
        });
        assert_eq!(result.unwrap_err().to_string(), "it timed out after 1ms");
        assert_eq!(Arc::strong_count(&load), 1);
    }

    #[test]
    fn a_panic_is_a_failure() {
        let result: Result<()> = in_own_runtime("test", Duration::from_secs(60), async { panic!("a bug") });
        assert_eq!(result.unwrap_err().to_string(), "it panicked");
    }

    #[test]
    fn a_failure_names_earlier_failures_of_scenarios_that_run_alone() {
        let ended = |name: &str, result| {
            let scenario = ALL.iter().find(|one| one.name == name).unwrap();
            Finished { scenario, took: Duration::ZERO, result }
        };
        let messages = failures(&[
            ended("story", Err(anyhow!("a"))),
            ended("replace", Ok(Outcome::default())),
            ended("roll", Err(anyhow!("b"))),
            ended("rest", Err(anyhow!("c"))),
        ]);
        let last = "FAILED rest: c\n  This may follow from the failure of roll, which drains a node.";
        assert_eq!(messages, ["FAILED story: a", "FAILED roll: b", last]);
    }
}
