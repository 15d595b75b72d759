"""The random workloads of tests/files: in each scenario, on each file system, with failing observations, and with planted bugs."""

import functools
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import singleton_files
import test_files_unseen as directed
from calls import SCENARIOS
from election import needs_root
from processes import ROOT, run
from servers import OUTRIGGER

SEED = int(os.environ.get("OUTRIGGER_TEST_SEED", "1").split()[0])
WRONG_STATE = "never had|of no single moment"
LATE = "lacks a change"
each_scenario = pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: "+".join(scenario) or "plain")


@functools.cache
def build_with_fail_points():
    """A release has no planted bugs, and its observations do not fail."""
    return Path(run(["bash", "tests/build.sh", "--quiet"], env={"PROFILE": "dev"}), "outrigger")


def seed_of(scenario, number=SEED):
    return number * len(SCENARIOS) + SCENARIOS.index(scenario)


def run_model(site, member, seed, script="calls_model.py", arguments=("400",), prefix=(), folder=None, **env):
    """The variables in `env` are for the build with fail points."""
    binary = build_with_fail_points() if env else OUTRIGGER
    command = [*prefix, sys.executable, "-B", ROOT / "tests/files" / script, binary, f"{member.host}:2379", folder or site.folder, str(seed), *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=os.environ | env)


@pytest.mark.parametrize(("seed", "steps", "large"), [(SEED + 10, "400", "600000"), (SEED + 11, "40", "50000000")])
def test_the_random_sqlite_workload_with_more_steps_and_larger_transactions(site, seed, steps, large):
    done = run_model(site, *site.members(1, found=True), seed, "model.py", (steps, large))
    assert done.returncode == 0, done.stderr[-3000:]


@each_scenario
def test_the_model_of_random_calls_in_each_scenario(site, scenario):
    done = run_model(site, *site.members(1, found=True), seed_of(scenario))
    assert done.returncode == 0, done.stderr[-3000:]


@each_scenario
@pytest.mark.parametrize("per_thousand", ["5", "25"])
def test_failing_observations_cost_time_but_no_data(site, scenario, per_thousand):
    done = run_model(site, *site.members(1, found=True), seed_of(scenario), arguments=("200",), OUTRIGGER_TEST_FAILING_OBSERVATIONS=per_thousand)
    assert done.returncode == 0, done.stderr[-3000:]


@needs_root
@pytest.mark.parametrize("kind", ["ext4", "xfs", "tmpfs", "overlay"])
def test_the_model_of_random_calls_on_each_file_system(site, kind):
    run(["bash", "tests/deps.sh", "mkfs"])
    mounts = {
        "tmpfs": "mount -t tmpfs none mounted",
        "overlay": "mkdir -p lower upper work && mount -t overlay none -o lowerdir=lower,upperdir=upper,workdir=work mounted",
    }
    mount = mounts.get(kind, f"rm -f image && truncate -s 400M image && mkfs.{kind} -q image && mount -o loop image mounted")
    (site.folder / "mounted").mkdir()
    (member,) = site.members(1, found=True)
    prefix = ["unshare", "--mount", "sh", "-ec", f'cd "$0"; {mount} || exit 9; exec "$@"', site.folder]
    # File systems differ in their events, in how /proc names their mapped files, and in whether they can tell of a file's writers.
    for scenario in [(), ("outbox", "link", "splice"), ("mprotect-once",), ("opaque", "mapping")]:
        done = run_model(site, member, seed_of(scenario), prefix=prefix, folder=site.folder / "mounted")
        assert done.returncode == 0, done.stderr[-3000:]


@pytest.mark.parametrize(
    ("mutant", "scenario", "findings"),
    [
        ("no-hold", (), WRONG_STATE),
        ("dropped-range", (), f"{WRONG_STATE}|{LATE}"),
        ("early-release", (), LATE),
        ("unknown-is-unchanged", ("opaque", "mapping"), f"{WRONG_STATE}|{LATE}"),
        ("open-ignored", ("opaque", "mapping"), f"{WRONG_STATE}|{LATE}"),
        ("open-ignored", ("gate-only", "remap"), f"{WRONG_STATE}|{LATE}"),
        ("unprotect-ignored", ("mprotect-each", "main-exit"), f"{WRONG_STATE}|{LATE}"),
        ("no-rest", ("slots",), "in neither slot"),
        ("outside-passes", ("outbox", "link", "splice"), LATE),
    ],
)
def test_the_model_of_random_calls_finds_a_planted_bug(site, mutant, scenario, findings):
    (member,) = site.members(1, found=True)
    runs = (run_model(site, member, seed_of(scenario, number), OUTRIGGER_TEST_MUTANT=mutant) for number in range(13))
    assert re.search(findings, next((done.stderr for done in runs if done.returncode), "every run has passed"))


@pytest.mark.parametrize(
    ("mutant", "finding"),
    [("splice-allowed", "expected no output"), ("outside-passes", "expected the input not to be"), ("deadline-ignored", "a deposed leader has answered")],
)
def test_a_directed_test_finds_a_planted_bug(start, site, monkeypatch, mutant, finding):
    test = {
        "splice-allowed": lambda: directed.test_output_waits_although_the_program_tries_to_splice_it(start),
        "outside-passes": lambda: directed.test_a_lasting_change_outside_the_directory_waits_for_earlier_changes(start, site, "disk of the host"),
        "deadline-ignored": lambda: directed.test_a_leader_that_was_paused_beyond_its_lease_answers_nothing(site),
    }[mutant]
    monkeypatch.setattr(singleton_files, "OUTRIGGER", build_with_fail_points())
    monkeypatch.setenv("OUTRIGGER_TEST_MUTANT", mutant)
    with pytest.raises(AssertionError, match=finding):
        test()
