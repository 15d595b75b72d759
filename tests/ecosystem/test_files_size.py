"""What the size of a singleton's files costs: the figures of docs/reference/benchmarks.md. They need a release build in OUTRIGGER_BIN.

SIZES lists the cases as MEBIBYTES:FILES:MEMBERS. Each has two candidates.
"""

import contextlib
import os
import random
import shutil
import socket
import statistics
import threading
import time
from pathlib import Path

import pytest
from processes import until
from puppets import Client, puppet, stop
from singleton_files import INNER, Host, Hosts

pytestmark = pytest.mark.benchmark
ROUNDS = int(os.environ.get("ROUNDS", "5"))
SIZES = os.environ.get("SIZES", "0:1:3 307:300:3 3072:3000:3").split()
PATIENCE_SECONDS = 1800


def fill(source, mebibytes, count):
    """Nothing repeats within 16 MiB, so the files cannot be compressed. Half of the bytes are in one of them."""
    noise, rng = os.urandom(17 << 20), random.Random(1)
    for number, size in enumerate([mebibytes << 19, *[(mebibytes << 19) // count] * (count - 1)]):
        (source / str(number // 1000)).mkdir(parents=True, exist_ok=True)
        with (source / str(number // 1000) / f"{rng.getrandbits(152):038x}").open("wb") as file:
            for written in range(0, size, 1 << 20):
                start = rng.randrange(16 << 20)
                file.write(noise[start : start + min(1 << 20, size - written)])


def timed(action):
    began = time.monotonic()
    action()
    return time.monotonic() - began


def await_program(host):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        with contextlib.suppress(ConnectionError):
            return socket.create_connection((host.ip, INNER)).close()
        assert host.wrapper.is_running() and time.monotonic() < deadline, host.wrapper.log()[-1000:]
        time.sleep(0.005)


def join(hosts, host):
    """Starts a standby, and waits until it is a candidate."""
    host.start()
    until("a warm standby", lambda: any(ip == host.ip for _, ip, _ in hosts.candidates()), PATIENCE_SECONDS)


def written_bytes(host):
    return int(Path(f"/proc/{host.wrapper_pid()}/io").read_text().split()[3])


def longest_wait_during(leader, code):
    """How long another client's small write has had to wait while the program ran this code, and how long the code took."""
    other, waits = Client(leader), [0.0]
    large = Client(leader)
    large.socket.settimeout(PATIENCE_SECONDS)
    thread = threading.Thread(target=large.do, args=(code,))
    began = time.monotonic()
    thread.start()
    while thread.is_alive():
        waits.append(timed(lambda: other.do("open('small', 'a').write('x')")))
    return max(waits), time.monotonic() - began


@pytest.mark.parametrize("case", SIZES)
def test_time_and_memory_by_the_size_of_the_files(site, case):
    mebibytes, count, members = map(int, case.split(":"))
    hosts = Hosts(site, puppet, "--ttl=60", size=members, member_flags=[f"--quota-bytes={1024 + 3 * mebibytes}MiB"])
    leader, standby = hosts.all[0], Host(hosts, hosts.members[-1])
    standby.ip = next(site.hosts)
    standby.directory = site.folder / "standby"
    standby.elect = lambda elect=standby.elect: [str(word).replace(f"--endpoint={standby.ip}", f"--endpoint={standby.member.host}") for word in elect()]

    def show(what, value, unit):
        print(f"RESULT {mebibytes} MiB in {count} files, {members} members: {what} {value:.2f} {unit}", flush=True)

    fill(source := site.folder / "source", mebibytes, count)
    show("import", timed(lambda: hosts.files("import", source)), "s")
    shutil.rmtree(source)
    show("export", timed(lambda: hosts.files("export", source)), "s")
    shutil.rmtree(source)
    show("first start", timed(lambda: leader.start() or await_program(leader)), "s")
    if os.environ.get("STANDBY") != "no":
        show("new standby", timed(lambda: join(hosts, standby)), "s")
        takeovers, restarts = [], []
        for _ in range(ROUNDS):
            Client(leader).do("open('small', 'a').write('x')")
            takeovers.append(timed(lambda old=leader, new=standby: old.wrapper.child.terminate() or await_program(new)))
            stop(leader)
            leader, standby = standby, leader
            restarts.append(timed(lambda host=standby: join(hosts, host)))
        show("takeover", statistics.median(takeovers), "s")
        show("restart of a standby", statistics.median(restarts), "s")
        show("which has written", written_bytes(standby) / 2**20, "MiB")
    upload = "with open('upload', 'wb') as file:\n for _ in range(256): file.write(os.urandom(1 << 20))"
    waited, took = longest_wait_during(leader, upload)
    show("an upload of 256 MiB", took, "s")
    show("the longest wait of another client meanwhile", waited, "s")
    show("peak memory of a wrapper", max(host.wrapper.peak_bytes() for host in (leader, standby) if host.wrapper) / 2**20, "MiB")
    show("peak memory of a member", max(member.process.peak_bytes() for member in hosts.members) / 2**20, "MiB")
    volume = sum(path.stat().st_blocks * 512 for path in (site.folder / hosts.members[0].host).rglob("*") if path.is_file())
    show("a member's volume", volume / 2**20, "MiB")
