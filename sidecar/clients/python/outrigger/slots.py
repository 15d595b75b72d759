"""Limits how many proposals of a process run at once. Each needs a session, and each new session evicts an idempotency key."""

from __future__ import annotations

import threading
from collections import OrderedDict
from concurrent.futures import Future

from .steps import Deadline, Steps, Wait

MAX_RUNNING = 1024


class Slots:
    """A first-in, first-out semaphore that threads and event loops can share."""

    def __init__(self) -> None:
        # Reentrant, because the garbage collector may end an abandoned proposal on a thread that holds it.
        self._lock = threading.RLock()
        self._free = MAX_RUNNING
        self._waiting: OrderedDict[Future[None], None] = OrderedDict()

    def acquire(self, deadline: Deadline) -> Steps[None]:
        with self._lock:
            if self._free:
                self._free -= 1
                return
            granted: Future[None] = Future()
            self._waiting[granted] = None
        try:
            while not granted.done() and not deadline.is_over():
                yield Wait(granted, deadline.seconds_left())
            if deadline.is_over():
                raise TimeoutError(f"nothing was proposed in time: {MAX_RUNNING} earlier proposals of this process were still running")
        except BaseException:
            with self._lock:
                self._waiting.pop(granted, None)
                if granted.done():
                    self.release()
            raise

    def release(self) -> None:
        with self._lock:
            if self._waiting:
                self._waiting.popitem(last=False)[0].set_result(None)
            else:
                self._free += 1
