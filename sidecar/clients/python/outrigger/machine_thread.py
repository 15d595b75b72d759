"""The thread that creates the state machine and calls all of its methods."""

from __future__ import annotations

import queue
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, TypeVar

T = TypeVar("T")


class MachineThread:
    """Runs jobs in order.

    ThreadPoolExecutor does not fit: it refuses jobs once the main thread has returned, and delays the exit until its jobs are done.
    """

    def __init__(self) -> None:
        # Bounded by the member's window of unanswered commands and by the number of waiting readers.
        self._jobs: queue.SimpleQueue[tuple[Future[Any], Callable[[], Any]] | None] = queue.SimpleQueue()
        self._submitting, self._is_stopped = threading.Lock(), False
        self._thread = threading.Thread(target=self._run, name="outrigger", daemon=True)
        self._thread.start()

    def submit(self, job: Callable[[], T]) -> Future[T]:
        future: Future[T] = Future()
        with self._submitting:
            if self._is_stopped:
                raise ValueError("the state machine was stopped")
            self._jobs.put((future, job))
        return future

    def stop(self) -> None:
        """Ends the thread after the jobs that were already submitted."""
        with self._submitting:
            self._is_stopped = True
            self._jobs.put(None)

    def join(self) -> None:
        """Waits for the thread to end, unless a job calls this."""
        if threading.current_thread() is not self._thread:
            self._thread.join()

    def waits_for_import(self) -> bool:
        """Whether the current job waits for a module that another thread is importing."""
        frame = sys._current_frames().get(self._thread.ident or 0)
        return frame is not None and frame.f_code.co_name == "acquire" and "importlib._bootstrap" in frame.f_code.co_filename

    def _run(self) -> None:
        for future, job in iter(self._jobs.get, None):
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(job())
                except BaseException as error:
                    future.set_exception(error)
            # A read's result may refer to the state, which a load has to free.
            del future, job
