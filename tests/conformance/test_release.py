"""The libraries, examples and sidecar of the last release work together with the current ones."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from checks import (
    assert_agreement,
    count_through_kills,
    evict_all_sessions,
    fails,
    start_replicas,
)
from cluster import Member
from driver import LANGUAGES, PADDING, Driver
from example import Example
from processes import ROOT, run, until
from programs import build_from_trees

pytestmark = pytest.mark.release

RELEASE = "696bd0b"


@pytest.fixture(scope="session")
def released_tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp(RELEASE)
    run(["git", "archive", "--output", folder / "tree.tar", RELEASE])
    run(["tar", "--extract", "--touch", "--file", "tree.tar"], folder)
    return folder


@pytest.fixture(scope="session")
def released_sidecar() -> str:
    return os.environ.get("OUTRIGGER_RELEASED_BIN") or run(["bash", "tests/releases/build.sh", RELEASE]) + "/bin/outrigger"


def test_released_and_current_replicas_agree_and_exchange_states(language: str, released_tree: Path, tmp_path: Path, start_cluster) -> None:
    builds = {"released": (released_tree, released_tree), "released-example": (released_tree, ROOT), "current": (ROOT, ROOT)}
    programs = [build_from_trees(language, example, library, tmp_path / name) for name, (example, library) in builds.items()]
    members = start_cluster(3)
    replicas = [Example(program, member) for program, member in zip(programs, members, strict=True)]
    for replica in replicas:
        replica.wait_ready()

    keys: list[str] = []
    for saver in members:
        for replica in replicas:
            keys.append(f"key-{len(keys)}")
            replica.add(keys[-1])
        assert [replica.count() for replica in replicas] == [len(keys)] * 3
        saver.save()
        assert saver.metric("outrigger_app_snapshots_saved_total") == 1
        # A new process begins with the saved state, which must also contain the keys.
        replicas = [replica.restarted() for replica in replicas]
        for replica in replicas:
            for key in keys:
                replica.add(key)
        assert [replica.count() for replica in replicas] == [len(keys)] * 3
    assert_agreement(members, ["result"])


@pytest.mark.parametrize("mode", ["bytes", "stream"])
def test_current_libraries_apply_commands_once_on_the_released_sidecar(mode: str, released_sidecar: str, start_cluster) -> None:
    replicas = start_replicas(LANGUAGES, start_cluster(3, program=released_sidecar), mode)
    count_through_kills(replicas, replicas, mode)


def test_new_features_degrade_on_the_released_sidecar(language: str, released_sidecar: str, start_cluster) -> None:
    member: Member = start_cluster(1, program=released_sidecar)[0]
    replica = Driver(language, member, fail_save=True)
    # There is no time, and the seed is the command's number.
    assert replica.propose("context") == "1 0 1"
    assert replica.propose("add 1", key="key", check=True, shrinks=True) == "1"
    assert replica.propose("add 2", key="key", check=True) == "1"
    fails("second_replica", Driver(language, member).ready)
    replica.propose(PADDING * 2)
    until("a failed save", lambda: "disk on fire" in replica.process.log())
    assert replica.value() == replica.value(local=True) == 1


def test_clients_work_on_the_released_sidecar_until_sessions_are_evicted(released_sidecar: str, start_cluster) -> None:
    (member,) = start_cluster(1, limit="16MiB", program=released_sidecar)
    replica = Driver("go", member)
    clients = [Driver(language, member, "client") for language in LANGUAGES]
    assert [client.propose("add 1") for client in clients] == ["1", "2", "3"]
    evict_all_sessions(replica)
    for client in clients:
        assert "sidecar" in fails("unsupported", client.propose, "add 1")
    assert replica.value() == 3
