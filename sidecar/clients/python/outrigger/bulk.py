"""The progress of `propose_many`, whose commands have consecutive sequence numbers of one session, or consecutive positions under one key."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from .errors import ResultLost
from .sessions import (
    APPLIED,
    EXPIRED,
    SessionCommand,
    bulk_digest,
    decode_result,
    key_name,
)

# The most that a member takes from one request.
REQUEST_COMMANDS = 32
REQUEST_BYTES = 64 * 1024
# 1 MiB, less the most that a session adds.
MAX_BYTES = 1024 * 1024 - 48


class BulkTimeoutError(TimeoutError):
    """asyncio replaces a plain TimeoutError from another thread with a copy that lacks `results`."""


class Bulk:
    def __init__(self, commands: Iterable[bytes], key: str | bytes | None = None) -> None:
        if isinstance(commands, (bytes, str)):
            raise TypeError(f"`commands` is one {type(commands).__name__} object: pass a list of bytes")
        self._commands = list(commands)
        self._results: list[bytes | None] = []
        with self.reporting():
            self.key = key_name(key)
            max_bytes = MAX_BYTES - len(self.key or b"")
            for index, command in enumerate(self._commands):
                if not isinstance(command, bytes):
                    raise TypeError(f"a command is bytes, and commands[{index}] is {type(command).__name__}")
                if len(command) > max_bytes:
                    raise ValueError(f"a command has at most {max_bytes} bytes, and commands[{index}] has {len(command)}")
        self._digest = bulk_digest(self._commands) if self.key else 0
        self.request_bytes = max([REQUEST_BYTES, *map(len, self._commands)])

    def begin(self, session: bytes, last: int) -> None:
        """Continues in this session, after its sequence number `last`."""
        self.session, self.applied, self.offered = session, last, last
        # A failed attempt may have applied the numbers up to this one, even if its retry took fewer.
        self._in_doubt = 0

    def is_done(self) -> bool:
        return len(self._results) == len(self._commands)

    def is_in_doubt(self) -> bool:
        return self.applied < self._in_doubt

    def offer(self, begun: int) -> list[bytes]:
        """The encoded commands of the next request."""
        encoded: list[bytes] = []
        first, size = len(self._results), 0
        for sequence, data in enumerate(self._commands[first : first + REQUEST_COMMANDS], self.applied + 1):
            size += len(data)
            if encoded and size > REQUEST_BYTES:
                break
            if self.key:
                position = first + len(encoded) + 1
                command = SessionCommand(data=data, begun=begun, digest=self._digest, bulk_key=self.key, bulk_position=position, is_bulk=True)
            else:
                command = SessionCommand(session=self.session, sequence=sequence, data=data, begun=begun)
            encoded.append(command.SerializeToString())
        self.offered = self.applied + len(encoded)
        return encoded

    def record(self, response: Any, is_in_doubt: bool) -> bool:
        """Takes the results of a request. Returns False if the session has expired."""
        if is_in_doubt:
            self._in_doubt = self.offered
        for each in response, *response.following:
            try:
                result = decode_result(each, self.is_in_doubt())
                if result.status == EXPIRED:
                    return False
                self._results.append(result.data if result.status == APPLIED else None)
            except ResultLost:
                self._results.append(None)
            self.applied += 1
        return True

    def all_results(self) -> list[bytes]:
        kept = [result for result in self._results if result is not None]
        if lost := len(self._results) - len(kept):
            raise ResultLost(f"all commands were applied, and {lost} of their results are lost")
        return kept

    @contextmanager
    def reporting(self) -> Iterator[None]:
        """Gives any exception the attribute `results`."""
        try:
            yield
        except Exception as error:
            if type(error) is TimeoutError:
                timeout = BulkTimeoutError(*error.args)
                vars(timeout)["results"] = self._results
                raise timeout from error.__cause__
            vars(error)["results"] = self._results
            raise
