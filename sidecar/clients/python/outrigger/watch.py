"""Follows the leader and the members across reconnects."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator
from typing import Any

import grpc

from .connection import Connection
from .protocol import message
from .steps import PAUSE_SECONDS

log = logging.getLogger("outrigger")


class Watch:
    """Yields WatchResponse messages until the connection is closed or another thread calls `cancel`."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._is_cancelled = False
        self._stream: Any = None

    def __iter__(self) -> Iterator[Any]:
        while not (self._connection.is_closed or self._is_cancelled):
            leaderless = None
            try:
                self._stream = self._connection.stub().Watch(message("WatchRequest")())
            except ValueError:  # The connection was closed just now.
                return
            try:
                if self._is_cancelled:
                    return
                for seen in self._stream:
                    leaderless = message("WatchResponse")()
                    leaderless.CopyFrom(seen)
                    leaderless.leader_id = 0
                    yield seen
            except grpc.RpcError as error:
                log.info("the watch was interrupted: %s", error.details())
            finally:
                self._stream.cancel()
            if leaderless is not None:
                yield leaderless
            time.sleep(PAUSE_SECONDS)

    def cancel(self) -> None:
        self._is_cancelled = True
        if self._stream is not None:
            self._stream.cancel()
