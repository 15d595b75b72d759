"""The suite's end of a driver: a program that exposes one library on stdin and stdout. README.md has the protocol."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import threading
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import Member
from processes import PATIENCE_SECONDS, ROOT, Command, Process, until

LANGUAGES = ("python", "go", "rust")
# Two of these trigger a save at a limit of 1 MiB.
PADDING = "p" * 40_000
PYTHON_PROGRAMS = {"python": "python/driver.py", "minimal": "minimal/main.py", "seats": "seats.py"}


@dataclass(frozen=True)
class Build:
    """The application versions that a driver declares, and its faults."""

    version: int | None = None
    min_version: int | None = None
    odd: bool = False
    fail_save: bool = False

    def environment(self) -> dict[str, str]:
        versions = {"APP_VERSION": self.version, "APP_MIN_VERSION": self.min_version}
        faults = {"DRIVER_ODD": self.odd, "DRIVER_FAIL_SAVE": self.fail_save}
        return {name: str(value) for name, value in versions.items() if value is not None} | {name: "1" for name, is_set in faults.items() if is_set}


UNDECLARED, V1, V2, V2_ONLY = Build(), Build(1), Build(2), Build(2, min_version=2)


class Failed(Exception):
    """An error of the library, or `exited` if the driver ended before it responded."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind, self.message = kind, message


def command_of(language: str) -> Command:
    if language in PYTHON_PROGRAMS:
        return [os.environ["OUTRIGGER_PYTHON"], ROOT / "tests/conformance" / PYTHON_PROGRAMS[language]]
    return [os.environ[f"OUTRIGGER_{language.upper()}_DRIVER_BIN"]]


class Driver:
    """A driver process in a member's pod. Its methods may be called from several threads."""

    def __init__(self, language: str, member: Member, mode: str = "bytes", build: Build = UNDECLARED, library: Path = ROOT) -> None:
        """`library` is the source tree that has the Python library."""
        self.language, self.member, self.mode = language, member, mode
        env = {**member.environment(), **build.environment(), "DRIVER_MODE": mode, "PYTHONPATH": str(library / "sidecar/clients/python")}
        log = member.folder / f"{member.name}-{len(member.processes)}-{language}-{mode}.log"
        self.process = Process(command_of(language), log, env, pipe_stdout=True)
        member.processes.append(self.process)
        self._ids = itertools.count(1)
        self._pending: dict[int, Future[str]] = {}
        self._lock = threading.Lock()
        self._has_exited = False
        threading.Thread(target=self._receive, daemon=True).start()

    def _receive(self) -> None:
        assert self.process.child.stdout
        for line in self.process.child.stdout:
            if not line.endswith("\n"):
                break
            response = json.loads(line)
            future = self._pending.pop(response["id"])
            if response.get("error"):
                future.set_exception(Failed(response["error"], response["message"]))
            else:
                future.set_result(response["result"])
        with self._lock:
            self._has_exited = True
            for future in self._pending.values():
                future.set_exception(Failed("exited", f"the {self.language} driver has exited"))

    def send(self, op: str, **fields: Any) -> Future[str]:
        assert self.process.child.stdin
        future: Future[str] = Future()
        with self._lock:
            if self._has_exited:
                raise Failed("exited", f"the {self.language} driver has exited")
            request = {"id": next(self._ids), "op": op, "timeout": PATIENCE_SECONDS / 2, **fields}
            self._pending[request["id"]] = future
            # `_receive` fails the request once it sees the end of the output.
            with contextlib.suppress(BrokenPipeError):
                print(json.dumps(request), file=self.process.child.stdin, flush=True)
        return future

    def call(self, op: str, **fields: Any) -> str:
        return self.send(op, **fields).result(PATIENCE_SECONDS)

    def propose(self, command: str, **fields: Any) -> str:
        return self.call("propose", command=command, **fields)

    def read(self, **fields: Any) -> str:
        return self.call("read", **fields)

    def value(self, **fields: Any) -> int:
        return int(self.read(**fields).split()[0])

    def ready(self) -> Driver:
        self.call("wait_ready")
        return self

    def version(self) -> int:
        return int(self.call("version"))

    def is_leader(self) -> bool:
        return {"true": True, "false": False}[self.call("is_leader")]

    def saves(self) -> int:
        return int(self.call("calls").split()[0])

    def loads(self) -> int:
        return int(self.call("calls").split()[1])

    def pad_until_saved(self) -> None:
        """Proposes commands that change nothing, until a saved state contains all earlier commands."""
        self.propose(PADDING)
        last = self.member.application()["last_command"]
        for _ in range(1000):
            if self.member.application()["snapshot_command"] >= last:
                return
            self.propose(PADDING)
        raise AssertionError(f"no state was saved: {self.member.application()}")

    def replaced(self, build: Build = UNDECLARED, with_sidecar: bool = False) -> Driver:
        """Kills this process, or the whole pod, and starts `build` in its place."""
        self.process.kill()
        if with_sidecar:
            self.member.restart()
        return Driver(self.language, self.member, self.mode, build)

    def kill(self) -> None:
        """Kills a replica, and waits until its member would accept the next one."""
        self.process.kill()
        until("the member to drop its replica", lambda: self.member.application()["state"] in ("absent", "crashing"))
