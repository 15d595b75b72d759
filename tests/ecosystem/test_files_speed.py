"""What a singleton's files cost beside the program alone: the first table of "Singleton files" in docs/reference/benchmarks.md."""

import collections
import contextlib
import functools
import http.client
import re
import signal
import statistics
from pathlib import Path

import pytest
import servers
from backup_store import Store
from files_programs import CONTAINER, Django, PostgreSQL, Program, postgres
from processes import ROOT, run, until
from servers import ETCD, OUTRIGGER
from singleton_files import INNER, NOTES, OUTER, Hosts, create_note, pocketbase
from test_files_bench import FLAGS, NOTE, ROUNDS, alone, load, wrk

pytestmark = pytest.mark.benchmark
CLIENTS, SECONDS = 16, 2
QUOTA = ["--quota-bytes=2GiB"]
# A sync waits for the quorum if another volume is mounted, and tools such as `ip netns` leave mounts below /run.
POD = ("unshare", "--map-root-user", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /run && exec "$@"', "pod", *CONTAINER)
# Each run of wrk needs keys of its own.
UNIQUE = """count = 0
request = function() count = count + 1; key = string.format("%%08d%%08d", os.time() %% 1e8, count); return wrk.format(%s) end"""


def cpu_micros(pids):
    """The CPU time of these processes, by the names of their threads."""
    times = collections.Counter()
    for task in (task for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            times[(task / "comm").read_text().strip()] += int((task / "schedstat").read_text().split()[0]) / 1000
    return times


def costs(hosts, leader):
    """The CPU time of each part of Outrigger so far, and the number of transactions."""
    wrapper = cpu_micros([leader.wrapper_pid()])
    return {
        **{f"{thread} µs": wrapper[thread] for thread in ("calls", "files", "gate")},
        "standbys µs": cpu_micros(host.wrapper_pid() for host in hosts.all if host is not leader).total(),
        "members µs": cpu_micros(member.process.child.pid for member in hosts.members).total(),
        "transactions": leader.member.revision(),
    }


def compare(title, hosts, leader, sides, figure="rate"):
    """Prints and returns the median of each side. The sides take turns, so that other load on the machine slows them alike."""
    values, spent, requests = {name: [] for name in sides}, collections.Counter(), 0
    for _ in range(ROUNDS):
        for name, measure in sides.items():
            before, result = costs(hosts, leader), measure()
            values[name].append(result[figure])
            if name == "gate":
                spent.update({part: cost - before[part] for part, cost in costs(hosts, leader).items()})
                requests += result["count"]
    medians = {name: statistics.median(it) for name, it in values.items()}
    print(f"\nRESULT {title}:", "; ".join(f"{name} {medians[name]:.2f} ({min(it):.2f} to {max(it):.2f})" for name, it in values.items()))
    print("RESULT   for each request:", ", ".join(f"{cost / requests:.2f} {part}" for part, cost in spent.items()))
    if figure == "rate":
        print("RESULT  ", "; ".join(f"gate ÷ {name} = {medians['gate'] / median:.2f}" for name, median in medians.items() if name != "gate"))
    return medians


@pytest.fixture(name="slow")
def slow_fixture(site, monkeypatch):
    """A prefix that adds 2 ms to each sync of a command. The members get it too. The wrapper cannot, because it is a listener itself."""
    tool, member = site.folder / "slow_sync", site.folder / "slow-member"
    run(["cc", "-O2", "-o", tool, ROOT / "tests/bench/src/bench/slow_sync.c"])
    member.write_text(f"#!/bin/sh\nexec '{tool}' 2000 '{OUTRIGGER}' \"$@\"\n")
    member.chmod(0o755)
    monkeypatch.setattr(servers, "OUTRIGGER", member)
    return [tool, "2000"]


class Written(Program):
    """A program that `wrk` writes to. `request` is the arguments of `wrk.format`, in which `key` is 16 new digits."""

    request = ""

    def measure(self, ip, port):
        (self.site.folder / "write.lua").write_text(UNIQUE % self.request)
        output = run([*wrk(), "-t1", f"-c{CLIENTS}", f"-d{SECONDS}", "--timeout=30", "-s", self.site.folder / "write.lua", f"http://{ip}:{port}"])
        # A server that closes each connection causes errors of reading.
        assert "Non-2xx" not in output and not re.search(r"(connect|timeout) [1-9]", output), output
        return {"rate": float(re.search(r"Requests/sec:\s+(\S+)", output)[1]), "count": int(re.search(r"(\d+) requests in", output)[1])}


class LargeDjango(Django, Written):
    request = '"PUT", "/notes/" .. key, {}, string.rep("x", 100)'

    def setup(self):
        rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 25600) SELECT randomblob(4000) FROM n"
        return f"{super().setup()} && sqlite3 db.sqlite3 'CREATE TABLE ballast AS {rows}'"

    def prepare(self, client):
        self.read(client)


class Etcd(Written):
    """It shares each sync of its own log among all waiting clients, and commits to bbolt ten times a second."""

    request = """"POST", "/v3/kv/put", {}, '{"key": "' .. key .. '", "value": "' .. string.rep("eHh4", 33) .. '"}'"""
    options = ()

    def server(self, directory, ip, port):
        client, peer = f"http://{ip}:{port}", f"http://{ip}:{int(port) + 1}"
        urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"]
        return [ETCD, "--data-dir=data", "--log-level=error", *urls, *self.options]

    def prepare(self, client):
        client.json("POST", "/v3/kv/put", {"key": "YQ=="})


class Bbolt(Etcd):
    """One transaction of bbolt for each write, as in a program that calls `Update` in its handler."""

    options = ("--backend-batch-limit=1",)


class Inserts(PostgreSQL):
    def server(self, directory, ip, port):
        (self.site.folder / "hba.conf").write_text("host all,replication all 127.0.0.0/8 trust\n")
        return [*super().server(directory, ip, port), "-c", f"hba_file={self.site.folder}/hba.conf"]

    def measure(self, ip, port):
        (self.site.folder / "insert.sql").write_text("INSERT INTO notes VALUES (gen_random_uuid(), repeat('x', 100))")
        options = ["--no-vacuum", "--protocol=prepared", f"--client={CLIENTS}", f"--time={SECONDS}", f"--file={self.site.folder}/insert.sql"]
        output = run([postgres("pgbench"), *options, f"host={ip} port={port} user=postgres dbname=postgres"])
        return {"rate": float(re.search(r"tps = (\S+)", output)[1]), "count": int(re.search(r"processed: (\d+)", output)[1])}


class Standby(Inserts):
    def __init__(self, site, primary):
        super().__init__(site)
        self.primary = primary

    def setup(self):
        return f"{postgres('pg_basebackup')} --pgdata=data --write-recovery-conf --checkpoint=fast --no-sync -h {self.primary} -p {INNER} -U postgres"


def call(program, ip, port, action):
    with contextlib.closing(program.connect(ip, port)) as client:
        return action(client) or True


def start_alone(program, name, prefix):
    ip, directory = next(program.site.hosts), program.site.folder / name
    directory.mkdir()
    program.site.start(name, [*program.container, *prefix, *program.command(directory, f"{ip}:{INNER}")])
    return ip


def start_with_standby(program, prefix):
    ip = start_alone(program, "primary", prefix)
    ask = functools.partial(call, program, ip, INNER)
    until("the primary", lambda: ask(program.prepare))
    start_alone(Standby(program.site, ip), "standby", prefix)
    ask(lambda client: client.call("ALTER SYSTEM SET synchronous_standby_names = '*'"))
    ask(lambda client: client.call("SELECT pg_reload_conf()"))
    until("the standby", lambda: "sync" in str(ask(lambda client: client.call("SELECT sync_state FROM pg_stat_replication WHERE sync_state = 'sync'"))))
    return ip


@pytest.mark.parametrize("kind", [LargeDjango, Bbolt, Etcd, Inserts], ids=["django", "bbolt", "etcd", "postgresql"])
def test_writes_with_2_ms_a_sync(site, slow, kind, request):
    program = kind(site)
    addresses = {"alone": (start_alone(program, "alone", slow), INNER)}
    hosts = Hosts(site, program.command, "--ttl=60", member_flags=QUOTA, container=POD)
    leader = hosts.start()
    addresses["gate"] = leader.ip, OUTER
    if kind is Inserts:
        addresses["with a standby"] = start_with_standby(program, slow), INNER
    for address in addresses.values():
        until("the program", functools.partial(call, program, *address, program.prepare))
    sides = {name: functools.partial(program.measure, *address) for name, address in addresses.items()}
    compare(f"{request.node.callspec.id}, writes/s", hosts, leader, sides)


def test_pocketbase_on_the_local_disk(site):
    hosts = Hosts(site, pocketbase, *FLAGS, member_flags=QUOTA, container=POD)
    leader = hosts.start()
    addresses = {"alone": alone(site, "alone"), "gate": (leader.ip, OUTER)}
    urls = {name: f"http://{ip}:{port}{NOTES}" for name, (ip, port) in addresses.items()}
    notes = {name: create_note(http.client.HTTPConnection(*address), "read")["id"] for name, address in addresses.items()}

    def inserts(clients):
        return {name: functools.partial(load, site, url, clients, SECONDS, "POST", NOTE) for name, url in urls.items()}

    reads = {name: functools.partial(load, site, f"{url}/{notes[name]}", CLIENTS, SECONDS) for name, url in urls.items()}
    compare("pocketbase, reads/s", hosts, leader, reads)
    compare("pocketbase, inserts/s", hosts, leader, inserts(CLIENTS))
    put = functools.partial(load, site, f"{leader.member.url}/v3/kv/put", 1, 1, "POST", '{"key": "YQ==", "value": "YQ=="}')
    times = compare("pocketbase, one client's insert, ms", hosts, leader, inserts(1) | {"put": put}, "ms")
    print(f"RESULT   gate ÷ (alone + put) = {times['gate'] / (times['alone'] + times['put']):.2f}")


@pytest.mark.parametrize("clients", [1, CLIENTS])
def test_what_an_insert_adds_to_a_continuous_backup(site, clients):
    hosts, store = Hosts(site, pocketbase, *FLAGS, container=POD), Store(site.folder)
    leader = hosts.start()
    members = {"OUTRIGGER_MEMBERS": ",".join(f"{host.ip}:2380" for host in hosts.all)}
    archiver = site.start("archiver", [OUTRIGGER, "backup", "archive"], store.env | members)
    until("the archiver", lambda: store.files(kinds=("log",)))
    count = load(site, f"http://{leader.ip}:{OUTER}{NOTES}", clients, ROUNDS * SECONDS, "POST", NOTE)["count"]
    archiver.child.send_signal(signal.SIGTERM)
    archiver.child.wait()
    print(f"\nRESULT backup, {clients} clients: {sum(file.stat().st_size for file in store.files(kinds=('log',))) // count} bytes for each of {count} inserts")
