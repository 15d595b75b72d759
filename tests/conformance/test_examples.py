"""The examples run on the libraries of the checkout."""

from __future__ import annotations

import os
from pathlib import Path

from cluster import Member
from example import Program, assert_works
from processes import ROOT, run
from programs import counter


def test_example_applies_keys_once_and_loads_its_state(language: str, member: Member) -> None:
    if language == "python":
        program = counter(ROOT, ROOT)
    elif language == "go":
        program = Program("go", [run(["bash", "tests/clients/build.sh", "shardmap"])])
    else:
        program = Program("rust", [Path(os.environ["OUTRIGGER_RUST_DRIVER_BIN"]).with_name("queue")])
    assert_works(program, member)
