"""The libraries, examples and sidecar of the previous release work together with the current ones, and the states of every release load."""

from __future__ import annotations

import functools
import json
import os
import sqlite3
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from checks import (
    assert_agreement,
    assert_load_refused,
    count_through_kills,
    fails,
    start_replicas,
    wait_refused,
)
from cluster import Member
from driver import LANGUAGES, V1, V2, Build, Driver
from example import Example, Program
from load import Stamp
from processes import ROOT, Process, holds, run, until
from programs import build_from_trees, declare_versions
from test_bulk import assert_ordered, many
from test_python import deposit, request

pytestmark = pytest.mark.release

PREVIOUS = "1869c9be"
# The Python libraries of earlier releases need no build, and only write the states that the current one must load.
# This is the last one that chose between `save` and `save_to` without an option.
LAST_GUESSING = "7a70a7ce"
WITH_STREAMING = ["c27cb4c8", "d33a03ca", "a75ce7b6", LAST_GUESSING, PREVIOUS]
WITHOUT_STREAMING = "696bd0b"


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


@pytest.fixture(scope="session")
def declaring_tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return declare_versions(tmp_path_factory.mktemp("declaring"))


@functools.cache
def released_sidecar() -> str:
    return run(["bash", "tests/releases/build.sh", PREVIOUS, "outrigger"]) + "/bin/outrigger"


def test_released_and_current_replicas_agree_and_exchange_states(language: str, released_tree, build, start_cluster) -> None:
    tree = released_tree(PREVIOUS)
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
    assert_agreement(members)


@pytest.mark.parametrize("mode", ["bytes", "stream"])
def test_current_libraries_apply_commands_once_on_the_released_sidecar(mode: str, start_cluster) -> None:
    replicas = start_replicas(LANGUAGES, start_cluster(3, program=released_sidecar()), mode)
    count_through_kills(replicas, replicas)
    for replica in replicas:
        assert_ordered(replica, replica.value())


def test_released_features_work_on_the_released_sidecar(start_cluster) -> None:
    members = start_cluster(3, program=released_sidecar())
    for replica, language in zip(start_replicas(LANGUAGES, members), LANGUAGES, strict=True):
        until("a command with a time", lambda replica=replica: replica.propose("context").split()[1] != "0")
        replica.propose("add 1", key=language)
        fails("key_reused", Driver(language, replica.member, "client").propose, "add 2", key=language)
        assert many(replica, ["add 1"], key=f"import-{language}") == many(replica, ["add 1"], key=f"import-{language}") == ["ok", str(replica.value())]
    assert_agreement(members)


def test_the_member_compares_the_commands_of_the_released_library(members: list[Member], released_tree) -> None:
    released = Driver("python", members[0], library=released_tree(PREVIOUS)).ready()
    replicas = [released, *start_replicas(["go", "rust"], members[1:])]
    assert released.propose("add 5", key="order") == "5"
    for replica in replicas:
        fails("key_reused", replica.propose, "add 700", key="order")
        assert (replica.propose("add 5", key="order"), replica.value()) == ("5", 5)
    assert_agreement(members)


def test_a_key_from_the_released_sidecar_is_compared_after_the_upgrade(start_cluster, released_tree) -> None:
    (old,) = start_cluster(1, program=released_sidecar())
    assert Driver("python", old, library=released_tree(PREVIOUS)).propose("add 5", key="order") == "5"
    (new,) = start_cluster(1, flags=[f"--restore-from={old.back_up('backup.db')}"])
    replica = Driver("go", new).ready()
    fails("key_reused", replica.propose, "add 700", key="order")
    assert (replica.propose("add 5", key="order"), replica.value()) == ("5", 5)


@pytest.mark.parametrize(("released_mode", "remedy"), [("bytes", "stream-after-save"), ("stream", "stream-after-save-to")])
def test_two_ways_to_load_need_the_option_for_a_released_state(language: str, released_mode: str, remedy: str, member: Member, released_tree) -> None:
    def add_and_save(replica: Driver, total: int) -> None:
        assert replica.propose("add 1") == str(total)
        member.save()
        replica.kill()

    def released() -> Driver:
        return Driver("python", member, released_mode, library=released_tree(PREVIOUS))

    add_and_save(released(), 1)
    assert_load_refused(Driver(language, member, "stream"), "without recording the method")
    add_and_save(Driver(language, member, remedy), 2)
    if released_mode == "bytes":
        assert_load_refused(released(), "client library")
        add_and_save(Driver(language, member, "stream-off"), 3)
    rolled_back = released()
    assert (rolled_back.value(), rolled_back.loads()) == (3 if released_mode == "bytes" else 2, 1)


def test_a_released_library_refuses_format_2(language: str, member: Member, released_tree, build) -> None:
    saver, tree = Driver(language, member, "stream"), released_tree(PREVIOUS)
    saver.propose("add 1")
    member.save()
    saver.kill()
    Example(build(language, tree, tree), member)
    until("the library's own error", lambda: "client library" in str(member.application().get("failure")))


def start_python(member: Member, library: Path, *arguments: str | Path, pipe_stdout: bool = False) -> Process:
    env = {**member.environment(), "PYTHONPATH": str(library / "sidecar/clients/python"), "DATA_DIR": str(member.folder / "data")}
    member.processes.append(Process([os.environ["OUTRIGGER_PYTHON"], *arguments], member.folder / "python.log", env, pipe_stdout))
    return member.processes[-1]


@pytest.mark.parametrize("release", WITH_STREAMING)
def test_the_file_of_the_released_ledger_opens_with_the_current_library(release: str, member: Member, released_tree) -> None:
    tree = released_tree(release)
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
    ("release", "machine", "options"),
    [
        *[(WITHOUT_STREAMING, machine, {"streaming": False}) for machine in ("Importing", "Exporting", "Tabular")],
        (WITHOUT_STREAMING, "Unsuited", {"streaming": False, "digest": False, "create_on_caller": True}),
        *[(release, "TwoFormats", {"unrecorded_method": "save_to"}) for release in WITH_STREAMING],
        (LAST_GUESSING, "Stubbed", {"streaming": True}),
        (LAST_GUESSING, "Tabular", {"streaming": False}),
    ],
)
def test_a_released_python_program_exchanges_states_whatever_its_methods_are_called(
    release: str, machine: str, options: dict[str, bool | str], member: Member, released_tree
) -> None:
    for count, library in enumerate([released_tree(release), ROOT, released_tree(release)], 1):
        arguments = machine, f"name {count}", json.dumps(options if library == ROOT else {})
        process = start_python(member, library, ROOT / "tests/conformance/python/namesakes.py", *arguments, pipe_stdout=True)
        assert process.child.stdout
        assert process.child.stdout.readline().strip() == ", ".join(f"name {number + 1}" for number in range(count)), process.log()
        member.save()
        process.kill()


def test_a_released_replica_runs_until_the_version_rises(language: str, released_tree, declaring_tree, build, members) -> None:
    tree, data = released_tree(PREVIOUS), members[0].folder / "data"
    data.mkdir()
    released, declaring = build(language, tree, tree), build(language, declaring_tree, ROOT)

    def start_on_volume(program: Program) -> Example:
        return Example(replace(program, env={**program.env, "DATA_DIR": str(data)}), members[0])

    def files() -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in data.iterdir()}

    old = Example(released, members[0])
    old.wait_ready()
    new = [Example(declaring, member) for member in members[1:]]
    old.add("a")
    new[0].add("b")
    members[1].save()
    old.process.kill()
    old = start_on_volume(released)
    assert [replica.count() for replica in (old, *new)] == [2] * 3
    assert_agreement(members, ["result"])
    until("the released replica to block the rise", lambda: f"{members[0].name} supports only" in str(members[0].versions()["next_version"]))

    old.process.kill()
    members[0].raise_version(1, "--force")
    new[0].add("c")
    # Only the Go example is durable.
    stored = files()
    assert bool(stored) == (language == "go")
    old = start_on_volume(released)
    assert "version 1" in wait_refused(members[0])
    holds("a running replica with unchanged files", lambda: old.process.is_running() and files() == stored, seconds=1)
    old.process.kill()
    upgraded = start_on_volume(declaring)
    upgraded.add("a")
    assert upgraded.count() == 3


def test_the_released_ledger_keeps_its_file_while_its_version_is_refused(member: Member, released_tree, declaring_tree) -> None:
    tree = released_tree(PREVIOUS)
    released, declaring = (tree, tree / "examples/sqlite/ledger.py"), (ROOT, declaring_tree / "examples/sqlite/ledger.py")
    for balance, program in enumerate([released, declaring, released], 1):
        ledger = start_python(member, *program)
        assert deposit([member], f"key-{balance}") == balance
        ledger.kill()
    # A reset or a load would delete this row.
    with closing(sqlite3.connect(member.folder / "data/ledger.db")) as db, db:
        db.execute("INSERT INTO accounts VALUES ('marker', 0, 0)")
    ledger = start_python(member, *declaring)
    member.raise_version(1)
    assert deposit([member], "key-4") == 4
    ledger.kill()

    ledger = start_python(member, *released)
    message = wait_refused(member)
    until("the refusal in the ledger's log", lambda: message in ledger.log())
    holds("a running ledger", ledger.is_running, seconds=1)
    ledger.kill()
    start_python(member, *declaring)
    assert request([member]) == (200, {"ann": 4, "marker": 0})


def test_the_released_sidecar_restores_a_backup_after_a_rise(member: Member, start_cluster) -> None:
    replica, build = Driver("go", member), Build(2, min_version=0)
    replica.propose("add 1")
    replica = replica.replaced(build).ready()
    member.save()
    member.raise_version(2)
    replica.propose("add 1")
    (restored,) = start_cluster(1, program=released_sidecar(), flags=[f"--restore-from={member.back_up('backup.db')}"])
    replica = Driver("go", restored, build=build)
    assert (replica.value(), replica.version()) == (2, 2)


def test_a_declaring_library_raises_its_version_on_the_released_sidecar(language: str, start_cluster) -> None:
    (member,) = start_cluster(1, program=released_sidecar())
    replica = Driver(language, member, build=V1)
    assert Stamp.parse(replica.propose("version")).version == 1
    replica = replica.replaced(V2).ready()
    member.raise_version(2)
    assert Stamp.parse(replica.propose("version")).version == 2
