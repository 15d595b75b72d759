"""Lets the process's other threads run between commands that compute.

A computing `apply` holds the interpreter's lock. Another thread gets the lock only after waiting for 5 ms, and gives it back at its next system call.
One message of outcomes passes through several such calls, so the process could read only a few dozen a second. Under overload, results and refusals
then arrived after their callers' deadlines, and the calls ended as unknown.

While the machine's thread sleeps, the others pass the lock among themselves at once, and catch up in a fraction of a millisecond.
"""

from __future__ import annotations

import time

from .batches import has_open_stream

# The time for commands between two pauses.
WORK_SECONDS = 0.008
SLICE_SECONDS = 0.0002
# Other threads may have endless work of their own, so a pause is at most this share of the work before it.
MAX_SHARE = 0.1


class Sharing:
    """Used by the machine's thread alone."""

    def __init__(self) -> None:
        self.worked_seconds = 0.0
        self._thread_time: float | None = None

    def let_others_run(self) -> None:
        """Sleeps for as long as other threads use the time, if this process has concurrent proposals."""
        worked, self.worked_seconds = self.worked_seconds, 0.0
        before, self._thread_time = self._thread_time, time.thread_time()
        # A command that waited for a disk or slept has not held the lock.
        has_computed = before is not None and self._thread_time - before > worked / 4
        until = time.monotonic() + worked * MAX_SHARE
        while has_computed and has_open_stream() and time.monotonic() < until:
            used = time.process_time()
            time.sleep(SLICE_SECONDS)
            if time.process_time() - used < SLICE_SECONDS / 2:
                return
