"""Proposals and reads are generators that yield what they wait for, so threads and asyncio share one implementation."""

from __future__ import annotations

import concurrent.futures
import math
import time
from collections.abc import Generator
from typing import Any, NamedTuple, TypeVar, Union

from .batches import Batched

PAUSE_SECONDS = 0.05
# The longest single try: gRPC takes a deadline that is too far away for one that is over.
TRY_SECONDS = 3600
MAX_TIMEOUT_MS = 2**32 - 1

T = TypeVar("T")


class Deadline:
    def __init__(self, timeout: float | None) -> None:
        self._until = math.inf if timeout is None else time.monotonic() + timeout
        self.is_finite = self._until != math.inf

    def for_applying(self) -> Deadline:
        """When the replica must have applied a command. The rest of the time is for the response."""
        seconds = self._until - time.monotonic()
        return Deadline(seconds * 0.9 if seconds < 10 else seconds - 1)

    def timeout_ms(self) -> int:
        left = (self._until - time.monotonic()) * 1000
        return 1 if left < 1 else int(left) if left < MAX_TIMEOUT_MS else MAX_TIMEOUT_MS

    def seconds_left(self) -> float:
        left = self._until - time.monotonic()
        return 0.001 if left < 0.001 else left if left < TRY_SECONDS else TRY_SECONDS

    def is_over(self) -> bool:
        return time.monotonic() >= self._until

    def allows_retry(self) -> bool:
        return time.monotonic() + PAUSE_SECONDS < self._until


class Call(NamedTuple):
    """A unary RPC. The generator receives its response or its exception."""

    method: Any
    request: Any
    seconds: float


class Wait(NamedTuple):
    """Waits until the future is done or the time is over."""

    future: concurrent.futures.Future[Any]
    seconds: float | None


class Pause:
    """Waits PAUSE_SECONDS before a retry."""


Step = Union[Batched, Call, Wait, Pause]
Steps = Generator[Step, Any, T]


def run(steps: Steps[T]) -> T:
    """Runs the steps on the calling thread."""
    try:
        step = next(steps)
        while True:
            try:
                response = _perform(step)
            except Exception as error:
                step = steps.throw(error)
            else:
                step = steps.send(response)
    except StopIteration as end:
        return end.value


def _perform(step: Step) -> Any:
    if isinstance(step, Batched):
        return step.run()
    if isinstance(step, Call):
        return step.method(step.request, timeout=step.seconds)
    if isinstance(step, Wait):
        concurrent.futures.wait([step.future], step.seconds)
    else:
        time.sleep(PAUSE_SECONDS)
    return None
