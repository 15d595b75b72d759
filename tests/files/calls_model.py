"""Runs calls.py under `outrigger elect --files`, and checks every stored revision: calls_model.py OUTRIGGER ENDPOINT FOLDER SEED COUNT

A revision must be the directory as it was at one moment. The revision that is read after some output has arrived must be of a moment
after that output was sent. A standby that is disturbed all the time must take over with the last one.
OUTRIGGER_TEST_FAILING_OBSERVATIONS is passed to the leader only.
The gate and the program listen on the endpoint's loopback address. It needs only the standard library,
because `make test` runs it.
"""

import contextlib
import http.client
import json
import math
import os
import select
import shutil
import socket
import stat
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from pathlib import Path

import calls
import unseen
from attributes import properties
from standby import Standby

TIMEOUT_SECONDS = 120
# Output that is released before its cut is stored then arrives while the cluster still lacks that cut.
REQUEST_DELAY_SECONDS = 0.003
MESSAGE_BYTES = 20
FAULTS = "OUTRIGGER_TEST_FAILING_OBSERVATIONS"

Intervals = list[tuple[float, float]]


def slow_link(host: str, endpoint: str) -> str:
    """An address that leads to the endpoint."""
    server = socket.create_server((host, 0))

    def copy(source: socket.socket, target: socket.socket, delay: float) -> None:
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 22):
                time.sleep(delay)
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def accept() -> None:
        while True:
            client, member = server.accept()[0], socket.create_connection((host, int(endpoint.rsplit(":", 1)[1])))
            for ends in ((client, member, REQUEST_DELAY_SECONDS), (member, client, 0)):
                threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return f"{host}:{server.getsockname()[1]}"


class Outbox:
    """Where the program leaves messages outside its directory."""

    def __init__(self, path: Path, is_used: bool) -> None:
        path.mkdir()
        (path / "journal").touch()
        self.path, self.latest = path, 0
        # A change in a tmpfs is lost with its node, so it need not wait.
        self.is_output = is_used and subprocess.check_output(["stat", "--file-system", "--format=%T", path]).strip() != b"tmpfs"

    def arrivals(self) -> list[int]:
        if not self.is_output:
            return []
        messages = [(self.path / "journal").read_text()[-MESSAGE_BYTES:], *os.listdir(self.path)]
        times = [int(message) for message in messages if message.isdigit() and int(message) > self.latest]
        self.latest = max(times, default=self.latest)
        return times


def run(outrigger: str, endpoint: str, folder: Path, seed: int, count: int) -> tuple[int, dict[int, int]]:
    """Returns the revision before the first call, and for later ones the latest time at which output was sent that had arrived by then."""
    # The address is this test's own, and these ports are below the ephemeral ones.
    host, port, root = endpoint.rsplit(":", 1)[0], 20_000 + seed % 1000 * 3, folder / "directory"
    store = http.client.HTTPConnection(endpoint, timeout=TIMEOUT_SECONDS)

    def revision() -> int:
        store.request("POST", "/v3/kv/range", '{"key": "AA=="}')
        return int(json.load(store.getresponse())["header"]["revision"])

    program = [sys.executable, "-B", Path(calls.__file__).resolve(), root, folder, str(seed), str(count), host, str(port)]
    flags = [f"--endpoint={slow_link(host, endpoint)}", "--ttl=60", f"--files={root}", f"--gate={host}:{port + 2}:{port + 1}"]
    scenario, leaders_environment = calls.scenario(seed), dict(os.environ)
    os.environ.pop(FAULTS, None)
    outbox = Outbox(folder / "outbox", "outbox" in scenario)
    with contextlib.ExitStack() as stack:
        # The folder's path may be too long for a socket.
        hooks = Path(stack.enter_context(tempfile.TemporaryDirectory()), "hooks.socket")
        flags += ["--gate-only"] * ("gate-only" in scenario) + [f"--socket={hooks}"] * ("command" in scenario)
        prefix = unseen.WITHOUT_PTRACE if "opaque" in scenario else []
        server, datagrams = stack.enter_context(socket.create_server((host, port))), stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        datagrams.bind((host, port))
        server.settimeout(TIMEOUT_SECONDS)
        wrapper = stack.enter_context(subprocess.Popen([*prefix, outrigger, "elect", f"calls-{seed}", *flags, "--", *program], env=leaders_environment))
        stack.callback(wrapper.kill)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (gated := stack.enter_context(socket.socket())).connect_ex((host, port + 2)):
            assert wrapper.poll() is None and time.monotonic() < deadline, "the gate did not open"
            time.sleep(0.02)
        assert gated.recv(1) == b"!"
        first, sent = revision(), {}
        standby = stack.enter_context(contextlib.closing(Standby(outrigger, endpoint, f"calls-{seed}", folder, seed)))
        gated.sendall(b"!")
        commands = [[*program, str(calls.OUTSIDER)]]
        commands += [[outrigger, "elect-hook", "guest", hooks, "--", *program, str(calls.PROCESS)]] * ("command" in scenario)
        others = [stack.enter_context(subprocess.Popen(command)) for command in commands]
        for other in others:
            stack.callback(other.kill)
        sources, asked_at = [gated, stack.enter_context(server.accept()[0]), datagrams], math.inf
        while max(sent.values(), default=0) < asked_at:
            assert wrapper.poll() is None and time.monotonic() < deadline, "the program did not finish"
            if asked_at == math.inf and all((folder / f"times-{actor}").exists() for actor in range(calls.ACTORS)):
                asked_at = time.monotonic_ns()
                gated.sendall(b"!")
            ready = select.select(sources, [], [], 0.001 if outbox.is_output else 0.05)[0]
            if times := [int(source.recv(MESSAGE_BYTES, socket.MSG_WAITALL)) for source in ready] + outbox.arrivals():
                current = revision()
                sent[current] = max(*times, sent.get(current, 0))
        assert not any(other.wait(TIMEOUT_SECONDS) for other in others), "an actor outside the program has failed"
        wrapper.kill()
        wrapper.wait()
        standby.take_over()
    return first, sent


def moments(folder: Path, seed: int, count: int) -> list[dict[str, Intervals]]:
    """For each actor, when it may have had each of its states: from the beginning of one call to the end of the next."""
    root = folder / "replay"
    calls.prepare(root, seed)
    found = []
    for number in range(calls.ACTORS):
        actor, times = calls.Actor(root, seed, number), json.loads((folder / f"times-{number}").read_text())
        states: dict[str, Intervals] = {}
        for done in range(count + 1):
            interval = (times[done - 1][0] if done else -math.inf, times[done][1] if done < count else math.inf)
            states.setdefault(calls.digest(root, number), []).append(interval)
            with contextlib.suppress(OSError):
                actor.next_call()()
        found.append(states)
    return found


def listing(root: Path) -> set[tuple[str, str, int, int]]:
    """Each path with its mode, its links and a checksum."""
    found = ((path, path.lstat()) for path in root.rglob("*") if ".outrigger" not in path.parts)
    return {
        (str(path.relative_to(root)), oct(status.st_mode), status.st_nlink, zlib.crc32(path.read_bytes()) if stat.S_ISREG(status.st_mode) else 0)
        for path, status in found
    }


def main(outrigger: str, endpoint: str, parent: Path, seed: int, count: int) -> None:
    folder = parent / f"calls-{seed}"
    folder.mkdir()
    first, sent = run(outrigger, endpoint, folder, seed, count)
    states, export, earliest = moments(folder, seed, count), folder / "export", -math.inf
    for revision in range(first, max(sent) + 1):
        words = ["files", "export", f"--election=calls-{seed}", f"--rev={revision}", export]
        subprocess.run([outrigger, f"--endpoint={endpoint}", "--timeout=60s", *words], check=True, capture_output=True)
        prepared = export / "shared"
        assert prepared.exists() and prepared.stat().st_size, f"seed {seed}: revision {revision} lacks a change that preceded the first output"
        if "slots" in calls.scenario(seed):
            assert unseen.has_job(export / "slots"), f"seed {seed}: revision {revision} has the job in neither slot, a state that the file never had"
        possible: Intervals = [(earliest, math.inf)]
        for actor, known in enumerate(states):
            own = known.get(calls.digest(export, actor))
            assert own, f"seed {seed}: revision {revision} has files that actor {actor} never had"
            possible = [(max(a, c), min(b, d)) for a, b in possible for c, d in own if max(a, c) <= min(b, d)]
        assert possible, f"seed {seed}: revision {revision} is of no single moment"
        possible = [(max(begin, sent.get(revision, 0)), end) for begin, end in possible if end >= sent.get(revision, 0)]
        assert possible, f"seed {seed}: output had arrived, but revision {revision} lacks a change that preceded it"
        earliest = min(begin for begin, _ in possible)
        shutil.rmtree(export)
    for actor in range(calls.ACTORS):
        is_equal = calls.digest(folder / "standby", actor) == calls.digest(folder / "directory", actor)
        assert is_equal, f"seed {seed}: the standby has other files: {sorted(listing(folder / 'standby') ^ listing(folder / 'directory'))}"
    # A write to a FIFO or through a mapping sets a time that need not be stored.
    ours, theirs = (
        {path: (*found[:3], found[3] if found[0][0] in "dl" else 0, found[4]) for path, found in properties(folder / name).items()}
        for name in ("directory", "standby")
    )
    assert ours == theirs, f"seed {seed}: the standby differs in {[(path, it, theirs.get(path)) for path, it in ours.items() if it != theirs.get(path)]}"
    if "slots" in calls.scenario(seed):
        assert (folder / "standby/slots").read_bytes() == (folder / "directory/slots").read_bytes(), f"seed {seed}: the standby has other slots"
    assert max(sent) - first > 3, "the calls were stored in too few cuts to prove anything"
    print(f"seed {seed}: {max(sent) - first + 1} revisions")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]), int(sys.argv[4]), int(sys.argv[5]))
