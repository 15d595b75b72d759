//! `make ci-full` records what has passed on which commit, and `make ci-status` lists it.

use std::fs;

use anyhow::{Result, ensure};

use crate::sandbox::Sandbox;

/// The stage or scenario `$FAIL` fails, and the run is killed when `$KILL` begins. The stage `lint` runs the commands `$DURING`.
const MAKE: &str = r#"begin() { [ "$1" != "$KILL" ] || { kill -9 $PPID; exit 1; }; echo "ran $1"; [ "$1" != "$FAIL" ]; }
[ "$2" != lint ] || sh -c "$DURING"
begin "$2" || exit 1
[ "$2" = e2e ] || exit 0
code=0
for name in $E2E_FLAGS; do
  if begin "$name"; then result=passed; else result=failed code=1; fi
  bash .ci/full record "e2e/$name" $result 7
done
exit $code"#;
const SCENARIOS: &str = r#"pub(crate) const ON_REQUEST: &[Scenario] = &[
    scenario!(soak, "soak", 1, Shared, "about"),
];
pub(crate) const ALL: &[Scenario] = &[
    scenario!(story, "story", 1, Shared, "about"),
    scenario!(
        lost_node,
        "lost-node",
        1,
        Alone("cuts a node off"),
        "about"
    ),
];
"#;
const MUTANTS: &str = "mutants! {\n    /// a \"quoted\" word\n    StaleReads = \"stale-reads\",\n}\n";
const COMMIT: &str =
    "git -c user.name=test -c user.email=test@example.invalid commit -q --allow-empty -m next";
const EVERYTHING: &str = "build lint e2e/story e2e/lost-node mutants/stale-reads";
const RECORD: &str = "cache/ci-full.txt";

/// A repository with one commit, whose stages run the stub [`MAKE`].
struct Repository(Sandbox);

impl Repository {
    fn new() -> Result<Self> {
        let sandbox = Sandbox::new()?;
        sandbox.allow("git")?;
        fs::rename(sandbox.path("bin/make"), sandbox.path("bin/real-make"))?;
        sandbox.stub("make", MAKE)?;
        for (directory, file, text) in
            [("tests/e2e/src/scenarios", "mod.rs", SCENARIOS), ("sidecar/mutants/src", "lib.rs", MUTANTS)]
        {
            let directory = sandbox.path("checkout").join(directory);
            fs::create_dir_all(&directory)?;
            fs::write(directory.join(file), text)?;
        }
        let repository = Self(sandbox);
        repository.shell(&format!("git init -q && git add . && {COMMIT}"))?;
        Ok(repository)
    }

    fn shell(&self, line: &str) -> Result<String> {
        let run = self.0.run(line)?;
        ensure!(run.succeeded, "{line}: {}", run.output);
        Ok(run.output)
    }

    /// Runs `make ci-full` with exported variables and with arguments. Returns the stages and scenarios that ran.
    fn full(&self, exported: &str, arguments: &str) -> Result<String> {
        let line = format!("STAGES='build lint e2e mutants' {exported} real-make ci-full {arguments}");
        let output = self.0.run(&line)?.output;
        Ok(output.lines().filter_map(|line| line.strip_prefix("ran ")).collect::<Vec<_>>().join(" "))
    }

    /// The names that `make ci-status` lists as missing. It must fail if there are any.
    fn missing(&self) -> Result<String> {
        let run = self.0.run("real-make ci-status STAGES='build lint e2e mutants'")?;
        let rows = run.output.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
        let missing: Vec<&str> = rows
            .filter(|row| row.get(1) == Some(&"missing"))
            .filter_map(|row| row.first().copied())
            .collect();
        ensure!(run.succeeded == missing.is_empty(), "{}", run.output);
        Ok(missing.join(" "))
    }
}

#[test]
fn a_resumed_run_has_only_what_has_not_passed() -> Result<()> {
    let repository = Repository::new()?;
    assert_eq!(repository.missing()?, EVERYTHING);
    assert_eq!(repository.full("FAIL=build KILL=lost-node", "")?, "build lint e2e story");
    assert_eq!(repository.missing()?, "build e2e/lost-node mutants/stale-reads");
    assert_eq!(repository.full("", "RESUME=1")?, "build e2e lost-node mutants/stale-reads");
    assert_eq!(repository.missing()?, "");
    assert_eq!(repository.full("", "RESUME=1")?, "");
    assert_eq!(repository.full("", "STAGES='lint e2e/story'")?, "lint e2e story");
    let status = repository.shell("real-make ci-status STAGES=e2e/story")?;
    ensure!(status.split_whitespace().take(4).eq(["e2e/story", "passed", "7", "s"]), "{status}");
    Ok(())
}

#[test]
fn a_failure_withdraws_a_pass() -> Result<()> {
    let repository = Repository::new()?;
    repository.full("", "")?;
    for (exported, missing) in [
        ("FAIL=build", "build"),
        ("FAIL=story", "e2e/story"),
        ("FAIL=story SEED=7", "e2e/story"),
        ("FAIL=e2e", "e2e/story e2e/lost-node"),
    ] {
        repository.full(exported, "")?;
        assert_eq!(repository.missing()?, missing, "{exported}");
        repository.full("", "RESUME=1")?;
    }
    assert_eq!(repository.missing()?, "");
    Ok(())
}

#[test]
fn a_pass_counts_only_on_its_commit() -> Result<()> {
    let repository = Repository::new()?;
    repository.full("", "")?;
    let first = repository.shell(&format!("git rev-parse HEAD | cut -c1-8 && {COMMIT}"))?;
    assert_eq!(repository.missing()?, EVERYTHING);
    let status = repository.0.run("real-make ci-status STAGES=build")?.output;
    ensure!(status.contains(&format!("last passed on {first}")), "{status}");
    repository.full("FAIL=build", "")?;
    repository.shell("git checkout -q HEAD~")?;
    assert_eq!(repository.missing()?, "");
    Ok(())
}

#[test]
fn a_narrowed_run_passes_nothing() -> Result<()> {
    let repository = Repository::new()?;
    for (exported, arguments) in [
        ("FILTER=lease", ""),
        ("E2E_FLAGS=story", ""),
        ("ONLY=stale-reads", ""),
        ("OUTRIGGER_BIN=other", ""),
        ("", "PARTS='ext4 xfs'"),
        ("", "PROFILE=dev"),
        ("", "UNKNOWN=1"),
        ("", "--ignore-errors"),
    ] {
        ensure!(repository.full(exported, arguments)?.starts_with("build lint e2e story"));
        assert_eq!(repository.missing()?, EVERYTHING, "{exported}{arguments}");
    }
    Ok(())
}

#[test]
fn a_run_on_a_changed_tree_passes_nothing() -> Result<()> {
    let repository = Repository::new()?;
    let undo = "git checkout -q . && git clean -fq";
    for change in ["echo >>Cargo.toml", "touch untracked"] {
        repository.shell(change)?;
        ensure!(repository.full("", "")?.starts_with("build lint"));
        repository.shell(undo)?;
        assert_eq!(repository.missing()?, EVERYTHING, "{change}");
    }
    for change in ["echo >>Cargo.toml", "echo >>Cargo.toml && git checkout -q .", COMMIT] {
        repository.shell("git tag -f before")?;
        repository.full(&format!("DURING='{change}'"), "")?;
        repository.shell(&format!("{undo} && git checkout -q before"))?;
        assert_eq!(repository.missing()?, "lint e2e/story e2e/lost-node mutants/stale-reads", "{change}");
    }
    Ok(())
}

#[test]
fn no_pass_covers_an_uncommitted_change() -> Result<()> {
    let repository = Repository::new()?;
    repository.full("", "")?;
    repository.shell("touch untracked")?;
    assert_eq!(repository.missing()?, EVERYTHING);
    assert_eq!(repository.full("", "RESUME=1 STAGES=build")?, "build");
    repository.shell("rm untracked")?;
    assert_eq!(repository.missing()?, "");
    Ok(())
}

#[test]
fn a_directory_is_not_a_stage() -> Result<()> {
    let run = Repository::new()?.0.run("real-make ci-full STAGES='build charts'")?;
    ensure!(!run.succeeded && run.output.contains("invalid stage \"charts\""), "{}", run.output);
    Ok(())
}

#[test]
fn a_damaged_or_unreadable_record_means_missing() -> Result<()> {
    let repository = Repository::new()?;
    repository.full("", "")?;
    let record = repository.0.path(RECORD);
    let whole = fs::read_to_string(&record)?;
    fs::write(&record, whole.replace('\n', "\r\n"))?;
    assert_eq!(repository.missing()?, "");
    fs::write(&record, format!("{whole}0123abcd build fai\n"))?;
    assert_eq!(repository.missing()?, EVERYTHING);
    repository.full("", "RESUME=1")?;
    assert_eq!(repository.missing()?, "");
    fs::remove_file(&record)?;
    fs::create_dir(&record)?;
    assert_eq!(repository.missing()?, EVERYTHING);
    Ok(())
}
