"""Three hosts, each with a member and a candidate of `outrigger elect --files`, and the programs that run on them."""

import contextlib
import functools
import hashlib
import http.client
import itertools
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

from election import child_of, direct
from processes import PATIENCE_SECONDS, ROOT, run, until
from servers import OUTRIGGER

OUTER, INNER, PROXY = 8000, 8090, 2479
NOTES = "/api/collections/notes/records"


@functools.cache
def program(name):
    return Path(run(["bash", "tests/cluster/build.sh", "where", name]), name)


def pocketbase(directory, address):
    return [program("pocketbase"), "serve", f"--dir={directory}", f"--migrationsDir={ROOT}/tests/files/pocketbase", f"--http={address}"]


def kine(directory, address):
    database = f"sqlite://{directory}/state.db?_journal_mode=WAL&_busy_timeout=30000&_synchronous=NORMAL&_txlock=immediate"
    return [program("kine"), f"--listen-address={address}", f"--endpoint={database}", "--metrics-bind-address=0"]


class Link:
    """The network between a wrapper and its member. A cut direction keeps its bytes, and delivers them late."""

    def __init__(self, host):
        self.requests, self.responses = threading.Event(), threading.Event()
        self.heal()
        self.server = socket.create_server((host, PROXY))
        threading.Thread(target=self.accept, args=(host,), daemon=True).start()

    def heal(self):
        self.requests.set()
        self.responses.set()

    def close(self):
        self.heal()
        self.server.shutdown(socket.SHUT_RDWR)
        self.server.close()

    def accept(self, host):
        with contextlib.suppress(OSError):
            while True:
                client = self.server.accept()[0]
                with contextlib.suppress(ConnectionError):
                    member = socket.create_connection((host, 2379))
                    for ends in ((client, member, self.requests), (member, client, self.responses)):
                        ends[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        threading.Thread(target=self.copy, args=ends, daemon=True).start()
                del client

    @staticmethod
    def copy(source, target, is_open):
        with contextlib.suppress(OSError):
            while (data := source.recv(1 << 16)) and is_open.wait():
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


class Host:
    def __init__(self, site, member, command, flags, is_linked):
        self.site, self.member, self.ip, self.command, self.flags = site, member, member.host, command, list(flags)
        self.directory, self.socket = site.folder / f"files-{self.ip}", site.folder / f"{self.ip}.socket"
        self.link = Link(self.ip) if is_linked else None
        self.wrapper = None

    def elect(self):
        flags = [f"--endpoint={self.ip}:{PROXY if self.link else 2379}", f"--value={self.ip}", f"--files={self.directory}"]
        command = self.command(self.directory, f"{self.ip}:{INNER}")
        return [OUTRIGGER, "elect", "job", *flags, f"--gate={self.ip}:{OUTER}:{INNER}", *(flag.format(self) for flag in self.flags), "--", *command]

    def start(self, prefix=()):
        """Starts what does not run."""
        if not self.member.process.is_running():
            self.member.process = self.site.start(self.ip, self.member.process.child.args)
        if not (self.wrapper and self.wrapper.is_running()):
            self.wrapper = self.site.start(f"wrapper-{self.ip}", [*prefix, *self.elect()])

    def program_pid(self):
        watchdog = child_of(self.wrapper.child.pid, "watchdog")
        return watchdog and child_of(watchdog)

    def is_serving(self):
        with contextlib.suppress(OSError), socket.create_connection((self.ip, INNER), 1), socket.create_connection((self.ip, OUTER), 1):
            return True
        return False

    def report(self):
        return json.loads(direct(self.socket, "ReportFiles"))


class Hosts:
    def __init__(self, site, command, *flags, size=3, member_flags=(), is_linked=False):
        self.site, self.members = site, site.members(size, *member_flags, found=True)
        self.all = [Host(site, member, command, flags, is_linked) for member in self.members]
        self.exports = (site.folder / f"export-{number}" for number in itertools.count())

    def start(self):
        for host in self.all:
            host.start()
        return self.leader()

    def election(self):
        """The token and the value of the key that leads."""
        found = self.outrigger("get", "--prefix", "job/", "--sort-by=create", "--limit=1", "-o", "json", code=None)
        keys = json.loads(found.stdout)["kvs"] if found.returncode == 0 else []
        return (keys[0]["create_revision"], keys[0]["value"]) if keys else (0, None)

    def leader(self, after=0):
        """The host that serves, with a higher token than `after`."""

        def find():
            token, ip = self.election()
            return next((host for host in self.all if host.ip == ip and token > after and host.is_serving()), None)

        return until("a leader that serves", find)

    def outrigger(self, *words, code=0, **options):
        endpoints = ",".join(f"{member.host}:2379" for member in self.members)
        done = subprocess.run([OUTRIGGER, f"--endpoints={endpoints}", *words], capture_output=True, timeout=600, **options)
        done.error = done.stderr.decode()
        assert code is None or done.returncode == code, done.error
        return done

    def files(self, verb, *words, **options):
        return self.outrigger("files", verb, "--election=job", *words, **options)

    def export(self, *flags):
        directory = next(self.exports)
        self.files("export", directory, *flags)
        return directory

    def check_integrity(self):
        directory = self.export()
        databases = list(directory.glob("*.db"))
        assert databases
        for database in databases:
            assert run(["sqlite3", database, "PRAGMA integrity_check"]) == "ok"
        return directory

    def strike(self, fault, rng):
        """Causes a fault at the leader, and repairs it. All but `hiccup` and `member` last until another run has begun."""
        leader = self.leader()
        token = self.election()[0]
        wrapper, member, main = leader.wrapper.child.pid, leader.member.process.child.pid, leader.program_pid()
        others = [host.member.process.child.pid for host in self.all if host is not leader]
        frozen = {"freeze": [wrapper, main, member], "freeze-wrapper": [wrapper], "quorum": others}.get(fault, [])
        for pid in filter(None, frozen):
            os.kill(pid, signal.SIGSTOP)
        if fault in ("kill", "kill-host", "lose-directory"):
            leader.wrapper.kill()
        if fault in ("kill-host", "member"):
            leader.member.process.kill()
        if fault in ("crash", "stop") and main:
            os.kill(*((main, signal.SIGKILL) if fault == "crash" else (wrapper, signal.SIGTERM)))
        if fault in ("partition", "hiccup"):
            rng.choice([leader.link.requests, leader.link.responses]).clear()
        if fault == "revoke":
            self.outrigger("del", json.loads(self.outrigger("get", "--prefix", "job/", "--sort-by=create", "-o", "json").stdout)["kvs"][0]["key"])
        if fault == "quorum":
            until("the program to be stopped", lambda: not leader.program_pid())
        elif fault in ("hiccup", "member"):
            time.sleep(rng.random() * 1.3)
        else:
            self.leader(after=token)
        for pid in filter(None, frozen):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
        leader.link.heal()
        if fault in ("crash", "stop"):
            until("the wrapper to exit", lambda: not leader.wrapper.is_running() or not main)
        if fault == "lose-directory":
            shutil.rmtree(leader.directory)
        self.start()

    def close(self):
        for host in self.all:
            if host.link:
                host.link.close()


def request(connection, method, path, body=None, headers=None):
    connection.request(method, path, body, headers or {})
    response = connection.getresponse()
    return response.status, response.read()


def create_note(connection, text, upload=None):
    """Returns the record, or None if PocketBase has refused."""
    boundary = "b" * 40
    parts = [f'--{boundary}\r\nContent-Disposition: form-data; name="text"\r\n\r\n{text}\r\n'.encode()]
    if upload:
        parts += [f'--{boundary}\r\nContent-Disposition: form-data; name="upload"; filename="a.bin"\r\n\r\n'.encode(), upload, b"\r\n"]
    body = b"".join([*parts, f"--{boundary}--\r\n".encode()])
    status, response = request(connection, "POST", NOTES, body, {"Content-Type": f"multipart/form-data; boundary={boundary}"})
    return json.loads(response) if status == 200 else None


class NoteWriters:
    """Clients of PocketBase that try each host in turn, and remember what was acknowledged."""

    def __init__(self, hosts, port, count=4):
        self.acknowledged, self.is_done = [], False
        self.threads = [threading.Thread(target=self.write, args=(hosts, port, random.Random(seed)), daemon=True) for seed in range(count)]
        for thread in self.threads:
            thread.start()

    def write(self, hosts, port, rng):
        for host in itertools.cycle(hosts.all):
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection(host.ip, port, 2)) as connection:
                while not self.is_done:
                    upload = rng.randbytes(rng.choice([100, 100, 5000, 150_000])) if rng.random() < 0.03 else None
                    if record := create_note(connection, rng.random(), upload):
                        self.acknowledged.append((record, upload and hashlib.sha256(upload).digest()))
            if self.is_done:
                return
            time.sleep(0.02)

    def await_progress(self):
        count = len(self.acknowledged)
        until("acknowledged writes", lambda: len(self.acknowledged) > count + 20)

    def stop(self):
        self.is_done = True
        for thread in self.threads:
            thread.join(PATIENCE_SECONDS)


def lost_notes(directory, acknowledged):
    """The acknowledged records that a PocketBase directory lacks, or whose uploads it lacks."""
    rows = dict(line.split("|") for line in run(["sqlite3", directory / "data.db", "SELECT id, text FROM notes"]).splitlines())

    def is_kept(record, digest):
        upload = directory / "storage" / record["collectionId"] / record["id"] / record["upload"]
        return rows.get(record["id"]) == record["text"] and (not digest or upload.is_file() and hashlib.sha256(upload.read_bytes()).digest() == digest)

    return [record for record, digest in acknowledged if not is_kept(record, digest)]
