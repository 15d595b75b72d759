//! A release build compiles only the programs that it is asked for, and a test that hangs is stopped.

use std::fs;
use std::process::{Command, Output};

use anyhow::{Result, ensure};

use crate::sandbox::Sandbox;

/// Creates the programs that it is asked for, and fails for the profile in `BROKEN`.
const CARGO: &str = r#"[ "$6" != "${BROKEN:-}" ] || exit 101
mkdir -p target/$4/$6
for word; do [ "$last" != --bin ] || echo $6 >target/$4/$6/$word; last=$word; done"#;

#[test]
fn the_demo_builds_only_the_sidecar_and_the_local_runner_is_built_at_its_first_use() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("../checkout/target/debug/outrigger-local", "echo \"started with $*\"")?;
    let builds = |line| -> Result<(Vec<String>, String)> {
        let run = sandbox.run(line)?;
        ensure!(run.succeeded, "{line}: {}", run.output);
        let builds = run.calls_of("cargo build");
        let words = builds.iter().flat_map(|call| call.line.split(' '));
        Ok((words.filter(|word| word.starts_with("--bin")).map(str::to_owned).collect(), run.output.clone()))
    };
    assert_eq!(builds("bash tests/demo.sh")?.0, ["--bin=outrigger"]);

    let quickstart = "PATH=$PWD/target/bin:$PATH; cd /; outrigger-local up -f 'my orders.yaml'";
    for expected in [&["--bin=outrigger-local"][..], &[]] {
        let (programs, output) = builds(quickstart)?;
        assert_eq!(programs, expected);
        ensure!(output.starts_with("started with up -f my orders.yaml\n"), "{output}");
    }
    Ok(())
}

#[test]
fn only_the_sidecar_is_built_with_the_release_profile() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("cargo", CARGO)?;
    let profile_of = |name: &str| fs::read_to_string(sandbox.path("checkout/target/release").join(name)).ok();

    let run = sandbox.run("bash tests/release.sh --target host outrigger outrigger-operator")?;
    ensure!(run.succeeded, "{}", run.output);
    assert_eq!(profile_of("outrigger").as_deref(), Some("release\n"));
    assert_eq!(profile_of("outrigger-operator").as_deref(), Some("operator\n"));
    // `make demo` must not take a partial build for a complete one.
    assert_eq!([profile_of("outrigger-local"), profile_of(".outrigger-built")], [None, None]);

    for profile in ["release", "operator"] {
        let run = sandbox.run(&format!("BROKEN={profile} bash tests/release.sh --target host"))?;
        ensure!(!run.succeeded && profile_of(".outrigger-built").is_none(), "{profile}");
    }
    let run = sandbox.run("bash tests/release.sh --target host")?;
    ensure!(run.succeeded && profile_of(".outrigger-built").is_some(), "{}", run.output);

    let run = sandbox.run("bash tests/release.sh etcd")?;
    ensure!(!run.succeeded && run.output.contains("invalid program \"etcd\""), "{}", run.output);
    Ok(())
}

#[test]
fn relocations_are_packed_only_for_a_glibc_that_reads_them() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("cargo", CARGO)?;
    sandbox.stub("rustc", "echo host: host")?;
    for (version, flags, is_packed) in
        [("2.35", "", false), ("2.36", "", true), ("2.41", "", true), ("2.41", "--target other", false)]
    {
        sandbox.stub("getconf", &format!("echo glibc {version}"))?;
        let run = sandbox.run(&format!("bash tests/release.sh {flags} outrigger"))?;
        ensure!(run.succeeded, "{}", run.output);
        assert_eq!(run.calls_of("cargo")[0].line.contains("pack-relative-relocs"), is_packed, "{version}");
    }
    Ok(())
}

#[test]
fn a_quick_build_compiles_all_programs_together() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("cargo", CARGO)?;
    let run = sandbox.run("bash tests/release.sh --quick --target host outrigger outrigger-operator")?;
    ensure!(run.succeeded, "{}", run.output);
    assert_eq!(run.calls_of("cargo").len(), 1);
    for name in ["outrigger", "outrigger-operator"] {
        assert_eq!(fs::read_to_string(sandbox.path("checkout/target/release").join(name))?, "quick\n");
    }
    Ok(())
}

/// Runs a shell script in place of a test executable.
fn with_timeout(seconds: &str, script: &str) -> Result<Output> {
    let timeout = concat!(env!("CARGO_MANIFEST_DIR"), "/timeout.py");
    Ok(Command::new("python3")
        .args([timeout, "sh", "-c", script])
        .env("OUTRIGGER_TEST_TIMEOUT", seconds)
        .output()?)
}

#[test]
fn a_test_that_hangs_is_named_and_stopped() -> Result<()> {
    for (seconds, printed) in [
        ("1", r"test done ... ok\ntest hangs ... "),
        ("1", r"test done ... printed\nok\ntest hangs ... printed\n"),
        (
            "61",
            r"test done has been running for over 60 seconds\ntest hangs has been running for over 60 seconds\ntest done ... ok\n",
        ),
    ] {
        let output = with_timeout(seconds, &format!("printf '{printed}'; exec sleep 100"))?;
        let text = String::from_utf8(output.stdout)?;
        let stopped: Vec<_> =
            text.lines().filter_map(|line| line.split_once(" TIMED OUT")).map(|(test, _)| test).collect();
        assert_eq!((output.status.code(), stopped), (Some(1), vec!["test hangs"]), "{text}");
    }
    Ok(())
}

#[test]
fn the_timeout_passes_on_the_output_and_the_exit_status() -> Result<()> {
    let output = with_timeout("900", "echo 'test a ... FAILED'; exit 101")?;
    assert_eq!(
        (output.status.code(), output.stdout.as_slice()),
        (Some(101), b"test a ... FAILED\n".as_slice())
    );
    assert_eq!(with_timeout("900", "kill -KILL $$")?.status.code(), Some(137));
    let refused = with_timeout("soon", "true")?;
    ensure!(!refused.status.success() && String::from_utf8(refused.stderr)?.contains("\"soon\""));
    Ok(())
}

/// The build of the other tests excludes them, so nothing else would notice if they stopped running.
#[test]
fn a_failure_of_the_cores_unit_tests_fails_the_run() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("cargo", r#"case "$*" in *--package=outrigger-core*) exit 101 ;; esac"#)?;
    let run = sandbox.run_python("tests/run_tests.py")?;
    ensure!(!run.succeeded && run.output.contains("failed: outrigger_core"), "{}", run.output);
    Ok(())
}

#[test]
fn a_crate_is_built_incrementally_from_its_second_build_on() -> Result<()> {
    let sandbox = Sandbox::new()?;
    let is_incremental = |unit| -> Result<bool> {
        let run = sandbox
            .run(&format!(".cargo/rustc.sh rustc -C extra-filename=-{unit} -C incremental=$TMPDIR lib.rs"))?;
        let line = &run.calls_of("rustc")[0].line;
        ensure!(run.succeeded && line.ends_with(" lib.rs"), "{line}: {}", run.output);
        Ok(line.contains("incremental="))
    };
    assert_eq!([is_incremental("a")?, is_incremental("a")?, is_incremental("b")?], [false, true, false]);
    Ok(())
}
