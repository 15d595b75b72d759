"""The messages of an Apply stream that gRPC has not sent yet."""

from __future__ import annotations

import queue
from collections.abc import Iterator
from typing import Any

# Each has up to 1.5 MiB of results.
MAX_MESSAGES = 4


class Outbox:
    """`put` blocks while it is full, until the stream has ended. It uses `SimpleQueue` twice, because `Queue` is many times slower."""

    def __init__(self) -> None:
        self._messages: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._free: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._is_closed = False
        for _ in range(MAX_MESSAGES):
            self._free.put(None)

    def put(self, message: Any) -> None:
        """Only one thread at a time may call this."""
        if not self._is_closed:
            self._free.get()
            self._messages.put(message)

    def close(self) -> None:
        self._is_closed = True
        self._free.put(None)
        self._messages.put(None)

    def __iter__(self) -> Iterator[Any]:
        while (message := self._messages.get()) is not None:
            self._free.put(None)
            yield message
