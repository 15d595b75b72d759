//! No entry point passes on the caller's clusters, container daemons or cloud credentials.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::sandbox::{AMBIENT, Call, Run, Sandbox};

const NOT_ISOLATED: [&str; 3] = [
    // The user's own command.
    "scripts/deploy.sh",
    // These only start clusterctl.sh.
    "tests/cluster/link",
    "tests/cluster/load-image",
];
/// Without these arguments, the scripts end before they start a program.
const ARGUMENTS: [(&str, &str); 13] = [
    ("tests/arm64/binfmt.sh", "qemu true"),
    (".ci/stages", "images"),
    ("tests/clients/build.sh", "go"),
    ("tests/cluster/images/build.sh", "busybox busybox.tar"),
    ("tests/conda.sh", "helm=1"),
    ("tests/conformance/run.sh", "libraries"),
    ("tests/debs.sh", "name package"),
    ("tests/dist.sh", "cargo-install"),
    ("tests/e2e/image.sh", "Makefile image.tar"),
    ("tests/releases/build.sh", "0000000"),
    ("tests/sim.sh", "run"),
    ("tests/vm/boot.sh", "image arguments"),
    ("tests/vm/filter.sh", "amd64"),
];

/// A sandbox in which `deps.sh` acts as root, so that it calls the stub of apt-get and succeeds.
fn sandbox() -> Result<Sandbox> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("id", "echo 0")?;
    Ok(sandbox)
}

/// Describes what is wrong with a run, if anything.
fn fault(line: &str, run: &Run) -> Option<String> {
    if run.calls.is_empty() {
        return Some(format!("{line} started no stub, so add its arguments to this test: {}", run.output));
    }
    let call = run.calls.iter().find(|call| !call.leaks().is_empty() || call.line.starts_with("docker"))?;
    Some(format!("{line} runs `{}` with {:?}: source tests/isolate.sh", call.line, call.leaks()))
}

fn ensure_isolated(sandbox: &Sandbox, lines: &[String]) -> Result<()> {
    let mut faults = Vec::new();
    for line in lines {
        faults.extend(fault(line, &sandbox.run(line)?));
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

#[test]
fn every_make_target_but_deploy_is_isolated() -> Result<()> {
    let sandbox = sandbox()?;
    let listed = sandbox.run("sed -n 's/^.PHONY: //p' Makefile")?.output;
    let targets = listed.split_whitespace().filter(|target| !["help", "deploy"].contains(target));
    let exported = "CONTEXT=kind-kind REGISTRY=registry.invalid DOCKER=1";
    let lines: Vec<String> = targets.map(|target| format!("{exported} make {target}")).collect();
    ensure!(lines.len() > 30, "{lines:?}");
    ensure_isolated(&sandbox, &lines)
}

#[test]
fn every_script_is_isolated_when_run_directly() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.stub("../cache/cluster/bin/kubectl", "")?;
    // Recording bash shows a script that is not isolated even if the scripts that it starts are.
    fs::rename(sandbox.path("bin/bash"), sandbox.path("bin/real-bash"))?;
    sandbox.stub("bash", "exec real-bash \"$@\"")?;
    let listed = sandbox.run("grep -rl '^#!/usr/bin/env bash' .ci scripts tests | sort")?.output;
    let scripts = listed.lines().filter(|script| !NOT_ISOLATED.contains(script));
    let lines: Vec<String> = scripts
        .map(|script| match script {
            "tests/isolate.sh" => format!("real-bash {script} kubectl"),
            _ => {
                let arguments = ARGUMENTS.iter().find(|(name, _)| *name == script);
                format!("real-bash {script} {}", arguments.map_or("", |(_, arguments)| arguments))
            }
        })
        .collect();
    ensure!(lines.len() > 30, "{lines:?}");
    ensure_isolated(&sandbox, &lines)
}

#[test]
fn run_tests_isolates_the_executables_that_it_starts() -> Result<()> {
    let sandbox = sandbox()?;
    let test = r#"{"executable": "suite", "profile": {"test": true}, "manifest_path": "Cargo.toml",
        "target": {"test": true, "kind": ["test"], "name": "suite"}}"#;
    sandbox.stub("cargo", &format!("echo '{}'", test.replace('\n', "")))?;
    sandbox.stub("suite", "echo 'test result: ok. 1 passed; 0 failed'")?;
    let run = sandbox.run_python("tests/run_tests.py")?;
    ensure!(run.succeeded && run.calls_of("suite").len() == 1, "{}", run.output);
    assert_eq!(fault("run_tests.py", &run), None);
    Ok(())
}

#[test]
fn cargo_isolates_tests_but_not_the_product() -> Result<()> {
    let sandbox = sandbox()?;
    let manifest = "[workspace]\n[package]\nname = 'outrigger'\nedition = '2024'\n\
        [[bin]]\nname = 'outrigger'\npath = 'main.rs'\n";
    let program = r#"fn main() { for (name, value) in std::env::vars() { println!("\n{name}={value}"); } }
        #[test] fn prints() { main() }"#;
    fs::write(sandbox.path("checkout/Cargo.toml"), manifest)?;
    fs::write(sandbox.path("checkout/main.rs"), program)?;
    let cargo = |arguments: &[&str]| -> Result<Call> {
        let mut command = Command::new(env!("CARGO"));
        command.args(arguments).current_dir(sandbox.path("checkout/scripts"));
        sandbox.poison(command.env("CARGO_TARGET_DIR", sandbox.path("target")));
        let done = command.output()?;
        ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        Ok(Call::parse(&String::from_utf8(done.stdout)?))
    };
    assert_eq!(cargo(&["test", "--offline", "--", "--nocapture"])?.leaks(), [""; 0]);
    ensure!(cargo(&["run", "--offline"])?.variable("OUTRIGGER_ENDPOINT").ends_with(AMBIENT));
    Ok(())
}

#[test]
fn a_test_tool_isolates_itself() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.stub("outrigger", "exit 1")?;
    let outrigger = sandbox.path("bin/outrigger");
    let line = format!("'{}' --outrigger '{}' client", env!("CARGO_BIN_EXE_clients"), outrigger.display());
    ensure_isolated(&sandbox, &[line])
}

#[test]
fn settings_of_registries_and_of_the_harness_stay() -> Result<()> {
    let kept = "HTTPS_PROXY NO_PROXY SSL_CERT_FILE AWS_CA_BUNDLE GOPROXY OUTRIGGER_CACHE OUTRIGGER_BIN \
        OUTRIGGER_HOOKS_BIN OUTRIGGER_COMMIT OUTRIGGER_RECORD OUTRIGGER_TEST_SEED OUTRIGGER_CLUSTER_STORE";
    let exported: Vec<String> = kept.split_whitespace().map(|name| format!("{name}=kept")).collect();
    let run = sandbox()?.run(&format!("{} make fix", exported.join(" ")))?;
    for name in kept.split_whitespace() {
        assert_eq!(run.calls_of("cargo fmt")[0].variable(name), "kept", "{name}");
    }
    Ok(())
}
