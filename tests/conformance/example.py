"""The programs of examples/, run in a member's pod and called over HTTP."""

from __future__ import annotations

import json
import tempfile
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass, field

from cluster import HTTP, Member
from processes import PATIENCE_SECONDS, Command, Process, until

NAMES = {"python": "counter", "go": "shardmap", "rust": "queue"}


@dataclass(frozen=True)
class Program:
    """A build of a language's example."""

    language: str
    command: Command
    env: Mapping[str, str] = field(default_factory=dict)


class Example:
    """A running example. It starts with an empty DATA_DIR."""

    def __init__(self, program: Program, member: Member) -> None:
        self.program, self.member, self._name = program, member, NAMES[program.language]
        env = {**member.environment(), "DATA_DIR": tempfile.mkdtemp(dir=member.folder), **program.env}
        self.process = Process(program.command, member.folder / f"{member.name}-{self._name}.log", env)
        member.processes.append(self.process)

    def _request(self, path: str, body: bytes | None = None, key: str | None = None) -> bytes:
        def attempt() -> list[bytes]:
            assert self.process.is_running(), self.process.log()
            request = urllib.request.Request(f"http://{self.member.host}:8080{path}", body, {"Idempotency-Key": key} if key else {})
            with HTTP.open(request, timeout=PATIENCE_SECONDS) as response:
                return [response.read()]

        return until(f"a response of {self._name} to {path}", attempt)[0]

    def wait_ready(self) -> None:
        self.count()
        if self._name == "shardmap":
            # It refuses collections until the leader's replica has proposed the list of members.
            until("the list of members", lambda: self.member.application()["position"] > 0)

    def add(self, key: str) -> None:
        """Adds one item, unless the key is known."""
        path, body = {"counter": ("/", "1"), "shardmap": (f"/{key}", "1"), "queue": ("/push", key)}[self._name]
        self._request(path, body.encode(), key)

    def count(self) -> int:
        state = json.loads(self._request("/"))
        return state if isinstance(state, int) else len(state)

    def restarted(self) -> Example:
        self.process.kill()
        return Example(self.program, self.member)


def assert_works(program: Program, member: Member) -> None:
    """Checks that an example applies a key once, and saves and loads its state."""
    example = Example(program, member)
    example.wait_ready()
    for key in "a", "b", "a":
        example.add(key)
    member.save()
    example = example.restarted()
    example.add("b")
    assert example.count() == 2
