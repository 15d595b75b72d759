//! `.ci/run` runs and reports its stages, and fails when one of them does.

use anyhow::{Result, ensure};

use crate::sandbox::{Run, Sandbox};

/// `slow` ends only after `last` has run, and `endless` only when it is stopped.
const MAKE: &str = r#"case $2 in
  slow*) until [ -e last ]; do sleep 0.01; done; sleep 0.2 ;;
  last) touch last ;;
  endless) exec sleep 100 ;;
esac
case $2 in *bad) exit 1 ;; esac"#;

fn stages(line: &str) -> Result<Run> {
    let sandbox = Sandbox::new()?;
    sandbox.stub("make", MAKE)?;
    sandbox.run(line)
}

/// The summary without its times.
fn summary(run: &Run) -> String {
    let rows = run.output.lines().skip_while(|line| *line != "=== stages");
    let rows = rows.filter_map(|row| match row.split_whitespace().collect::<Vec<_>>()[..] {
        [stage, seconds, "s", result] if seconds.parse::<u32>().is_ok() => Some(format!("{stage} {result}")),
        _ => None,
    });
    rows.collect::<Vec<_>>().join(", ")
}

#[test]
fn the_summary_and_the_result_include_background_stages() -> Result<()> {
    for (targets, expected) in [
        ("'slow&' last", "slow& ok, last ok, total ok"),
        ("'bad&' last", "bad& FAILED, last ok, total FAILED"),
        ("'slow-bad&' last", "slow-bad& FAILED, last ok, total FAILED"),
        ("'endless&' bad last", "endless& stopped, bad FAILED, total FAILED"),
        ("'bad&' wait last", "bad& FAILED, total FAILED"),
        ("--keep-going 'slow&' bad last", "slow& ok, bad FAILED, last ok, total FAILED"),
    ] {
        let run = stages(&format!("bash .ci/stages {targets}"))?;
        assert_eq!(summary(&run), expected, "{}", run.output);
        assert_eq!(run.succeeded, expected.ends_with("total ok"), "{targets}");
    }
    Ok(())
}

#[test]
fn the_gate_runs_an_upgrade_and_the_scenario_secure() -> Result<()> {
    let run = stages("FILTER=some bash .ci/run")?;
    let summary = summary(&run);
    ensure!(summary.starts_with("ci-history ok, test ok, etcd& ok, verify ok, ci-alone ok"), "{summary}");
    ensure!(summary.contains("ci-tools& ok, ci-release& ok, ci-sim& ok, ci-integration ok"), "{summary}");
    ensure!(summary.ends_with("ci-upgrade ok, ci-e2e ok, total ok"), "{summary}");
    ensure!(run.calls.iter().all(|call| call.variable("FILTER").is_empty()));

    let sandbox = Sandbox::new()?;
    sandbox.stub_cluster()?;
    let run = sandbox.run("make ci-e2e PROFILE=dev E2E_FLAGS='--context staging'")?;
    let scenarios = &run.calls_of("outrigger-e2e --plugin")[0].line;
    ensure!(scenarios.contains(" secure ") && run.calls_of("clusterctl up").len() == 1, "{scenarios}");
    Ok(())
}

#[test]
fn the_gate_skips_only_load_tests_and_ci_full_skips_no_process_test() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub_cluster()?;
    sandbox.stub("../checkout/tests/conformance/run.sh", "")?;
    let filters = |line| -> Result<Vec<String>> {
        let run = sandbox.run(line)?;
        let calls = run.calls_of("cargo test");
        let filters = calls.iter().filter_map(|call| call.line.split_once("--test processes --"));
        Ok(filters.map(|(_, filter)| filter.trim().to_owned()).collect())
    };

    let gate = filters("make ci-alone ci-integration")?;
    assert_eq!(gate[1..], ["--skip alone::"]);
    let mut alone = gate[0].split(" --skip ");
    assert_eq!(alone.next(), Some("alone::"));
    for skipped in alone {
        let file = format!("tests/processes/{}.rs", skipped.trim_end_matches("::").replace("::", "/"));
        ensure!(skipped.starts_with("alone::") && std::fs::exists(&file)?, "no module is named {skipped}");
    }

    assert_eq!(filters("make ci-integration-all")?, [""]);
    sandbox.stub("../checkout/.ci/stages", "")?;
    let full = sandbox.run("make ci-full")?;
    ensure!(full.calls_of("stages")[0].line.contains(" ci-integration-all "), "{}", full.output);
    Ok(())
}

#[test]
fn ci_upgrade_builds_one_release_and_needs_a_test_that_passes() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub_cluster()?;
    for (result, code, succeeds) in [
        ("ok. 1 passed; 0 failed", 0, true),
        ("ok. 0 passed; 0 failed; 0 ignored; 0 measured; 12 filtered out", 0, false),
        ("FAILED. 0 passed; 1 failed", 101, false),
    ] {
        sandbox
            .stub("cargo", &format!("[ $1 = build ] || {{ echo 'test result: {result}'; exit {code}; }}"))?;
        let run = sandbox.run("make ci-upgrade FILTER=other")?;
        assert_eq!(run.succeeded, succeeds, "{}", run.output);
        let lines = |prefix| run.calls_of(prefix).iter().map(|call| call.line.as_str()).collect::<Vec<_>>();
        assert_eq!(lines("build.sh"), ["build.sh 7a70a7ce outrigger"]);
        let test = "cargo test --locked --workspace --test upgrades -- rolling_upgrade_from_7a70a7ce";
        assert_eq!(lines("cargo test"), [test]);
    }
    Ok(())
}

#[test]
fn a_shallow_clone_fetches_its_history_or_says_how() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.allow("git")?;
    let setup = "git init -q && git add .ci tests/isolate.sh && for n in 1 2; do \
        git -c user.name=test -c user.email=test@example.invalid commit -q --allow-empty -m $n; done && \
        for clone in online offline; do git clone -q --depth=1 \"file://$PWD\" ../$clone; done && \
        git -C ../offline remote set-url origin ../missing";
    let run = sandbox.run(setup)?;
    ensure!(run.succeeded, "{}", run.output);
    let run = sandbox.run("bash ../online/.ci/history $(git rev-parse HEAD~)")?;
    ensure!(run.succeeded && run.output.contains("fetching"), "{}", run.output);
    let run = sandbox.run("bash ../offline/.ci/history $(git rev-parse HEAD~)")?;
    ensure!(!run.succeeded && run.output.contains("git fetch --unshallow"), "{}", run.output);
    Ok(())
}
