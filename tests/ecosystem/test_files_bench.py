"""The figures of docs/reference/benchmarks.md for a singleton's files. They need a release build in OUTRIGGER_BIN."""

import contextlib
import functools
import http.client
import itertools
import os
import random
import re
import shutil
import sqlite3
import statistics
import threading
import time
from pathlib import Path

import pytest
from processes import run, until
from puppets import Client, puppet
from singleton_files import INNER, NOTES, OUTER, Hosts, create_note, pocketbase, program

pytestmark = pytest.mark.benchmark
ROUNDS = int(os.environ.get("ROUNDS", "5"))
POST = """wrk.method, wrk.body, wrk.headers["Content-Type"] = "%s", '%s', "application/json"\n"""
NOTE = '{"text": "' + "x" * 100 + '"}'
FLAGS = ["--ignore=auxiliary.db*"]
QUOTA = ["--quota-bytes=512MiB"]


@functools.cache
def wrk():
    root = Path(run(["bash", "tests/debs.sh", "wrk", "wrk", "libluajit-5.1-2", "libluajit-5.1-common"]))
    return ["env", f"LD_LIBRARY_PATH={next(root.glob('usr/lib/*-linux-gnu'))}", f"LUA_PATH={root}/usr/share/luajit-2.1.0-beta3/?.lua;;", root / "usr/bin/wrk"]


def load(site, url, clients, seconds, method="GET", body=""):
    """Requests per second, their number, and the median latency in milliseconds. No request may fail."""
    (site.folder / "request.lua").write_text(POST % (method, body))
    output = run([*wrk(), "-t1", f"-c{clients}", f"-d{seconds}", "--timeout=30", "--latency", "-s", site.folder / "request.lua", url])
    assert "Non-2xx" not in output and "Socket errors" not in output, output
    value, unit = re.search(r"50%\s+([\d.]+)(\w+)", output).groups()
    rate, count = float(re.search(r"Requests/sec:\s+(\S+)", output)[1]), int(re.search(r"(\d+) requests in", output)[1])
    return {"rate": rate, "count": count, "ms": float(value) * {"us": 0.001, "ms": 1, "s": 1000}[unit]}


def alone(site, name):
    ip = next(site.hosts)
    site.start(name, pocketbase(site.folder / name, f"{ip}:{INNER}"))
    until("PocketBase", lambda: create_note(http.client.HTTPConnection(ip, INNER), "first"))
    return ip, INNER


@pytest.mark.parametrize("rival", ["nothing", "litestream"])
def test_pocketbase_through_the_gate_beside_pocketbase_alone(site, rival):
    """It uses only flags that 0.4.0 has, so that it can compare any two binaries."""
    hosts = Hosts(site, pocketbase, *FLAGS, member_flags=QUOTA)
    leader = hosts.start()
    servers = {"alone": alone(site, "alone"), "gate": (leader.ip, OUTER)}
    if rival == "litestream":
        servers["litestream"] = alone(site, "streamed")
        site.start("litestream", [program("litestream"), "replicate", site.folder / "streamed/data.db", f"file://{site.folder}/replica"])
    figures = {}
    for _ in range(ROUNDS):
        for name, (ip, port) in servers.items():
            url, note = f"http://{ip}:{port}{NOTES}", create_note(http.client.HTTPConnection(ip, port), "read")
            figures.setdefault(("reads/s", name), []).append(load(site, f"{url}/{note['id']}", 16, 3)["rate"])
            figures.setdefault(("writes/s", name), []).append(load(site, url, 16, 3, "POST", NOTE)["rate"])
            figures.setdefault(("one write, ms", name), []).append(load(site, url, 1, 2, "POST", NOTE)["ms"])
        put = load(site, f"{leader.member.url}/v3/kv/put", 1, 2, "POST", '{"key": "YQ==", "value": "YQ=="}')
        figures.setdefault(("one put, ms", "member"), []).append(put["ms"])
    for key, values in sorted(figures.items()):
        print("RESULT", *key, f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})")


def database_hosts(site, mebibytes):
    """The leader of new hosts, whose directory has a database of this size with one row in each page."""
    hosts, source = Hosts(site, puppet, "--ttl=60", member_flags=["--quota-bytes=3584MiB"]), site.folder / "source"
    source.mkdir()
    with contextlib.closing(sqlite3.connect(source / "a.db")) as database:
        rows = f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {mebibytes * 256}) SELECT 2 AS a, randomblob(4000) AS b FROM n"
        database.executescript(f"CREATE TABLE t AS {rows}")
    hosts.files("import", source)
    shutil.rmtree(source)
    hosts.patience_seconds = 600
    return hosts.start()


def small_writes(client, mebibytes, mode, is_kept):
    """The milliseconds until each of up to 40 updates of a random row is acknowledged. Slow ones end the series early."""
    connect = f"global db; db = sqlite3.connect('a.db', isolation_level=None); assert db.execute('PRAGMA journal_mode={mode}').fetchone() == ({mode.lower()!r},)"
    times, end = [], time.monotonic() + 2
    client.do(connect if is_kept else "")
    while len(times) < 2 or len(times) <= 40 and time.monotonic() < end:
        update = f"assert db.execute('UPDATE t SET a = a % 100 + 2 WHERE rowid = {random.randint(1, mebibytes * 256)}').rowcount == 1"
        began = time.monotonic()
        client.do(update if is_kept else f"{connect}; {update}; db.close()")
        times.append(1000 * (time.monotonic() - began))
    client.do("db.close()")
    # The first write pays for the change of the mode.
    return times[1:]


def test_a_small_write_by_the_size_of_the_database_and_its_journal_mode(site):
    small, large = map(int, os.environ.get("MEBIBYTES", "10 1000").split())
    clients = {size: Client(database_hosts(site, size)) for size in (small, large)}
    for client in clients.values():
        client.socket.settimeout(600)
    print(f"\nRESULT | Journal mode | Connection | {small} MiB, ms | {large} MiB, ms | Ratio of medians | Ratio of means |")
    for mode, is_kept in itertools.product(["DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF", "WAL"], [True, False]):
        times = {size: [] for size in clients}
        # The sizes take turns, so that other load on the machine slows both alike.
        for _, size in itertools.product(range(ROUNDS), clients):
            times[size] += small_writes(clients[size], size, mode, is_kept)
        medians, means = ([average(times[size]) for size in clients] for average in (statistics.median, statistics.mean))
        figures = " | ".join(f"{figure:.2f}" for figure in (*medians, medians[1] / medians[0], means[1] / means[0]))
        print(f"RESULT | {mode} | {'Kept' if is_kept else 'One for each request'} | {figures} |", flush=True)


def size_of(*directories):
    total = 0
    for file in (file for directory in directories for file in directory.rglob("*")):
        with contextlib.suppress(FileNotFoundError):
            total += file.lstat().st_blocks * 512
    return total


def test_sustained_writes_fail_no_request_and_fill_no_volume(site):
    """The clients rewrite 1,000 records. Inserting at this rate would outgrow any quota."""
    seconds = 60 * int(os.environ.get("MINUTES", "20"))
    hosts = Hosts(site, pocketbase, *FLAGS, member_flags=QUOTA)
    leader = hosts.start()
    connection = http.client.HTTPConnection(leader.ip, OUTER)
    ids = ",".join(f'"{create_note(connection, "first")["id"]}"' for _ in range(1000))
    script = f"""ids = {{{ids}}}
request = function() return wrk.format("PATCH", "{NOTES}/" .. ids[math.random(#ids)], {{["Content-Type"] = "application/json"}},
  '{{"text": "' .. string.rep(math.random(1000, 9999), 25) .. '"}}') end"""
    (site.folder / "update.lua").write_text(script)
    peaks, is_done = {"member": 0, "directory": 0}, threading.Event()

    def sample():
        while not is_done.wait(2):
            peaks["member"] = max(peaks["member"], *(size_of(site.folder / host.ip) for host in hosts.all))
            peaks["directory"] = max(peaks["directory"], size_of(leader.directory))

    threading.Thread(target=sample, daemon=True).start()
    output = run([*wrk(), "-t1", "-c16", f"-d{seconds}", "--timeout=30", "--latency", "-s", site.folder / "update.lua", f"http://{leader.ip}:{OUTER}"])
    is_done.set()
    print("RESULT", output, {name: f"{peak >> 20} MiB" for name, peak in peaks.items()}, f"wrapper {leader.wrapper.peak_bytes() >> 20} MiB")
    assert "Non-2xx" not in output and "Socket errors" not in output and peaks["member"] < 4 << 30
    assert "read in full" not in leader.wrapper.log() and leader.wrapper.log().count("leading") == 1
    hosts.check_integrity()
