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
fn the_gate_runs_its_fixed_stages_and_a_singleton_on_kubernetes() -> Result<()> {
    let run = stages("FILTER=some bash .ci/run")?;
    let expected = "test ok, ci-tools& ok, verify ok, demo ok, ci-crashes ok, ci-files ok, chart ok, ci-e2e ok, total ok";
    assert_eq!(summary(&run), expected, "{}", run.output);
    ensure!(run.calls.iter().all(|call| call.variable("FILTER").is_empty()));

    let sandbox = Sandbox::new()?;
    sandbox.stub_cluster()?;
    let run = sandbox.run("make ci-e2e PROFILE=dev E2E_FLAGS='--context staging'")?;
    let scenarios = &run.calls_of("outrigger-e2e --plugin")[0].line;
    ensure!(scenarios.ends_with(" story singleton-failover"), "{scenarios}");
    assert_eq!(run.calls_of("clusterctl up").len(), 1);
    Ok(())
}

#[test]
fn the_gate_names_existing_process_tests_and_ci_full_skips_none() -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.stub_cluster()?;
    sandbox.stub("../checkout/tests/conformance/run.sh", "")?;
    let filters = |line| -> Result<Vec<String>> {
        let run = sandbox.run(line)?;
        let filters = run.calls.iter().filter_map(|call| call.line.split_once("--test processes --"));
        let filters = filters.filter(|(command, _)| command.contains(" test "));
        Ok(filters.map(|(_, filter)| filter.trim().to_owned()).collect())
    };

    let gate = filters("make ci-crashes")?;
    ensure!(gate.len() == 1 && gate[0].contains("kill9::"), "{gate:?}");
    // A filter that matches nothing would pass.
    for module in gate[0].split(' ') {
        let file = format!("tests/processes/{}.rs", module.trim_end_matches("::").replace("::", "/"));
        ensure!(std::fs::exists(&file)?, "no module is named {module}");
    }

    assert_eq!(filters("make ci-integration-all")?, [""]);
    sandbox.stub("../checkout/.ci/stages", "")?;
    let full = sandbox.run("make ci-full")?;
    let stages = &full.calls_of("stages")[0].line;
    for stage in ["ci-integration-all", "ci-sim", "ci-chaos", "test-upgrades", "compat"] {
        ensure!(stages.contains(&format!(" {stage} ")), "{stages}");
    }
    Ok(())
}
