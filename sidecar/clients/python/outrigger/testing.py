"""Tests a state machine for determinism without a cluster, from pytest or unittest.

    def test_seats_are_deterministic():
        outrigger.testing.check(Seats, [b"book ann", b"book bob", b"cancel ann"])
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from typing import Any

from .options import Options
from .protocol import message
from .sessions import SessionCommand
from .testing_process import ProcessFailed, ReplicaProcess

__all__ = ["Divergence", "ReplicaFailed", "check"]

SEED_VARIABLE = "OUTRIGGER_TEST_SEED"
_START_MILLIS = 1_700_000_000_000
# About how often replica 1, and each later replica, loads a state in a long run.
_FREQUENT_LOADS, _RARE_LOADS = 100, 20


class Divergence(AssertionError):
    """Replicas disagree. `number` counts commands from 1, `kind` is "result" or "state", and `replicas` are two that differ."""

    number: int
    command: bytes
    kind: str
    replicas: tuple[int, int]
    seed: int


class ReplicaFailed(AssertionError):
    """A method of the state machine is missing, raised an exception or hung. `number` is the last command that was started."""

    number: int
    seed: int


def check(
    new: Callable[[], Any],
    commands: Iterable[bytes],
    *,
    replicas: int = 3,
    seed: int | None = None,
    compare_saves: bool = False,
    **start_options: Any,
) -> list[bytes]:
    """Applies the commands to several replicas and returns the results. Raises `Divergence` at the first difference.

    Each replica is a process with its own PYTHONHASHSEED and an empty DATA_DIR, so `new` must be defined at module level (or be a
    `functools.partial` of such a class). Replica 0 never loads. The others load saved states at random points, and durable ones also restart.

    Results are compared after every command, and so are digests if the machine has `digest`. Set `compare_saves` to compare saved bytes too, if
    equal states save equal bytes. `seed` (default: OUTRIGGER_TEST_SEED, or random) fixes the hash seeds, the contexts and the loads.

    `start_options` are the options that the program passes to `outrigger.start`, such as `digest=False`.
    """
    options = Options(**start_options)
    commands = list(commands)
    if wrong := [command for command in commands if not isinstance(command, bytes)]:
        raise TypeError(f"a command is bytes, not {type(wrong[0]).__name__}")
    if replicas < 2:
        raise ValueError(f"comparing needs at least 2 replicas, not {replicas}")
    if seed is None:
        seed = int(os.environ.get(SEED_VARIABLE) or random.SystemRandom().getrandbits(32))
    run = _Run(commands, seed, compare_saves)
    try:
        with ExitStack() as stack:
            hash_seeds = run.random.sample(range(1, 1 << 32), replicas)
            return run.play([stack.enter_context(ReplicaProcess(new, index, hash_seed, options)) for index, hash_seed in enumerate(hash_seeds)])
    except ProcessFailed as error:
        failure = ReplicaFailed(f"{run.where()}: {error}\n{run.how_to_repeat()}")
        failure.number, failure.seed = run.number, seed
        raise failure from None


class _Run:
    def __init__(self, commands: list[bytes], seed: int, compare_saves: bool) -> None:
        self.random = random.Random(seed)
        self.number = 0
        self._commands, self._seed, self._compare_saves = commands, seed, compare_saves
        self._processes: Sequence[ReplicaProcess] = ()
        # By replica: the command after which it last loaded a state.
        self._loaded: dict[int, int] = {}

    def play(self, processes: Sequence[ReplicaProcess]) -> list[bytes]:
        self._processes = processes
        self._ask_all("create")
        self._reload_some()
        results, time_millis = [], _START_MILLIS
        for data in self._commands:
            self.number += 1
            # Consecutive commands often have the same timestamp in a cluster.
            time_millis += self.random.choice((0, self.random.randrange(1000)))
            wrapped = SessionCommand(session=b"test", sequence=self.number, data=data).SerializeToString()
            command = message("Command")(number=self.number, term=1, data=wrapped, time_millis=time_millis, seed=self.random.getrandbits(64))
            results.append(self._agreed("result", self._ask_all("apply", command.SerializeToString())))
            self._reload_some()
        return results

    def where(self) -> str:
        return f"at command {self.number} ({_shorten(self._command())})" if self.number else "before the first command"

    def how_to_repeat(self) -> str:
        return f"Repeat this run with seed={self._seed} or {SEED_VARIABLE}={self._seed}."

    def _command(self) -> bytes:
        return self._commands[self.number - 1] if self.number else b""

    def _ask_all(self, *request: Any) -> list[Any]:
        for process in self._processes:
            process.send(*request)
        return [process.receive() for process in self._processes]

    def _reload_some(self) -> None:
        """Compares states before the loads, which could hide a difference, and after them."""
        self._compare_states()
        count = max(len(self._commands), 1)
        for index, process in enumerate(self._processes[1:], 1):
            chance = _FREQUENT_LOADS / count if index == 1 else min(0.3, _RARE_LOADS / count)
            if self.random.random() < chance or self.number == len(self._commands):
                source = process if index == 1 else self.random.choice(self._processes)
                saved, may_restart = source.ask("save"), self.random.random() < 0.5
                if not (may_restart and process.ask("restart", self.number)):
                    process.ask("load", saved, self.number)
                self._loaded[index] = self.number
        if self.number in self._loaded.values():
            self._compare_states()

    def _compare_states(self) -> None:
        self._agreed("state", self._ask_all("digest"))
        if self._compare_saves:
            self._agreed("state", self._ask_all("save_data"))

    def _agreed(self, kind: str, values: list[Any]) -> Any:
        other = next((index for index, value in enumerate(values) if value != values[0]), None)
        if other is None:
            return values[0]
        lines = [f"replicas 0 and {other} differ in their {kind} {self.where()}:"]
        for index, process in enumerate(self._processes):
            loaded = f"last loaded after command {self._loaded[index]}" if index in self._loaded else "never loaded"
            lines.append(f"  replica {index} (PYTHONHASHSEED={process.hash_seed}, {loaded}): {_shorten(values[index])}")
        lines.append("Look for set order, hash(), clocks or randomness in `apply`, and for state that `save` or `load` leaves out.")
        divergence = Divergence("\n".join([*lines, self.how_to_repeat()]))
        divergence.number, divergence.command, divergence.kind = self.number, self._command(), kind
        divergence.replicas, divergence.seed = (0, other), self._seed
        raise divergence


def _shorten(value: bytes) -> str:
    return repr(value) if len(value) <= 200 else f"{value[:200]!r}... ({len(value)} bytes)"
