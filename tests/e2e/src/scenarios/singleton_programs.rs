//! Software that we did not write, as singletons under a CPU limit. The image's stop signal is SIGQUIT, as nginx's is.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::singleton::client::{Client, LONG_TIMEOUT};
use super::singleton::runs::Runs;
use super::singleton::{Fault, active_pod, fail_over, with_container};
use crate::kubectl::Kubectl;
use crate::{Outcome, World, seen};

const IMAGE: &str = "localhost/outrigger-test/programs:1";
/// Six TTLs.
const OBSERVED_FOR: Duration = Duration::from_secs(30);
/// The lease that a wrapper may take for an update of its sidecar. A failover that waits for its end cannot take less.
const LONG_LEASE: Duration = Duration::from_secs(120);

struct Program {
    name: &'static str,
    command: Value,
    /// How the command lines of its processes begin.
    process: &'static str,
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let programs = [
        // Its master runs as root, and its workers do not.
        Program { name: "nginx", command: json!(["/nginx", "-c", "/nginx.conf"]), process: "nginx: " },
        // 200 of its threads are always busy. A JVM does not stop on SIGQUIT, so the kubelet kills it.
        Program {
            name: "jvm",
            command: json!(["/jvm/bin/java", "-cp", "/", "Busy"]),
            process: "/jvm/bin/java",
        },
        Program { name: "gosu", command: json!(["/entrypoint.sh"]), process: "/busybox\0httpd" },
    ];
    let mut notes = Vec::new();
    for program in programs {
        notes.push(check(kubectl, &program).await?);
    }
    Ok(Outcome { notes, ..Outcome::default() })
}

async fn check(kubectl: &Kubectl, Program { name, command, process }: &Program) -> Result<String> {
    let runs = Runs::of(name, process);
    let container = json!({
        "image": IMAGE,
        "command": command,
        "resources": {"limits": {"cpu": "100m"}},
        "securityContext": {"runAsUser": 0, "capabilities": {"drop": ["ALL"], "add": ["CHOWN", "SETUID", "SETGID"]}},
        "readinessProbe": {"tcpSocket": {"port": 8080}, "timeoutSeconds": 5},
        "lifecycle": {"preStop": {"sleep": {"seconds": 1}}},
    });
    let cluster = with_container(kubectl, name, &container, 2).await?;
    active_pod(&cluster).await?;
    let first = runs.at_least(0).await?;
    // Among 200 busy threads at 100m, the JVM's own server thread waits for seconds.
    let target = format!("{name}-leader/hostname");
    let client =
        if *name == "jvm" { None } else { Some(Client::start(kubectl, &target, LONG_TIMEOUT).await?) };
    tokio::time::sleep(OBSERVED_FOR).await;
    ensure!(runs.at_least(0).await?.number == first.number, "{name} has lost its lease under load");
    drop(client);
    let mut gaps = Vec::new();
    for fault in [Fault::FreezeSidecar, Fault::DeletePod] {
        let began = Instant::now();
        gaps.push(format!("{fault:?} {:.1?}", fail_over(kubectl, &runs, fault).await?));
        ensure!(began.elapsed() < LONG_LEASE, "{fault:?} has taken the long lease");
        active_pod(&cluster).await?;
    }
    runs.at_least(0).await?;
    kubectl.run(&["delete", "raftcluster", name, "--cascade=foreground"]).await?;
    seen(&format!("{name} keeps its lease at 100m, and never runs twice"));
    Ok(format!("{name}: time without a process: {}", gaps.join(", ")))
}
