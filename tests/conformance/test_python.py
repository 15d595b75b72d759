"""Python only: the code of docs/guides/python.md under uvicorn and gunicorn, and the SQLite example."""

from __future__ import annotations

import http.client
import itertools
import json
import os
import re
import signal
import sqlite3
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from cluster import HTTP, Member
from processes import PATIENCE_SECONDS, ROOT, Process, run, until

LIBRARY = ROOT / "sidecar/clients/python"
LEDGER = ROOT / "examples/sqlite/ledger.py"
CALLERS = 6
WSGI = """
import outrigger
client = outrigger.connect()
client.propose(b"get", timeout=None)  # With --preload, the connection is open when gunicorn forks.
def app(request, respond):
    command = b"add 1" if request["REQUEST_METHOD"] == "POST" else b"get"
    result = client.propose(command, request.get("HTTP_IDEMPOTENCY_KEY"))
    respond("200 OK", [("Content-Length", str(len(result)))])
    return [result]
"""


class Container:
    """A Python program in a process group of its own. A restart ends all of its processes, as in a container."""

    def __init__(self, member: Member, name: str, *arguments: str | Path) -> None:
        self.member, self._name, self._arguments = member, name, arguments
        self.data = member.folder / f"{member.name}-{name}"
        self._start()

    def _start(self) -> None:
        env = {**self.member.environment(), "PYTHONPATH": f"{LIBRARY}:{self.member.folder}", "DATA_DIR": str(self.data)}
        command = ["setsid", os.environ["OUTRIGGER_PYTHON"], *self._arguments]
        self.process = Process(command, self.member.folder / f"{self.member.name}-{self._name}.log", env)

    def stop(self) -> None:
        if self.process.child.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self.process.child.pid, signal.SIGKILL)
            self.process.kill()

    def restart(self) -> None:
        self.stop()
        self._start()

    def workers(self) -> list[int]:
        pid = self.process.child.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return [int(child) for child in children if is_worker(child)]


def is_worker(pid: str) -> bool:
    try:
        return b"resource_tracker" not in Path(f"/proc/{pid}/cmdline").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        # The server has reaped it since it was listed.
        return False


@pytest.fixture
def start_container() -> Iterator[Callable[..., Container]]:
    containers: list[Container] = []

    def start(member: Member, name: str, *arguments: str | Path) -> Container:
        containers.append(Container(member, name, *arguments))
        return containers[-1]

    yield start
    for container in containers:
        container.stop()


@pytest.fixture
def guide(tmp_path: Path) -> Path:
    """A directory with the guide's programs."""
    service, replica = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guides/python.md").read_text(), re.DOTALL)
    for name, text in {"service.py": service, "replica.py": replica, "wsgi.py": WSGI}.items():
        (tmp_path / name).write_text(text)
    return tmp_path


def request(members: list[Member], path: str = "/", body: bytes | None = None, key: str | None = None) -> tuple[int, Any]:
    """Retries on one member after the other, until the status is not a server error."""
    hosts = itertools.cycle(member.host for member in members)

    def attempt() -> tuple[int, Any] | None:
        asked = urllib.request.Request(f"http://{next(hosts)}:8080{path}", body, {"Idempotency-Key": key} if key else {})
        try:
            with HTTP.open(asked, timeout=PATIENCE_SECONDS) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            return (error.code, json.load(error)) if error.code < 500 else None
        except (http.client.HTTPException, json.JSONDecodeError):
            return None

    return until(f"a response to {path}", attempt)


@contextmanager
def counting(add: Callable[[str], int]) -> Iterator[tuple[list[int], Callable[[], None]]]:
    """Calls `add` with new keys from several threads. Gives the sums so far, and a function that waits for more. Each sum must occur once."""
    sums: list[int] = []
    keys, is_over = itertools.count(), False

    def call() -> None:
        while not is_over:
            sums.append(add(f"key-{next(keys)}"))

    def wait_for_more() -> None:
        goal = len(sums) + 3 * CALLERS
        until("more requests to succeed", lambda: len(sums) >= goal)

    with ThreadPoolExecutor(CALLERS) as pool:
        callers = [pool.submit(call) for _ in range(CALLERS)]
        try:
            wait_for_more()
            yield sums, wait_for_more
            wait_for_more()
        finally:
            is_over = True
            for caller in callers:
                caller.result()
    assert sorted(sums) == list(range(1, len(sums) + 1))


def kill_each_worker(server: Container, wait_for_more: Callable[[], None]) -> None:
    remaining = set(until("four workers", lambda: len(workers := server.workers()) == 4 and workers))
    # The server may have replaced a worker by itself, and its process ID may be in use again.
    while remaining := remaining.intersection(server.workers()):
        with suppress(ProcessLookupError):
            os.kill(remaining.pop(), signal.SIGKILL)
        wait_for_more()


def restart_sidecar(member: Member) -> None:
    member.sidecar.kill()
    member.start()


def test_fastapi_with_four_workers_survives_the_kill_of_each_process(member: Member, guide: Path, start_container) -> None:
    server = start_container(member, "service", guide / "service.py")
    with counting(lambda key: request([member], "/add/1", b"", key)[1]) as (sums, wait_for_more):
        kill_each_worker(server, wait_for_more)
        restart_sidecar(member)
        wait_for_more()
        member.save()
        server.restart()
    assert request([member], "/add/2", b"", "key-0")[0] == 422
    assert request([member], "/add/" + "9" * 30, b"", "too large")[0] == 422
    assert request([member]) == (200, len(sums))


@pytest.mark.parametrize("flags", [[], ["--preload"]], ids=["plain", "preload"])
def test_gunicorn_survives_the_kill_of_each_process(flags: list[str], member: Member, guide: Path, start_container) -> None:
    replica = start_container(member, "replica", guide / "replica.py")
    arguments = ["-m", "gunicorn", "--no-control-socket", *flags, "-w", "4", "-b", f"{member.host}:8080", "wsgi:app"]
    server = start_container(member, "gunicorn", *arguments)
    with counting(lambda key: request([member], "/", b"", key)[1]) as (sums, wait_for_more):
        kill_each_worker(server, wait_for_more)
        replica.restart()
        wait_for_more()
        restart_sidecar(member)
    assert request([member]) == (200, len(sums))


def deposit(members: list[Member], key: str) -> int:
    return request(members, "/", b'{"to": "ann", "amount": 1}', key)[1]["balances"]["ann"]


def test_ledger_counts_each_deposit_once_across_kills(members: list[Member], start_container) -> None:
    ledgers = [start_container(member, "ledger", LEDGER) for member in members]
    with counting(lambda key: deposit(members[hash(key) % 3 :] + members, key)) as (sums, wait_for_more):
        for ledger in ledgers:
            ledger.restart()
            wait_for_more()
            restart_sidecar(ledger.member)
            wait_for_more()
    assert [request([member]) for member in members] == [(200, {"ann": len(sums)})] * 3


def test_ledger_continues_from_its_file_or_from_a_saved_state(member: Member, start_container) -> None:
    ledger = start_container(member, "ledger", LEDGER)
    assert [deposit([member], key) for key in "ab"] == [1, 2]
    member.save()
    ledger.stop()
    # A load would delete this row, and a replay would raise the balance.
    with closing(sqlite3.connect(ledger.data / "ledger.db")) as db, db:
        db.execute("INSERT INTO accounts VALUES ('marker', 0, 0)")
    ledger.restart()
    assert (deposit([member], "a"), request([member])) == (1, (200, {"ann": 2, "marker": 0}))
    ledger.stop()
    ledger.data.rename(member.folder / "lost")
    ledger.restart()
    assert (deposit([member], "a"), request([member])) == (1, (200, {"ann": 2}))


def test_ledger_discards_the_file_of_another_cluster(member: Member, start_container) -> None:
    ledger = start_container(member, "ledger", LEDGER)
    assert [deposit([member], key) for key in "ab"] == [1, 2]
    member.sidecar.kill()
    (member.folder / member.name).rename(member.folder / "old-cluster")
    member.start()
    ledger.restart()
    assert (request([member]), deposit([member], "b")) == ((200, {}), 1)


def test_ledger_refuses_bad_input_and_passes_the_test_kit(member: Member, start_container) -> None:
    start_container(member, "ledger", LEDGER)
    transfers = [{"to": "a", "amount": amount} for amount in (0, 1.5, True, 10**30)] + [{"to": "\ud800", "amount": 1}, {"from": "a", "to": "b", "amount": 1}]
    bad = [b"", b"\xff", b"[]", b"[" * 1000, *(json.dumps(transfer).encode() for transfer in transfers)]
    assert [request([member], "/", body)[0] for body in bad] == [400] * len(bad)
    commands = [*bad, b'{"to": "a", "amount": 5}', b'{"from": "a", "to": "b", "amount": 2}']
    program = f"import ledger, outrigger.testing; print(outrigger.testing.check(ledger.Ledger, {commands!r}, compare_saves=True)[-1].decode())"
    last = run([os.environ["OUTRIGGER_PYTHON"], "-c", program], LEDGER.parent, {"PYTHONPATH": str(LIBRARY)})
    assert json.loads(last) == {"balances": {"a": 3, "b": 2}}


def test_ledger_passes_check_upgrade() -> None:
    run([os.environ["OUTRIGGER_PYTHON"], "-m", "unittest", "test_upgrade.UpgradeTest"], LEDGER.parent, {"PYTHONPATH": str(LIBRARY)})
