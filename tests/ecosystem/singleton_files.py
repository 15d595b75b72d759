"""Three hosts, each with a member and a candidate of `outrigger elect --files`, and the programs that run on them."""

import base64
import contextlib
import functools
import http.client
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

from cluster import HTTP
from election import child_of, direct
from processes import PATIENCE_SECONDS, ROOT, run, until
from servers import OUTRIGGER, b64
from standby import tamper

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
    def __init__(self, hosts, member):
        self.hosts, self.site, self.member, self.ip = hosts, hosts.site, member, member.host
        self.command, self.flags = hosts.command, list(hosts.flags)
        self.directory, self.socket = self.site.folder / f"files-{self.ip}", self.site.folder / f"{self.ip}.socket"
        self.link = Link(self.ip) if hosts.is_linked else None
        self.wrapper = None

    def elect(self):
        flags = [f"--endpoint={self.ip}:{PROXY if self.link else 2379}", f"--value={self.ip}", f"--files={self.directory}"]
        flags += [f"--gate={self.ip}:{OUTER}:{INNER}"] * self.hosts.is_gated
        command = self.command(self.directory, f"{self.ip}:{INNER}")
        return [OUTRIGGER, "elect", "job", *flags, *(flag.format(self) for flag in self.flags), "--", *command]

    def start(self, prefix=()):
        """Starts what does not run."""
        if not self.member.process.is_running():
            self.member.process = self.site.start(self.ip, self.member.process.child.args)
        if not (self.wrapper and self.wrapper.is_running()):
            self.wrapper = self.site.start(f"wrapper-{self.ip}", [*self.hosts.container, *prefix, *self.elect()])

    def wrapper_pid(self):
        return child_of(self.wrapper.child.pid) if self.hosts.container else self.wrapper.child.pid

    def program_pid(self):
        wrapper = self.wrapper_pid()
        watchdog = wrapper and child_of(wrapper, "watchdog")
        return watchdog and child_of(watchdog)

    def kill(self):
        """Kills the wrapper, and waits until the program has ended too."""
        main = self.program_pid()
        send(signal.SIGKILL, self.wrapper_pid())
        self.wrapper.child.wait()
        until("the program to end", lambda: not main or not Path(f"/proc/{main}/cwd").exists())

    def is_serving(self):
        if not self.hosts.is_gated:
            return bool(self.program_pid())
        with contextlib.suppress(OSError), socket.create_connection((self.ip, INNER), 1), socket.create_connection((self.ip, OUTER), 1):
            return True
        return False

    def report(self):
        return json.loads(direct(self.socket, "ReportFiles"))


class Hosts:
    """`container` is a prefix of each wrapper's command, which runs the wrapper as its only child."""

    patience_seconds = PATIENCE_SECONDS

    def __init__(self, site, command, *flags, size=3, member_flags=(), is_linked=False, is_gated=True, container=()):
        self.site, self.members = site, site.members(size, *member_flags, found=True)
        self.command, self.flags, self.is_linked, self.is_gated, self.container = command, flags, is_linked, is_gated, container
        self.all = [Host(self, member) for member in self.members]
        self.exports = (site.folder / f"export-{number}" for number in itertools.count())
        # The host at which a fault is under way, and the member that is asked first.
        self.struck, self.asked = None, 0

    def start(self):
        for host in self.all:
            host.start()
        return self.leader()

    def candidates(self):
        """The token, the value and the key of each candidate, the leader first. After an OSError, the next call asks another member."""
        query = json.dumps({"key": b64("job/"), "range_end": b64("job0")}).encode()
        try:
            with HTTP.open(f"{self.members[self.asked].url}/v3/kv/range", query, timeout=1) as response:
                keys = json.load(response).get("kvs", [])
        except (OSError, http.client.HTTPException) as error:
            self.asked = (self.asked + 1) % len(self.members)
            raise OSError(f"no answer about the election: {error!r}") from error
        return sorted((int(key["create_revision"]), *(base64.b64decode(key[name]).decode() for name in ("value", "key"))) for key in keys)

    def election(self):
        """The token and the value of the key that leads."""
        return until("an answer about the election", lambda: self.candidates() or [(0, None)])[0][:2]

    def serving(self, after):
        """The token, the host and the key of a leader that serves, if its token is higher than `after`."""
        for token, ip, key in self.candidates()[:1]:
            for host in self.all:
                if host.ip == ip and token > after and host.is_serving():
                    return token, host, key
        # Tests that run side by side would spend much of their CPU time on asking.
        time.sleep(0.05)
        return None

    def leadership(self, after=0):
        return until("a leader that serves", lambda: self.serving(after), self.patience_seconds)

    def leader(self, after=0):
        """The host that serves, with a higher token than `after`."""
        return self.leadership(after)[1]

    def outrigger(self, *words, code=0, prefix=(), **options):
        endpoints = ",".join(f"{member.host}:2379" for member in self.members)
        done = subprocess.run([*prefix, OUTRIGGER, f"--endpoints={endpoints}", *words], capture_output=True, timeout=600, **options)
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
        """Causes a fault at the leader, repairs it, and returns that host. All but `hiccup` and `member` last until another run has begun.

        On a busy machine the leader may lose its lease, and so its program, at any moment.
        """
        token, leader, key = self.leadership()
        self.struck = leader
        wrapper, member, main = leader.wrapper_pid(), leader.member.process.child.pid, leader.program_pid()
        others = [host.member.process.child.pid for host in self.all if host is not leader]
        frozen = {"freeze": [wrapper, main, member], "freeze-wrapper": [wrapper], "quorum": others}.get(fault, [])
        send(signal.SIGSTOP, *frozen)
        if fault in ("kill", "kill-host", "lose-directory"):
            send(signal.SIGKILL, wrapper)
        if fault in ("kill-host", "member"):
            leader.member.process.kill()
        if fault in ("kill-host", "member", "freeze"):
            self.asked = (self.all.index(leader) + 1) % len(self.all)
        if fault in ("crash", "stop"):
            send(*((signal.SIGKILL, main) if fault == "crash" else (signal.SIGTERM, wrapper)))
        if fault in ("partition", "hiccup"):
            rng.choice([leader.link.requests, leader.link.responses]).clear()
        if fault == "revoke":
            self.outrigger("del", key)
        if fault == "quorum":
            until("the program to be stopped", lambda: not leader.program_pid())
        elif fault in ("hiccup", "member"):
            time.sleep(rng.random() * 1.3)
        elif fault != "crash" or main:
            self.leader(after=token)
        send(signal.SIGCONT, *frozen)
        leader.link.heal()
        if fault in ("kill", "kill-host", "lose-directory", "stop"):
            until("the wrapper to exit", lambda: not leader.wrapper.is_running())
        if fault == "crash" and main:
            # A wrapper that had already begun to stop the program stays, and is a candidate again.
            until("the wrapper to exit", lambda: not leader.wrapper.is_running() or any(it[0] > token and it[1] == leader.ip for it in self.candidates()))
        if fault == "lose-directory":
            shutil.rmtree(leader.directory)
        self.start()
        self.struck = None
        return leader

    def disturb_standby(self, rng):
        """Kills the next leader's wrapper, cuts it off, or tampers with its directory. Returns what ends that."""
        queue = until("a standby", lambda: self.candidates()[1:])
        (standby,) = (host for host in self.all if host.ip == queue[0][1])
        fault = rng.choice(["kill", "cut", "tamper", "tamper", "nothing"])
        if fault == "kill":
            standby.kill()
            standby.start()
        if fault == "cut":
            rng.choice([standby.link.requests, standby.link.responses]).clear()
        if fault == "tamper":
            # While it is frozen it cannot take over, after which the change would be a legitimate one.
            send(signal.SIGSTOP, standby.wrapper_pid())
            if self.election()[1] != standby.ip:
                tamper(standby.directory, rng)
            send(signal.SIGCONT, standby.wrapper_pid())
        return standby.link.heal

    def close(self):
        for host in self.all:
            if host.link:
                host.link.close()


def send(number, *pids):
    """Signals those of the processes that still exist."""
    for pid in filter(None, pids):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def note_form(text, upload=None):
    """The body and the headers of a request that creates a record in PocketBase."""
    boundary = "b" * 40
    parts = [f'--{boundary}\r\nContent-Disposition: form-data; name="text"\r\n\r\n{text}\r\n'.encode()]
    if upload:
        parts += [f'--{boundary}\r\nContent-Disposition: form-data; name="upload"; filename="a.bin"\r\n\r\n'.encode(), upload, b"\r\n"]
    return b"".join([*parts, f"--{boundary}--\r\n".encode()]), {"Content-Type": f"multipart/form-data; boundary={boundary}"}


def create_note(connection, text):
    """Returns the record, or None if PocketBase has refused."""
    connection.request("POST", NOTES, *note_form(text))
    response = connection.getresponse()
    body = response.read()
    return json.loads(body) if response.status == 200 else None
