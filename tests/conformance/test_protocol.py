"""docs/reference/state-machine-protocol.md is enough to write a library: minimal/ implements it, and works beside the real ones."""

from __future__ import annotations

import json
import os
from types import SimpleNamespace

import pytest
from checks import assert_agreement, fails, start_replicas
from cluster import leader_of
from driver import LANGUAGES, V1, V2, Driver
from load import Load
from minimal.table import Table, digest_of
from processes import ROOT

MAX_ROUNDS = 10


@pytest.mark.parametrize("vectors", ["steps", "key_steps"])
def test_the_specified_session_table_passes_the_test_vectors(vectors: str) -> None:
    table = Table([])
    for step in json.loads((ROOT / "sidecar/clients/sessions.json").read_text())[vectors]:
        data = step.get("data", "x" * step.get("length", 0)).encode()
        if "others" in step:
            for _ in range(step["others"]):
                table.apply(SimpleNamespace(session=os.urandom(16), sequence=1, data=data, begun=table.begun, digest=0), bytes)
            continue
        begun, digest, applied = table.begun - step.get("ago", 0), digest_of(data) if step.get("check") else 0, table.applied
        command = SimpleNamespace(session=step["session"].encode(), sequence=step["sequence"], data=data, begun=begun, digest=digest)
        result = step.get("result", data.decode()).encode() if step["status"] == "APPLIED" else b""
        assert table.is_key_reused(command) == step.get("key_reused", False), step["says"]
        assert table.apply(command, bytes) == (step["status"], result), step["says"]
        assert table.applied - applied == step["applied"], step["says"]


def test_a_replica_written_from_the_specification_retries_safely_beside_the_libraries(start_cluster) -> None:
    members = start_cluster(4)
    libraries = start_replicas(LANGUAGES, members[1:], build=V1)
    minimal = Driver("minimal", members[0]).ready()
    # All proposals are the minimal replica's, so a duplicate in the log is its retry of a committed command.
    with Load([minimal], has_keys=False, has_stamps=True) as load:
        for _ in range(MAX_ROUNDS):
            for leader in members[:2]:
                leader.retry("member", "transfer", leader.name)
                load.progress()
                leader_of(members).restart()
            load.progress()
            if int(minimal.call("duplicates")):
                break
        else:
            pytest.fail("no kill interrupted a committed proposal")
        libraries = [library.replaced(V2) for library in libraries]
        members[0].raise_version(2)
        load.progress()
    replicas = [minimal, *libraries]
    load.assert_applied_once(replicas)

    for index in 0, 1:
        key = f"saved by {replicas[index].language}"
        result = replicas[index].propose("add 1", key=key)
        members[index].retry("app", "save")
        assert replicas[index].saves() > 0
        replicas = [replica.replaced(V2) for replica in replicas]
        for replica in replicas:
            assert (replica.propose("add 1", key=key), replica.loads()) == (result, 1)
            fails("key_reused", replica.propose, "add 2", key=key)
    assert_agreement(members)


def test_the_member_compares_the_commands_of_a_client_that_sends_no_digest(start_cluster) -> None:
    members = start_cluster(4)
    libraries = start_replicas(LANGUAGES, members[1:], build=V1)
    minimal = Driver("minimal", members[0]).ready()
    # It reports its sessions with its first answer.
    minimal.propose("add 0")
    assert minimal.propose("add 5", key="order", digest=False) == "5"
    fails("key_reused", minimal.propose, "add 700", key="order", digest=False)
    for replica in minimal, *libraries:
        fails("key_reused", replica.propose, "add 700", key="order")
        assert (replica.propose("add 5", key="order"), replica.value()) == ("5", 5)
    assert_agreement(members)
