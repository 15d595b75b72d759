"""The libraries, examples and sidecar of each release work together with the current ones."""

from __future__ import annotations

import functools
import os
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from checks import (
    assert_agreement,
    count_through_kills,
    evict_all_sessions,
    fails,
    refusal_timeout,
    start_replicas,
)
from cluster import Member
from driver import LANGUAGES, PADDING, Driver
from example import Example, Program
from processes import ROOT, Process, run, until
from programs import build_from_trees
from test_python import deposit, request

pytestmark = pytest.mark.release

# The first release with libraries, and the first with contexts, digests, streaming and clients that only propose.
BASIC, EXTENDED = "696bd0b", "c27cb4c8"
every_release = pytest.mark.parametrize("release", [BASIC, EXTENDED])


@pytest.fixture(scope="session")
def released_tree(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Path]:
    @functools.cache
    def extract(release: str) -> Path:
        folder = tmp_path_factory.mktemp(release)
        run(["git", "archive", "--output", folder / "tree.tar", release])
        run(["tar", "--extract", "--touch", "--file", "tree.tar"], folder)
        return folder

    return extract


@pytest.fixture(scope="session")
def build(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str, Path, Path], Program]:
    """Builds each combination of a language, an example's tree and a library's tree once."""
    return functools.cache(lambda language, example, library: build_from_trees(language, example, library, tmp_path_factory.mktemp("build") / language))


@functools.cache
def released_sidecar(release: str) -> str:
    return run(["bash", "tests/releases/build.sh", release]) + "/bin/outrigger"


@every_release
def test_released_and_current_replicas_agree_and_exchange_states(release: str, language: str, released_tree, build, start_cluster) -> None:
    tree = released_tree(release)
    programs = [build(language, example, library) for example, library in [(tree, tree), (tree, ROOT), (ROOT, ROOT)]]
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
    assert_agreement(members, ["result"] if release == BASIC else ["result", "state"])


@pytest.mark.parametrize(("release", "mode"), [(BASIC, "bytes"), (BASIC, "stream"), (EXTENDED, "stream")])
def test_current_libraries_apply_commands_once_on_the_released_sidecar(release: str, mode: str, start_cluster) -> None:
    replicas = start_replicas(LANGUAGES, start_cluster(3, program=released_sidecar(release)), mode)
    count_through_kills(replicas, replicas, mode)


def test_released_features_work_on_the_released_sidecar(start_cluster) -> None:
    members = start_cluster(3, program=released_sidecar(EXTENDED))
    for replica, language in zip(start_replicas(LANGUAGES, members), LANGUAGES, strict=True):
        until("a command with a time", lambda replica=replica: replica.propose("context").split()[1] != "0")
        replica.propose("add 1", key=language, check=True)
        fails("key_reused", Driver(language, replica.member, "client").propose, "add 2", key=language, check=True)
    assert_agreement(members)


def test_new_features_degrade_on_the_released_sidecar(language: str, start_cluster) -> None:
    member: Member = start_cluster(1, program=released_sidecar(BASIC))[0]
    replica = Driver(language, member, fail_save=True)
    # There is no time, and the seed is the command's number.
    assert replica.propose("context") == "1 0 1"
    assert replica.propose("add 1", key="key", check=True, shrinks=True) == "1"
    assert replica.propose("add 2", key="key", check=True) == "1"
    fails("second_replica", Driver(language, member).call, "wait_ready", timeout=refusal_timeout(language))
    replica.propose(PADDING * 2)
    until("a failed save", lambda: "disk on fire" in replica.process.log())
    assert replica.value() == replica.value(local=True) == 1


def test_clients_work_on_the_released_sidecar_until_sessions_are_evicted(start_cluster) -> None:
    (member,) = start_cluster(1, limit="16MiB", program=released_sidecar(BASIC))
    replica = Driver("go", member)
    clients = [Driver(language, member, "client") for language in LANGUAGES]
    assert [client.propose("add 1") for client in clients] == ["1", "2", "3"]
    evict_all_sessions(replica)
    for client in clients:
        assert "sidecar" in fails("unsupported", client.propose, "add 1")
    assert replica.value() == 3


def start_python(member: Member, library: Path, *arguments: str | Path, pipe_stdout: bool = False) -> Process:
    env = {**member.environment(), "PYTHONPATH": str(library / "sidecar/clients/python"), "DATA_DIR": str(member.folder / "data")}
    member.processes.append(Process([os.environ["OUTRIGGER_PYTHON"], *arguments], member.folder / "python.log", env, pipe_stdout))
    return member.processes[-1]


def test_the_file_of_the_released_ledger_opens_with_the_current_library(member: Member, released_tree) -> None:
    tree = released_tree(EXTENDED)
    ledger = start_python(member, tree, tree / "examples/sqlite/ledger.py")
    assert [deposit([member], key) for key in "ab"] == [1, 2]
    member.save()
    ledger.kill()
    # A load would delete this row, and a replay would raise the balance.
    with closing(sqlite3.connect(member.folder / "data/ledger.db")) as db, db:
        db.execute("INSERT INTO accounts VALUES ('marker', 0, 0)")
    for balance, example in enumerate([tree, ROOT], 3):
        ledger = start_python(member, ROOT, example / "examples/sqlite/ledger.py")
        assert [deposit([member], key) for key in ("a", f"key-{balance}")] == [1, balance]
        assert request([member]) == (200, {"ann": balance, "marker": 0})
        ledger.kill()
    # Without its file, it loads the state that the release has saved.
    (member.folder / "data").rename(member.folder / "lost")
    start_python(member, ROOT, ROOT / "examples/sqlite/ledger.py")
    assert request([member]) == (200, {"ann": 4})


@pytest.mark.parametrize(
    ("release", "machine"),
    [(BASIC, "Importing"), (BASIC, "Exporting"), (BASIC, "Tabular"), (BASIC, "Unsuited"), (EXTENDED, "TwoFormats"), (EXTENDED, "Stubbed")],
)
def test_a_released_python_program_exchanges_states_whatever_its_methods_are_called(release: str, machine: str, member: Member, released_tree) -> None:
    for count, library in enumerate([released_tree(release), ROOT, released_tree(release)], 1):
        process = start_python(member, library, ROOT / "tests/conformance/python/namesakes.py", machine, f"name {count}", pipe_stdout=True)
        assert process.child.stdout
        assert process.child.stdout.readline().strip() == ", ".join(f"name {number + 1}" for number in range(count)), process.log()
        member.save()
        process.kill()
