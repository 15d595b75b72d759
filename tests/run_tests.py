"""Builds and runs the tests of `make test`: tests/run_tests.py [--tools | --target=NAME] [FILTER...]

Cargo runs one test executable at a time, which leaves cores idle; this runs several.
With --tools it runs the tests of the test tools, which have `test = false` in their manifests, and the doctests.
With --target it builds and runs only one test target, such as `smoke`, or the unit tests of one package, such as `server`.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
ISOLATED = ["bash", str(ROOT / "tests/isolate.sh")]
CARGO = [*ISOLATED, *shlex.split(os.environ.get("CARGO", "cargo"))]
WORKSPACE = ["--locked", "--workspace"]
# Each executable already runs a thread per core. More at once would starve the tests that start real members.
AT_ONCE = 3
# These spend most of their time waiting. They start first, so that the other suites use the idle cores.
WAITING = ["smoke", "outrigger_sidecar"]
# The tests, and the programs that they start.
PROGRAMS = ["--bin=outrigger", "--bin=outrigger-local"]
PRODUCT = ["build", "--tests", *PROGRAMS, *WORKSPACE, "--exclude=outrigger-core"]
# The profile optimizes outrigger-core for the load tests. Optimizing its unit tests would take far longer than it saves when they run.
UNOPTIMIZED_CORE = "--config=profile.dev.package.outrigger-core.opt-level=0"
TOOL_TESTS = ["--test=determinism", "--test=features", "--test=recoveries", "--test=stable"]
TOOLS = ["test", "--no-run", "--lib", "--bin=outrigger-e2e", "--bin=outrigger-scale", *TOOL_TESTS, *WORKSPACE]
WITH_TIMEOUT = [*ISOLATED, sys.executable, str(ROOT / "tests/timeout.py")]


@dataclass(frozen=True)
class Suite:
    name: str
    command: list[str]
    directory: Path


def unit_tests_of(package: str) -> list[str]:
    """Returns the cargo arguments that select one package's unit tests, with the workspace's features."""
    profile = [UNOPTIMIZED_CORE] if package == "outrigger-core" else []
    return ["test", "--lib", "--locked", f"--package={package}", "--package=outrigger-features", *profile]


def selection_of(name: str) -> list[str]:
    """Returns the cargo arguments that build one test target or one package's unit tests, with the workspace's features."""
    metadata = subprocess.check_output([*CARGO, "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
    known = {}
    for package in json.loads(metadata)["packages"]:
        for target in package["targets"]:
            if target["test"] and target["kind"] == ["test"]:
                known[target["name"]] = ["build", f"--test={target['name']}", *PROGRAMS, *WORKSPACE]
            elif target["test"] and target["kind"] == ["lib"]:
                known[package["name"].removeprefix("outrigger-")] = [*unit_tests_of(package["name"]), "--no-run"]
    selection = known.get(name.removeprefix("outrigger-"))
    if not selection:
        sys.exit(f'invalid TARGET "{name}": expected one of {", ".join(sorted(known))}')
    return selection


def build(selection: list[str], tools: bool) -> list[Suite]:
    """Builds the tests. Integration tests come first, because some are long and use one core."""
    command = [*CARGO, *selection, "--message-format=json-render-diagnostics"]
    built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode != 0:
        sys.exit(built.returncode)
    messages = map(json.loads, built.stdout.splitlines())
    tests = [found for found in messages if found.get("executable") and found["profile"]["test"]]
    tests = [test for test in tests if test["target"]["test"] != tools]
    # `--lib` also builds an executable for a procedural macro, which has no tests and runs only under cargo.
    tests = [test for test in tests if test["target"]["kind"] != ["proc-macro"]]
    tests.sort(key=lambda test: (test["target"]["kind"] != ["test"], test["target"]["name"]))
    return [
        Suite(test["target"]["name"], [*WITH_TIMEOUT, test["executable"]], Path(test["manifest_path"]).parent)
        for test in tests
    ]


def run(suite: Suite, filters: list[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*suite.command, *filters],
        cwd=suite.directory,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )


def main() -> None:
    option, *filters = sys.argv[1:] or [""]
    tools = option == "--tools"
    if option.startswith("--target="):
        selection = selection_of(option.removeprefix("--target="))
    elif tools:
        selection = TOOLS
    else:
        selection, filters = PRODUCT, sys.argv[1:]
    suites = build(selection, tools)
    if tools:
        suites.append(Suite("doctests", [*CARGO, "test", *WORKSPACE, "--doc", "--no-fail-fast", "--"], ROOT))
    elif selection is PRODUCT:
        suites.insert(0, Suite("outrigger_core", [*CARGO, *unit_tests_of("outrigger-core"), "--"], ROOT))
    suites.sort(key=lambda suite: suite.name not in WAITING)
    passed, failed, broken = 0, 0, []
    pool = ThreadPoolExecutor(AT_ONCE)
    try:
        running = {pool.submit(run, suite, filters): suite.name for suite in suites}
        for done in as_completed(running):
            result = done.result()
            print(f"=== {running[done]}\n{result.stdout}", flush=True)
            for good, bad in re.findall(r"^test result: \w+\. (\d+) passed; (\d+) failed", result.stdout, re.MULTILINE):
                passed, failed = passed + int(good), failed + int(bad)
            if result.returncode != 0:
                broken.append(running[done])
    finally:
        pool.shutdown(cancel_futures=True)
    print(f"{passed} passed, {failed} failed", flush=True)
    if broken:
        sys.exit(f"failed: {', '.join(broken)}")
    # A filter of `make test-integration` may match only process tests.
    if passed == 0 and not (tools and filters):
        sys.exit(f"no test matches {shlex.join(filters)}: give part of a test's name")


if __name__ == "__main__":
    main()
