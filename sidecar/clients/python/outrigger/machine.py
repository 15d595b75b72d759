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

_EPOCH = datetime.fromtimestamp(0, timezone.utc)


@dataclass(frozen=True)
class Context:
    """The second argument of `apply(self, command, context)`. It is the same on every replica and in every replay."""

    number: int
    """The command's position in the log. Numbers increase; retries leave gaps."""
    time_millis: int
    """Milliseconds since the Unix epoch. It never decreases, and is 0 below feature level 2."""
    seed: int
    """A random 64-bit number; the command's number below feature level 2. Do not use it for secrets."""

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
        """Empties the state. It is called when the state belongs to another cluster, as after a restore from a backup."""


class Methods:
    """The methods that a state machine has.

    Raises TypeError if it cannot apply commands. `missing` lists the save and load methods that it lacks.
    """

    def __init__(self, machine: object) -> None:
        self.name = type(machine).__name__
        if not _has(machine, "apply"):
            raise TypeError(f"{self.name} has no method `apply`: define apply(self, command: bytes) -> bytes")
        if inspect.iscoroutinefunction(getattr(machine, "apply", None)):
            raise TypeError(f"{self.name}.apply must not be async: it runs on a thread of its own")
        self.takes_context = self._takes_context(getattr(machine, "apply", None))
        self.ignores_context = not self.takes_context and _parameters(machine, "apply")[1:2] in (["context"], ["ctx"])
        self.offers_digest = _has(machine, "digest") and _accepts(getattr(machine, "digest", None), 0)
        self.streams_save = _streams(machine, "save_to", "writer", instead_of="save")
        self.streams_load = _streams(machine, "load_from", "reader", instead_of="load")
        self.is_thread_bound = getattr(machine, "thread_bound", False) is True
        self.missing = []
        if not (self.streams_save or _has(machine, "save")):
            self.missing.append("`save` (or `save_to`)")
        if not (self.streams_load or _has(machine, "load")):
            self.missing.append("`load` (or `load_from`)")

    def _takes_context(self, apply: Any) -> bool:
        """Only an `apply` that cannot be called without a context gets one, so an existing optional parameter keeps its default."""
        if not _accepts(apply, 1):
            if not _accepts(apply, 2):
                raise TypeError(f"{self.name}.apply must take (self, command) or (self, command, context)")
            return True
        # A decorator's wrapper accepts anything, and may supply further arguments itself.
        if hasattr(apply, "__wrapped__") and _accepts(apply, 2):
            second = list(inspect.signature(apply).parameters.values())[1:2]
            return any(one.name == "context" and one.default is one.empty for one in second)
        return False


def _has(machine: object, method: str) -> bool:
    return callable(getattr(machine, method, None))


def _accepts(method: Any, arguments: int) -> bool:
    try:
        inspect.signature(method, follow_wrapped=False).bind(*[None] * arguments)
    except TypeError:
        return False
    except ValueError:  # Extension methods may have no signature.
        pass
    return True


def _parameters(machine: object, method: str) -> list[str]:
    try:
        return list(inspect.signature(getattr(machine, method)).parameters)
    except ValueError:
        return []


def _streams(machine: object, method: str, parameter: str, instead_of: str) -> bool:
    """A class with `save` may have an unrelated `save_to(path)`, so the parameter's name decides if it has both."""
    return _has(machine, method) and (not _has(machine, instead_of) or _parameters(machine, method)[:1] == [parameter])
