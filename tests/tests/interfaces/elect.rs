//! The commands in a singleton's pod, and the JSON protocol on the Unix socket of `outrigger elect`.
//!
//! A pod keeps its spec and its first copy of the wrapper through an in-place update or rollback. The sidecar's hooks then talk to a
//! wrapper of another version, so each side is checked alone, against literal messages.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::releases;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use crate::product::{Items, Product, RELEASES, json_values};

const SOURCE: &str = "sidecar/cli/src/elect";
const RESPONSES: [&str; 3] = [r#""Run""#, r#""Skip""#, r#"{"Fail":"the reason"}"#];
/// `Stop` is last, because a wrapper starts no program after it.
const REQUESTS: [&str; 6] = ["Candidate", "Live", "Ready", "Hold", "Release", "Stop"];

#[tokio::test]
async fn hooks_send_the_released_requests_and_obey_the_released_responses() -> Result<()> {
    let (product, folder) = (Product::selected()?, tempfile::tempdir()?);
    if product.predates(SOURCE) {
        return Ok(());
    }
    let socket = folder.path().join("socket");
    let copy = folder.path().join("copy");
    let run = async |hook: &str| {
        let hook = hook.replace("SOCKET", &socket.to_string_lossy()).replace("COPY", &copy.to_string_lossy());
        let output = product.run(&format!("outrigger elect-hook {hook}")).await?;
        let printed = String::from_utf8(output.stdout)?;
        anyhow::Ok(format!("success {}, output {:?}", output.status.success(), printed.trim()))
    };
    let hooks = [
        "install SOCKET COPY",
        "ask SOCKET candidate --",
        "ask SOCKET live --delay=7 -- /bin/echo ran",
        "ask SOCKET ready --delay=0 -- /bin/echo ran",
        "ask SOCKET stop -- /bin/echo ran",
        "ask SOCKET hold -- /bin/echo ran",
    ];
    let mut items = Items::new();
    for hook in hooks {
        items.insert(format!("{hook}: without a wrapper: {}", run(hook).await?));
    }
    ensure!(
        fs::metadata(&copy)?.len() == fs::metadata(product.bin.join("outrigger"))?.len(),
        "the copy differs"
    );
    let listener = UnixListener::bind(&socket)?;
    for hook in hooks {
        for response in RESPONSES {
            let (request, outcome) =
                tokio::try_join!(respond(&listener, response), run(hook)).context(hook)?;
            json_values(&format!("{hook}: request"), &request, &mut items);
            items.insert(format!("{hook}: after {response}: {outcome}"));
        }
    }
    product.check("elect-hooks", &items)
}

/// Acts as the wrapper for one connection, and returns the request. A released wrapper responds only after the end of the request's stream.
async fn respond(listener: &UnixListener, response: &str) -> Result<Value> {
    let (mut stream, _) = timeout(STEP, listener.accept()).await.context("the hook did not connect")??;
    let mut request = Vec::new();
    stream.read_to_end(&mut request).await?;
    stream.write_all(response.as_bytes()).await?;
    Ok(serde_json::from_slice(&request)?)
}

#[tokio::test]
async fn the_wrapper_and_the_probes_accept_the_released_flags_and_requests() -> Result<()> {
    let (product, folder) = (Product::selected()?, tempfile::tempdir()?);
    if product.predates(SOURCE) {
        return Ok(());
    }
    let cluster = Cluster::start(&product.bin.join("outrigger"), folder.path(), 1).await?;
    let mut items = probes(&product, cluster.member(0)?).await?;
    let mut wrappers = Vec::new();
    for (role, request, response) in [("leader", "Ready", "Run"), ("standby", "Candidate", "Skip")] {
        let socket = folder.path().join(role);
        wrappers.push(spawn_wrapper(&product, cluster.member(0)?, &socket)?);
        let has_role = async || {
            let found = ask(&socket, request, 0).await?;
            ensure!(found == response, "it responds {found}");
            Ok(())
        };
        cluster.seen(role, has_role).await?;
    }
    // The standby comes first, so that it cannot take over.
    for role in ["standby", "leader"] {
        let requests =
            [("Live", 3600), ("Ready", 3600)].into_iter().chain(REQUESTS.map(|request| (request, 0)));
        for (request, delay) in requests {
            let mut response = ask(&folder.path().join(role), request, delay).await?;
            if let Some(reason) = response.get_mut("Fail").filter(|reason| reason.is_string()) {
                *reason = json!("REASON");
            }
            items.insert(format!("{role}: {request} with delay {delay}: {response}"));
        }
    }
    product.check("elect-wrapper", &items)
}

/// Runs `elect-hook check` against the member's ports.
async fn probes(product: &Product, member: &ClusterMember) -> Result<Items> {
    let mut items = Items::new();
    for probe in [
        "tcp 2381",
        "tcp 2389",
        "http 2381 --path=/livez --header=Accept:text/plain",
        "http 2381 --path=/none",
        "grpc 2379",
    ] {
        let mut command = tokio::process::Command::new(product.bin.join("outrigger"));
        command.args(["elect-hook", "check"]).args(probe.split(' '));
        command.env_clear().env("OUTRIGGER_POD_IP", member.address.to_string()).kill_on_drop(true);
        let output = timeout(STEP, command.output()).await??;
        items.insert(format!("check {probe}: success {}", output.status.success()));
    }
    Ok(items)
}

/// Starts `outrigger elect` with the flags of a pod template.
fn spawn_wrapper(product: &Product, member: &ClusterMember, socket: &Path) -> Result<Process> {
    let line = format!(
        "elect outrigger.dev/singleton --value=pod --endpoint=http://{} --ttl=60 --socket={} \
         --startup-probe=/bin/echo --startup-probe=-n --startup-delay=0 --startup-period=10 --startup-attempts=3 -- /bin/sleep 600",
        member.client(),
        socket.display()
    );
    let spec = Spec::new("wrapper", &product.bin.join("outrigger"), socket.with_extension("log"));
    Process::spawn(line.split(' ').fold(spec, Spec::argument))
}

/// Acts as a released hook.
async fn ask(socket: &Path, request: &str, delay: u32) -> Result<Value> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(format!(r#"{{"request":"{request}","delay":{delay}}}"#).as_bytes()).await?;
    stream.shutdown().await?;
    let mut response = Vec::new();
    timeout(STEP, stream.read_to_end(&mut response)).await??;
    serde_json::from_slice(&response).with_context(|| format!("the response to {request}"))
}

#[tokio::test]
async fn the_commands_in_released_pod_templates_are_accepted() -> Result<()> {
    let (product, mut lines) = (Product::current()?, Items::new());
    for release in
        releases::WITH_INTERFACES.into_iter().filter(|release| release.is_at_least(releases::FIFTH))
    {
        let path = Path::new(RELEASES).join(release.commit).join("objects/pod-templates.json");
        outrigger_commands(&serde_json::from_slice(&fs::read(path)?)?, &mut lines);
    }
    for verb in ["elect ", "elect-hook install ", "elect-hook ask ", "elect-hook check ", "drain"] {
        ensure!(lines.iter().any(|line| line.starts_with(verb)), "no template runs {verb}: {lines:?}");
    }
    for line in lines {
        // The arguments before `--help` are parsed, and nothing runs.
        product.stdout(&format!("outrigger {line} --help")).await?;
    }
    Ok(())
}

/// Adds the arguments of each `command` that runs `outrigger`, also after `--`.
fn outrigger_commands(value: &Value, lines: &mut Items) {
    if let Some(command) = value.get("command").and_then(Value::as_array) {
        let words: Vec<&str> = command.iter().filter_map(Value::as_str).collect();
        for part in words.split(|word| *word == "--") {
            if let [program, arguments @ ..] = part
                && program.ends_with("/outrigger")
            {
                lines.insert(arguments.join(" "));
            }
        }
    }
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    fields.chain(value.as_array().into_iter().flatten()).for_each(|child| outrigger_commands(child, lines));
}
