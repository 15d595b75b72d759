"""A state machine with its sessions and position. It has no network and no locks, so the test kit runs the same code as a pod."""

from __future__ import annotations

import gc
import hashlib
import struct
from collections.abc import Callable
from typing import Any

from . import codec, snapshot
from .machine import Context, Durable, Methods
from .options import DEFAULTS, Options
from .sessions import Sessions, parse_command
from .snapshot import Snapshot, Spool
from .versions import AtVersion

MAX_DIGEST_BYTES = 1024
# The cluster ID, and the number and term of the last command.
_POSITION_RECORD, _POSITION = b"position", struct.Struct(">QQQ")


class Replica:
    """After an exception from `apply`, `commit`, `load` or `reset` the state may be half changed and must not be used."""

    def __init__(self, new: Callable[[], Any], options: Options = DEFAULTS) -> None:
        self._new = new
        self.machine = new()
        self.methods = Methods(self.machine, options)
        self.is_durable = isinstance(self.machine, Durable)
        self.sessions = Sessions()
        self.cluster = self.number = self.term = 0
        # The application version in force. A durable machine does not store it, because the member sends it with each Welcome.
        self.version = 0
        if self.is_durable:
            records = self.machine.records()
            if _POSITION_RECORD in records:
                self.cluster, self.number, self.term = _POSITION.unpack(records[_POSITION_RECORD])
            self.sessions = Sessions.from_records(records)

    def apply(self, command: Any) -> tuple[Any, bool]:
        """Applies a Command. Returns its SessionResult, and whether its key belongs to another command."""

        def with_context(data: bytes) -> bytes:
            return self.machine.apply(data, Context(command.number, command.time_millis, command.seed or command.number, command.version))

        wrapped = parse_command(command.data)
        is_key_reused = self.sessions.is_key_reused(wrapped)
        result = self.sessions.apply(wrapped, with_context if self.methods.takes_context else self.machine.apply)
        self.number, self.term, self.version = command.number, command.term, command.version
        return result, is_key_reused

    def commit(self, is_new: bool = False) -> None:
        """Persists a durable machine's state together with the position and the sessions."""
        if self.is_durable:
            records = self.sessions.take_records(everything=is_new)
            records[_POSITION_RECORD] = _POSITION.pack(self.cluster, self.number, self.term)
            self.machine.commit(records, is_new)

    def digest(self) -> bytes:
        digest = self._at_version(self.machine).digest()
        digest = digest.encode() if isinstance(digest, str) else codec.as_bytes(digest, "digest")
        return digest if len(digest) <= MAX_DIGEST_BYTES else hashlib.sha256(digest).digest()

    def save(self) -> Snapshot:
        streaming = self.methods.streaming
        data = codec.save(self._at_version(self.machine), streaming)
        return Snapshot(self.sessions, data, streaming.method, streaming.needs_record)

    def load(self, saved: Spool, number: int, term: int, version: int = 0) -> None:
        """Replaces the state, and closes `saved`."""
        self.version = version
        try:
            self.sessions, span, method = snapshot.parse(saved)
            streams = self.methods.streaming.streams_load_of(method)
            codec.load(self._at_version(self.machine if self.is_durable else self._renew()), streams, saved, span)
        finally:
            saved.close()
        self.number, self.term = number, term
        self.commit(is_new=True)

    def reset(self) -> None:
        """Returns to the empty state."""
        if self.is_durable:
            self.machine.reset()
        else:
            self._renew()
        self.sessions = Sessions()
        self.cluster = self.number = self.term = self.version = 0
        self.commit(is_new=True)

    def _at_version(self, machine: object) -> AtVersion:
        return AtVersion(machine, self.methods.versioned, self.version)

    def _renew(self) -> Any:
        # The old state is freed first, including its reference cycles, so that two states are never in memory together.
        self.machine = None
        if self.methods.streams_load:
            gc.collect()
        self.machine = self._new()
        return self.machine
