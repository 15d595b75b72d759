"""A cluster of standalone sidecars on a loopback range of its own."""

from __future__ import annotations

import json
import random
import socket
import socketserver
import struct
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from processes import PATIENCE_SECONDS, Process, until

# The same claim as in tests/src/addresses.rs, so that the two suites can run at once.
CLAIM_PORT = 2369
# Proxy variables must not apply to loopback.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def claim_range() -> tuple[str, socket.socket]:
    """Returns the first three bytes of a free /24, and the socket that reserves it."""

    def claim() -> tuple[str, socket.socket]:
        network = f"127.{random.randint(64, 254)}.{random.randint(0, 255)}"
        return network, socket.create_server((f"{network}.254", CLAIM_PORT))

    return until("a free loopback range", claim)


def serve_dns(host: str, addresses: list[str]) -> socketserver.UDPServer:
    """Answers every A query with these addresses, and other queries with no records."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            query, connection = self.request
            question = query[12 : query.index(0, 12) + 5]
            found = addresses if question[-4:-2] == b"\0\1" else []
            header = query[:2] + struct.pack("!5H", 0x8580, 1, len(found), 0, 0)
            records = [struct.pack("!3HIH", 0xC00C, 1, 1, 30, 4) + socket.inet_aton(address) for address in found]
            connection.sendto(header + question + b"".join(records), self.client_address)

    server = socketserver.UDPServer((host, 0), Handler)
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    return server


class Member:
    """One sidecar, and the processes that a test has started in its pod."""

    def __init__(self, name: str, host: str, folder: Path, program: str, flags: list[str]) -> None:
        self.name, self.host, self.folder = name, host, folder
        self._program, self._flags = program, flags
        self.processes: list[Process] = []
        self.start()

    def start(self) -> None:
        ports = {"client": 2379, "peer": 2380, "http": 2381, "app": 2382}
        listen = [f"--listen-{name}={self.host}:{port}" for name, port in ports.items()]
        own = [f"--name={self.name}", f"--data-dir={self.folder / self.name}", "--exit-with-stdin"]
        self.sidecar = Process([self._program, "run", *own, *listen, *self._flags], self.folder / f"{self.name}.log", {})
        self.processes.append(self.sidecar)

    def restart(self) -> None:
        """Kills the sidecar and starts it again."""
        self.sidecar.kill()
        self.start()

    def upgrade(self, program: str, *flags: str) -> None:
        """Restarts the sidecar with another binary."""
        self._program, self._flags = program, [*self._flags, *flags]
        self.restart()

    def environment(self) -> dict[str, str]:
        """What `outrigger-local` gives an application."""
        return {"OUTRIGGER_APP": f"{self.host}:2382", "POD_NAME": self.name, "POD_IP": self.host}

    def get(self, path: str) -> str:
        with HTTP.open(f"http://{self.host}:2381{path}", timeout=PATIENCE_SECONDS) as response:
            return str(response.read().decode())

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.get("/cluster")))

    def passes_appz(self) -> bool:
        try:
            self.get("/appz")
        except urllib.error.HTTPError:
            return False
        return True

    def application(self) -> dict[str, Any]:
        """The application's part of the member's status."""
        return dict(self.status()["application"])

    def divergence(self) -> dict[str, Any] | None:
        return self.application().get("divergence")

    def metric(self, name: str) -> float:
        values = dict(line.rsplit(" ", 1) for line in self.get("/metrics").splitlines() if not line.startswith("#"))
        return float(values.get(name, 0))

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self._program, *arguments, f"--admin-endpoint={self.host}:2380", f"--timeout={PATIENCE_SECONDS}s"]
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, *arguments: str) -> str:
        """Runs a CLI command that must succeed, and returns its output."""
        done = self.cli(*arguments)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def retry(self, *arguments: str) -> str:
        """Repeats a CLI command until it succeeds, and returns its output."""

        def attempt() -> subprocess.CompletedProcess[str]:
            done = self.cli(*arguments)
            if done.returncode != 0:
                raise ChildProcessError(done.stdout)
            return done

        return until(f"`{' '.join(arguments)}` to succeed", attempt).stdout

    def save(self) -> None:
        """Has this member's replica save its state."""
        self.run("app", "save")

    def versions(self) -> dict[str, Any]:
        return dict(json.loads(self.retry("app", "version", "-o", "json")))

    def raise_version(self, version: int, *flags: str) -> None:
        """Retries, because the leader learns of a replica's change with a delay."""
        self.retry("app", "raise-version", str(version), *flags)

    def back_up(self, name: str) -> Path:
        self.run("snapshot", "save", str(self.folder / name))
        return self.folder / name


def leader_of(members: Sequence[Member]) -> Member:
    """Waits until all members name the same leader."""

    def agreed() -> Member | None:
        names = {(member.status()["leader"] or {}).get("name") for member in members}
        return next((member for member in members if names == {member.name}), None)

    return until("a leader", agreed)


class Cluster:
    def __init__(self, folder: Path, program: str, size: int, extra_flags: Sequence[str]) -> None:
        network, self._claim = claim_range()
        hosts = [f"{network}.{ordinal + 1}" for ordinal in range(size)]
        self._dns = serve_dns(f"{network}.253", hosts)
        flags = [
            "--peers-dns=peers.test",
            f"--dns-server={network}.253:{self._dns.server_address[1]}",
            f"--cluster-size={size}",
            "--wal-segment-bytes=8MiB",
            *extra_flags,
        ]
        # The first member starts last, so that it finds the others at its first attempt.
        self.members = [
            Member(f"member-{ordinal}", hosts[ordinal], folder, program, flags + ["--found"] * (ordinal == 0))
            for ordinal in reversed(range(size))
        ][::-1]

    def wait_ready(self) -> None:
        for member in self.members:
            until(f"{member.name} to be ready", lambda member=member: member.get("/readyz"))
            # Proposals are refused until the leader has set the limit.
            until(f"the limit on {member.name}", lambda member=member: member.application()["limit_bytes"])

    def close(self) -> None:
        for member in self.members:
            for process in member.processes:
                process.kill()
        self._dns.shutdown()
        self._dns.server_close()
        self._claim.close()
