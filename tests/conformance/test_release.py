"""The libraries, examples and sidecar of each release work together with the current ones."""

from __future__ import annotations

import functools
import os
import signal
import sqlite3
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from checks import (
    assert_agreement,
    count_through_kills,
    evict_all_sessions,
    fails,
    refusal_timeout,
    start_replicas,
    wait_refused,
)
from cluster import Member
from driver import LANGUAGES, PADDING, V1, V2, Build, Driver
from example import Example, Program
from load import Stamp, trail_of
from processes import PATIENCE_SECONDS, ROOT, Process, holds, run, until
from programs import build_from_trees, declare_versions
from test_bulk import assert_ordered, many
from test_bursts import CROWD, script
from test_python import deposit, request

pytestmark = pytest.mark.release

# The first release with libraries, the first with contexts, digests, streaming and clients that only propose, and the first with versions and batches.
BASIC, EXTENDED, VERSIONED = "696bd0b", "c27cb4c8", "d33a03ca"
LAST_OF_LEVEL_3, LATEST = "a75ce7b6", "7a70a7ce"
every_release = pytest.mark.parametrize("release", [BASIC, EXTENDED, VERSIONED, LAST_OF_LEVEL_3, LATEST])
from_extended = pytest.mark.parametrize("release", [EXTENDED, VERSIONED, LAST_OF_LEVEL_3, LATEST])
before_versions = pytest.mark.parametrize("release", [BASIC, EXTENDED])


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
def released_sidecar(release: str) -> str:
    return run(["bash", "tests/releases/build.sh", release, "outrigger"]) + "/bin/outrigger"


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


@pytest.mark.parametrize(("release", "mode"), [(BASIC, "bytes"), (BASIC, "stream"), (EXTENDED, "stream"), (VERSIONED, "stream"), (LAST_OF_LEVEL_3, "stream"), (LATEST, "stream")])
def test_current_libraries_apply_commands_once_on_the_released_sidecar(release: str, mode: str, start_cluster) -> None:
    replicas = start_replicas(LANGUAGES, start_cluster(3, program=released_sidecar(release)), mode)
    count_through_kills(replicas, replicas)
    for replica in replicas:
        assert_ordered(replica, replica.value())


@from_extended
def test_released_features_work_on_the_released_sidecar(release: str, start_cluster) -> None:
    members = start_cluster(3, program=released_sidecar(release))
    for replica, language in zip(start_replicas(LANGUAGES, members), LANGUAGES, strict=True):
        until("a command with a time", lambda replica=replica: replica.propose("context").split()[1] != "0")
        replica.propose("add 1", key=language, check=True)
        fails("key_reused", Driver(language, replica.member, "client").propose, "add 2", key=language, check=True)
    assert_agreement(members)


def test_new_features_degrade_on_the_released_sidecar(language: str, start_cluster) -> None:
    member: Member = start_cluster(1, program=released_sidecar(BASIC))[0]
    replica = Driver(language, member, build=Build(fail_save=True))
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


@from_extended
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


@before_versions
def test_a_released_replica_runs_until_the_version_rises(release: str, language: str, released_tree, declaring_tree, build, members) -> None:
    tree, data = released_tree(release), members[0].folder / "data"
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
    tree = released_tree(EXTENDED)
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


@before_versions
def test_the_released_sidecar_restores_a_backup_only_until_the_version_rises(release: str, member: Member, start_cluster) -> None:
    replica = Driver("go", member)
    replica.propose("add 1")
    replica = replica.replaced(Build(2, min_version=0)).ready()
    member.save()
    replica.propose("add 1")
    (restored,) = start_cluster(1, program=released_sidecar(release), flags=[f"--restore-from={member.back_up('backup.db')}"])
    assert Driver("go", restored).value() == 2

    member.raise_version(2)
    until("a state saved at version 2", lambda: member.versions()["oldest_needed"] == 2)
    # The same command line, with an empty disk and the later backup.
    restored.sidecar.kill()
    (restored.folder / restored.name).rename(restored.folder / "previous")
    member.back_up("backup.db")
    restored.start()
    assert restored.sidecar.child.wait(PATIENCE_SECONDS) != 0
    assert "backup.db" in restored.sidecar.log().splitlines()[-1]


def test_the_first_sidecar_with_versions_restores_a_backup_after_a_rise(member: Member, start_cluster) -> None:
    replica, build = Driver("go", member), Build(2, min_version=0)
    replica.propose("add 1")
    replica = replica.replaced(build).ready()
    member.save()
    member.raise_version(2)
    replica.propose("add 1")
    (restored,) = start_cluster(1, program=released_sidecar(VERSIONED), flags=[f"--restore-from={member.back_up('backup.db')}"])
    replica = Driver("go", restored, build=build)
    assert (replica.value(), replica.version()) == (2, 2)


def test_a_declaring_library_raises_its_version_on_the_first_sidecar_with_versions(language: str, start_cluster) -> None:
    (member,) = start_cluster(1, program=released_sidecar(VERSIONED))
    replica = Driver(language, member, build=V1)
    assert Stamp.parse(replica.propose("version")).version == 1
    replica = replica.replaced(V2).ready()
    member.raise_version(2)
    assert Stamp.parse(replica.propose("version")).version == 2


@before_versions
def test_a_declaring_library_runs_at_version_0_on_the_released_sidecar(release: str, language: str, start_cluster) -> None:
    (member,) = start_cluster(1, program=released_sidecar(release))
    replica = Driver(language, member, build=Build(2, min_version=0))
    stamps = [Stamp.parse(replica.propose("version")) for _ in range(2)]
    assert [replica.version(), *(stamp.version for stamp in stamps)] == [0] * 3 and stamps[0].token < stamps[1].token
    until("the replica to lead", replica.is_leader)
    replica.propose(PADDING * 2)
    until("a saved state", lambda: member.application()["snapshot_command"])

    # This member checks no versions, so the library must.
    replica = replica.replaced(V1)
    until("the library's refusal", lambda: "version 0" in fails("timeout", replica.call, "wait_ready", timeout=0.3))
    assert replica.loads() == 0
    replica = replica.replaced()
    assert (replica.read(), replica.loads()) == (f"0 {trail_of(stamps)} 0", 1)


def upgrade(members: list[Member], *flags: str) -> None:
    """Restarts the members with the current sidecar, one at a time."""
    for member in members:
        member.upgrade(os.environ["OUTRIGGER_BIN"], *flags)
        until(f"{member.name} to be ready", lambda member=member: member.get("/readyz"))


def test_below_level_4_a_key_waits_for_the_only_voter_that_remembers_it(language: str, start_cluster) -> None:
    members = start_cluster(3, limit="16MiB", program=released_sidecar(LAST_OF_LEVEL_3))
    upgrade(members)
    replicas = start_replicas([language, "go", "go"], members)
    assert replicas[0].propose("add 100", key="payment") == "100"
    script(CROWD, members[1])
    assert_agreement(members)
    members[2].sidecar.child.send_signal(signal.SIGSTOP)
    for member in members[:2]:
        member.sidecar.kill()
    for member in members[:2]:
        member.start()
    until("a quorum", lambda: replicas[0].send("propose", command="add 0").exception(PATIENCE_SECONDS) is None)
    # Longer than a round of requests to both voters.
    refusal = replicas[0].send("propose", command="add 100", key="payment", timeout=6).exception(PATIENCE_SECONDS)
    assert refusal and refusal.kind == "timeout", refusal
    members[2].sidecar.child.send_signal(signal.SIGCONT)
    assert replicas[0].propose("add 100", key="payment", timeout=20) == "100"
    assert (replicas[0].propose("add 1", key="another"), replicas[0].value()) == ("101", 101)


def test_keys_from_before_level_4_outlast_a_restart_after_the_next_save(language: str, start_cluster) -> None:
    members = start_cluster(3, limit="16MiB", program=released_sidecar(LAST_OF_LEVEL_3))
    replicas = start_replicas([language, "go", "go"], members)
    assert replicas[0].propose("add 100", key="payment") == "100"
    assert many(replicas[0], ["add 1"], key="import") == ["unsupported"]
    script(CROWD, members[1])
    members[1].save()
    for member, replica in zip(members, replicas, strict=True):
        upgrade([member], "--raise-level-after=0s")
        assert replica.propose("add 100", key="payment") == "100"
    until("level 4", lambda: all(member.status()["level"] == 4 for member in members))
    replicas[0].propose("add 0")
    members[0].save()
    for member in members:
        member.sidecar.kill()
    for member in members:
        member.start()
    assert (replicas[0].propose("add 100", key="payment"), replicas[0].value()) == ("100", 100)
