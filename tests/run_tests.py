"""Builds and runs the tests of `make test`: tests/run_tests.py [--tools] [FILTER...]

Cargo runs one test executable at a time, which leaves cores idle; this runs several.
With --tools it runs the tests of the test tools, which have `test = false` in their manifests, and the doctests.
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
# The tests, and the programs that they start.
PRODUCT = ["build", "--tests", "--bin=outrigger", "--bin=outrigger-local"]
TOOL_TESTS = ["--test=determinism", "--test=recoveries", "--test=stable"]
TOOLS = ["test", "--no-run", "--lib", "--bin=outrigger-e2e", "--bin=outrigger-scale", *TOOL_TESTS]


@dataclass(frozen=True)
class Suite:
    name: str
    command: list[str]
    directory: Path


def build(tools: bool) -> list[Suite]:
    """Builds the tests. Integration tests come first, because some are long and use one core."""
    command = [*CARGO, *(TOOLS if tools else PRODUCT), *WORKSPACE, "--message-format=json-render-diagnostics"]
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
        Suite(test["target"]["name"], [*ISOLATED, test["executable"]], Path(test["manifest_path"]).parent)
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
    tools = sys.argv[1:2] == ["--tools"]
    filters = sys.argv[2:] if tools else sys.argv[1:]
    suites = build(tools)
    if tools:
        suites.append(Suite("doctests", [*CARGO, "test", *WORKSPACE, "--doc", "--no-fail-fast", "--"], ROOT))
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
