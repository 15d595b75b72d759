"""What a state machine implements, and how the library finds out which optional parts it has."""

from __future__ import annotations

import inspect
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from functools import cached_property
from random import Random
from typing import Any

from . import streaming
from .inspection import accepts, attribute, has, parameters
from .options import DEFAULTS, Options
from .versions import versioned_methods

_EPOCH = datetime.fromtimestamp(0, timezone.utc)


@dataclass(frozen=True, init=False)
class Context:
    """The second argument of `apply(self, command, context)`. It is the same on every replica and in every replay."""

    number: int
    """The command's position in the log. Numbers increase; retries leave gaps. They repeat after a restore from a backup: see `fencing_token`."""
    time_millis: int
    """Milliseconds since the Unix epoch. It never decreases, and is 0 for a stored command without a time."""
    seed: int
    """A random 64-bit number; the command's number for a stored command without a seed. Do not use it for secrets."""
    # Not a dataclass field: `repr`, `hash` and `asdict` may be part of a saved state, so their results must not change.
    version = 0
    """The application version in force at this command."""

    def __init__(self, number: int, time_millis: int, seed: int, version: int = 0) -> None:
        vars(self).update(number=number, time_millis=time_millis, seed=seed)
        if version:
            vars(self).update(version=version)

    @property
    def fencing_token(self) -> int:
        """A number that rises with every command, also across restores as long as the clocks are right. It fits an int64, but not a JSON double."""
        return (self.time_millis << 20) + self.number

    @property
    def time(self) -> datetime:
        """`time_millis` as a UTC datetime."""
        return _EPOCH + timedelta(milliseconds=self.time_millis)

    def random(self) -> Random:
        """This command's generator, seeded with `seed`. Python keeps only its `random()` method stable across versions."""
        return self._random

    @cached_property
    def _random(self) -> Random:
        return Random(self.seed)


class Durable(ABC):
    """Base class of a state machine on disk. After a restart it receives only the commands since its last `commit`.

    Changes made by `apply`, `load`, `load_from` and `reset` must stay uncommitted until `commit`. The library creates one instance per process, so
    `load` and `load_from` must replace the existing state.

    A rollback starts the old build on the same files, so keep their layout until `context.version` or the version of a load has risen.
    """

    thread_bound = True

    @abstractmethod
    def records(self) -> Mapping[bytes, bytes]:
        """Returns all committed records. They hold the library's position and idempotency keys, and are not part of a saved state."""

    @abstractmethod
    def commit(self, records: Mapping[bytes, bytes | None], is_new: bool) -> None:
        """Persists all changes since the last commit and these records atomically. None deletes a record; `is_new` deletes all others."""

    @abstractmethod
    def reset(self) -> None:
        """Empties the state. It is called when the state belongs to another cluster, as after a restore from a backup.

        A later build may have migrated the files, so drop and recreate the schema instead of deleting rows.
        """


class Methods:
    """The methods that a state machine has.

    Raises TypeError if it cannot apply commands or lacks a method that the options ask for. `missing` lists the save and load methods that it lacks.
    """

    def __init__(self, machine: object, options: Options = DEFAULTS) -> None:
        self.name = type(machine).__name__
        apply = attribute(machine, "apply")
        if not callable(apply):
            raise TypeError(f"{self.name} has no method `apply`: define apply(self, command: bytes) -> bytes")
        if inspect.iscoroutinefunction(apply):
            raise TypeError(f"{self.name}.apply must not be async: it runs on a thread of its own")
        self.takes_context = self._takes_context(apply, options.context)
        self.ignores_context = options.context is None and not self.takes_context and parameters(machine, "apply")[1:2] in (["context"], ["ctx"])
        self.streaming = streaming.choose(machine, options)
        self.versioned = versioned_methods(machine, options, self.streaming)
        has_digest = "digest" in self.versioned or (has(machine, "digest") and accepts(attribute(machine, "digest"), 0))
        self.offers_digest = options.digest is not False and has_digest
        if options.digest and not self.offers_digest:
            raise TypeError(f"digest=True needs {self.name}.digest: define digest(self) -> bytes, or leave the option out")
        self.streams_save, self.streams_load = self.streaming.saves, self.streaming.loads
        self.is_thread_bound = attribute(machine, "thread_bound") is True if options.thread_bound is None else options.thread_bound
        self.missing = []
        if not (self.streams_save or has(machine, "save")):
            self.missing.append("`save` (or `save_to`)")
        if not (self.streams_load or has(machine, "load")):
            self.missing.append("`load` (or `load_from`)")

    def _takes_context(self, apply: Any, option: bool | None) -> bool:
        """By default only an `apply` that cannot be called without a context gets one, so an existing optional parameter keeps its default."""
        if option is not None:
            if not accepts(apply, 1 + option):
                raise TypeError(f"with context={option}, {self.name}.apply must take (self, command{', context' * option})")
            return option
        if not accepts(apply, 1):
            if not accepts(apply, 2):
                raise TypeError(f"{self.name}.apply must take (self, command) or (self, command, context)")
            return True
        # A decorator's wrapper accepts anything, and may supply further arguments itself.
        if hasattr(apply, "__wrapped__") and accepts(apply, 2):
            second = list(inspect.signature(apply).parameters.values())[1:2]
            return any(one.name == "context" and one.default is one.empty for one in second)
        return False
