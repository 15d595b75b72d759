"""The test kit's cluster: a log of commands, and replicas that must agree on its results and states."""

from __future__ import annotations

import os
import random
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any, NamedTuple

from .protocol import message
from .sessions import SessionCommand
from .testing_process import Build, ProcessFailed, ReplicaProcess

SEED_VARIABLE = "OUTRIGGER_TEST_SEED"
# About how often a replica loads a state in a long run.
FREQUENT_LOADS, RARE_LOADS = 100, 20
_START_MILLIS = 1_700_000_000_000


class Divergence(AssertionError):
    """Replicas disagree. `number` counts commands from 1, `kind` is "result" or "state", and `replicas` are two that differ.

    `phase` is a phase of `check_upgrade`, or empty.
    """

    number: int
    command: bytes
    kind: str
    replicas: tuple[int, int]
    seed: int
    phase: str


class ReplicaFailed(AssertionError):
    """A method of the state machine is missing, raised an exception or hung. `number` is the last command that was started."""

    number: int
    seed: int
    phase: str


class Entry(NamedTuple):
    """A Command message, and the application's bytes in it."""

    command: Any
    data: bytes


class Saved(NamedTuple):
    """A saved state, and the replica that saved it."""

    data: bytes
    number: int
    version: int
    source: str


class Run:
    def __init__(self, seed: int | None, version: int) -> None:
        self._seed = int(os.environ.get(SEED_VARIABLE) or random.SystemRandom().getrandbits(32)) if seed is None else seed
        self.random = random.Random(self._seed)
        self.version = version
        self.log: list[Entry] = []
        self.processes: list[ReplicaProcess] = []
        # What a failure reports.
        self.number, self.phase = 0, ""
        self.advice = "Look for set order, hash(), clocks or randomness in `apply`, and for state that `save` or `load` leaves out."
        self._origins: dict[ReplicaProcess, str] = {}

    @contextmanager
    def replicas(self, builds: list[Build]) -> Iterator[None]:
        """Runs an empty replica of each build, and turns the failure of one into `ReplicaFailed`."""
        try:
            with ExitStack() as stack:
                for index, hash_seed in enumerate(self.random.sample(range(1, 1 << 32), len(builds))):
                    self.processes.append(stack.enter_context(ReplicaProcess(builds[index], index, hash_seed)))
                self.ask_all("define")
                self.ask_all("create", self.version)
                yield
        except ProcessFailed as error:
            advice = f"{self.advice}\n" if self.phase in ("rollback", "restore") else ""
            failure = ReplicaFailed(f"{self._where()}: {error}\n{advice}{self._how_to_repeat()}")
            failure.number, failure.seed, failure.phase = self.number, self._seed, self.phase
            raise failure from None

    def ask_all(self, *request: Any) -> dict[ReplicaProcess, Any]:
        for process in self.processes:
            process.send(*request)
        return {process: process.receive() for process in self.processes}

    def propose(self, data: bytes) -> bytes:
        """Applies a command on all replicas, and returns their result."""
        # A rise leaves a gap in the numbers, and a session must begin with 1.
        sequence = self.number + 1 if any(not entry.command.skipped for entry in self.log) else 1
        return self._append(message("Command")(data=SessionCommand(session=b"test", sequence=sequence, data=data).SerializeToString()), data)

    def raise_version(self, version: int) -> bytes:
        self.version = version
        return self._append(message("Command")(skipped=True), b"")

    def save(self, process: ReplicaProcess) -> Saved:
        return Saved(process.ask("save"), self.number, self.version, process.name)

    def load(self, process: ReplicaProcess, saved: Saved, may_restart: bool = False) -> None:
        """With `may_restart`, a durable machine continues from its own files if they are at the same command."""
        if may_restart and process.ask("restart", saved.number, saved.version):
            self._origins[process] = f"last restarted after command {saved.number}"
        else:
            process.ask("load", saved.data, saved.number, saved.version)
            self._origins[process] = f"last loaded after command {saved.number} from {saved.source}"

    def compare_digests(self) -> list[ReplicaProcess]:
        """Returns the replicas that have no digest."""
        digests = self.ask_all("digest")
        self.compare("state", {process: digest for process, digest in digests.items() if digest is not None})
        return [process for process, digest in digests.items() if digest is None]

    def compare(self, kind: str, values: Mapping[ReplicaProcess, bytes], note: str = "") -> None:
        """Raises `Divergence` unless the values are equal."""
        if len(set(values.values())) < 2:
            return
        first = next(iter(values))
        other = next(process for process, value in values.items() if value != values[first])
        lines = [f"replicas {first.index} and {other.index} differ in their {kind} {self._where()}:"]
        for process, value in values.items():
            lines.append(f"  {process.name} (PYTHONHASHSEED={process.hash_seed}, {self._origins.get(process, 'never loaded')}): {_shorten(value)}")
        divergence = Divergence("\n".join(filter(None, [*lines, self.advice, note, self._how_to_repeat()])))
        divergence.number, divergence.command, divergence.kind = self.number, self.log[self.number - 1].data if self.number else b"", kind
        divergence.replicas, divergence.seed, divergence.phase = (first.index, other.index), self._seed, self.phase
        raise divergence

    def _append(self, command: Any, data: bytes) -> bytes:
        self.number += 1
        command.number, command.term, command.version = self.number, 1, self.version
        # Consecutive commands often have the same timestamp in a cluster.
        command.time_millis = (self.log[-1].command.time_millis if self.log else _START_MILLIS) + self.random.choice((0, self.random.randrange(1000)))
        command.seed = self.random.getrandbits(64)
        self.log.append(Entry(command, data))
        results = self.ask_all("apply", command.SerializeToString())
        self.compare("result", results)
        return results[self.processes[0]]

    def _where(self) -> str:
        phase = f'in the phase "{self.phase}" ' if self.phase else ""
        if not self.number:
            return f"{phase}before the first command"
        command, data = self.log[self.number - 1]
        return f"{phase}at command {self.number} ({f'the rise to version {command.version}' if command.skipped else _shorten(data)})"

    def _how_to_repeat(self) -> str:
        return f"Repeat this run with seed={self._seed} or {SEED_VARIABLE}={self._seed}."


def command_list(commands: Iterable[bytes]) -> list[bytes]:
    commands = list(commands)
    if wrong := [command for command in commands if not isinstance(command, bytes)]:
        raise TypeError(f"a command is bytes, not {type(wrong[0]).__name__}")
    return commands


def _shorten(value: bytes) -> str:
    return repr(value) if len(value) <= 200 else f"{value[:200]!r}... ({len(value)} bytes)"
