"""Limits how many proposals of a process run at once. Each needs memory, and a place in the session table."""

from __future__ import annotations

import threading
from collections import OrderedDict
from concurrent.futures import Future

from .steps import Deadline, Steps, Wait

MAX_RUNNING = 1024
# A proposal counts once more for each this many bytes.
SLOT_BYTES = 8 * 1024


class Slots:
    """A first-in, first-out semaphore that threads and event loops can share."""

    def __init__(self) -> None:
        # Reentrant, because the garbage collector may end an abandoned proposal on a thread that holds it.
        self._lock = threading.RLock()
        self._free = MAX_RUNNING
        self._waiting: OrderedDict[Future[None], int] = OrderedDict()

    def acquire(self, size: int, deadline: Deadline) -> Steps[int]:
        """Returns the count for `release`."""
        count = 1 + size // SLOT_BYTES
        with self._lock:
            if count <= self._free and not self._waiting:
                self._free -= count
                return count
            granted: Future[None] = Future()
            self._waiting[granted] = count
        try:
            while not granted.done() and not deadline.is_over():
                yield Wait(granted, deadline.seconds_left())
            if deadline.is_over():
                why = f"this client is overloaded: {MAX_RUNNING} earlier proposals, or 8 MiB of them, were still running"
                raise TimeoutError(f"nothing was proposed in time: {why}")
        except BaseException:
            with self._lock:
                self.release(count - self._waiting.pop(granted, 0))
            raise
        return count

    def release(self, count: int) -> None:
        with self._lock:
            self._free += count
            while self._waiting and next(iter(self._waiting.values())) <= self._free:
                granted, needed = self._waiting.popitem(last=False)
                self._free -= needed
                granted.set_result(None)
