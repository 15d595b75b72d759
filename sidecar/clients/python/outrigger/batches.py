"""Sends concurrent proposals in batches on one stream. A batch is whatever is queued, so no proposal waits for another.

A proposal that the stream has not sent becomes a unary call. That reports connection errors exactly.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import queue
import threading
import time
from collections import OrderedDict, defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import grpc

from .protocol import message

# The member's limit for one stream. Further proposals wait in the queue.
MAX_IN_FLIGHT = 1024
# A larger command gains little from a batch, and would delay the others.
MAX_BATCHED_BYTES = 16 * 1024
# A message takes no further command once it has this size.
MESSAGE_BYTES = 256 * 1024
# A stream needs three threads, so an unused one is closed.
IDLE_SECONDS = 1
# How long proposals are unary calls after a stream has failed.
REOPEN_SECONDS = 1
JOIN_SECONDS = 5
# How late a timeout may be, so that proposals can share a timer.
TIMER_SECONDS = 0.005

ProposalBatch, OutcomeBatch = message("ProposalBatch"), message("OutcomeBatch")
_CODES = {code.value[0]: code for code in grpc.StatusCode}
# The streams of this process whose threads are running.
_streams: set[Stream] = set()


class Failed(grpc.RpcError):
    """The error that a unary call would have raised."""

    def __init__(self, code: grpc.StatusCode, details: str, outcome: str) -> None:
        super().__init__(code, details, outcome)

    def code(self) -> grpc.StatusCode:
        return self.args[0]

    def details(self) -> str:
        return self.args[1]

    def trailing_metadata(self) -> list[tuple[str, str]]:
        return [("outrigger-outcome", self.args[2])]


class SharedTimer:
    """Completes the futures of one event loop together, which is cheaper than a timer for each."""

    def __init__(self, loop: asyncio.AbstractEventLoop, when: float) -> None:
        self.loop, self.when = loop, when
        self.waiters: set[asyncio.Future[None]] = set()
        self.handle = loop.call_at(when, self._fire)

    def _fire(self) -> None:
        _complete(list(self.waiters))
        # An empty timer takes no further future.
        self.waiters.clear()


class Batched:
    """One attempt. It gives a ProposeResponse, raises `Failed`, or gives None if the caller must make a unary call."""

    __slots__ = ("stream", "command", "shrinks", "seconds", "timeout_ms", "id", "loop", "waiter", "is_done", "outcome")

    def __init__(self, stream: Stream, command: bytes, shrinks: bool, seconds: float, timeout_ms: int = 0) -> None:
        self.stream, self.command, self.shrinks, self.seconds, self.timeout_ms = stream, command, shrinks, seconds, timeout_ms
        self.id, self.is_done = 0, False
        self.loop: asyncio.AbstractEventLoop | None = None
        # A future of `loop`, or without one, a locked lock.
        self.waiter: Any = None
        self.outcome: Any = None

    def run(self) -> Any:
        self.waiter = threading.Lock()
        self.waiter.acquire()
        try:
            if self.stream.push(self):
                self.waiter.acquire(timeout=self.seconds)
        finally:
            self.stream.cancel(self)
        return self._result()

    async def run_async(self) -> Any:
        loop = self.loop = asyncio.get_running_loop()
        self.waiter = loop.create_future()
        timer, when = self.stream.timer, loop.time() + self.seconds
        if not (timer and timer.loop is loop and timer.waiters and when <= timer.when <= when + TIMER_SECONDS):
            timer = self.stream.timer = SharedTimer(loop, when + TIMER_SECONDS)
        timer.waiters.add(self.waiter)
        try:
            if self.stream.push(self):
                await self.waiter
        finally:
            timer.waiters.discard(self.waiter)
            if not timer.waiters:
                timer.handle.cancel()
            self.stream.cancel(self)
        return self._result()

    def _result(self) -> Any:
        if isinstance(self.outcome, Failed):
            raise self.outcome
        return self.outcome


class Batches:
    """The streams of one channel, of which one is open at a time."""

    def __init__(self, channel: Any) -> None:
        self._method = channel.stream_stream("/outrigger.v1.Batching/Propose", ProposalBatch.SerializeToString, OutcomeBatch.FromString)
        self._stream: Stream | None = None
        self._opening = threading.RLock()
        # One item for each running attempt. Unlike a counter, a list needs no lock.
        self.attempts: list[None] = []

    def stream_for(self, command: bytes) -> Stream | None:
        """Returns None for a unary call. A lone proposal makes one, because that passes through no other thread."""
        if len(self.attempts) < 2 or len(command) > MAX_BATCHED_BYTES:
            return None
        if self._stream is None or self._stream.is_closed:
            with self._opening:
                if self._stream is None or (self._stream.is_closed and time.monotonic() >= self._stream.reopen_at):
                    # Python starts no thread while it shuts down.
                    with suppress(RuntimeError):
                        self._stream = Stream(self._method)
        return None if self._stream is None or self._stream.is_closed else self._stream


class Stream:
    """One call of Batching.Propose. gRPC's thread sends its requests, and another thread receives."""

    def __init__(self, method: Any) -> None:
        self.is_closed, self.reopen_at = False, 0.0
        self.timer: SharedTimer | None = None
        # Reentrant, because the garbage collector may cancel an abandoned proposal on a thread that holds it.
        self._lock = threading.RLock()
        self._ids = itertools.count(1)
        # Bounded by the number of waiting callers.
        self._unsent: OrderedDict[int, Batched] = OrderedDict()
        self._in_flight: dict[int, Batched] = {}
        self._cancelled: list[int] = []
        self._is_accepted = False
        self._changed: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._sender: threading.Thread | None = None
        self._call = method(self._requests())
        self._receiver = threading.Thread(target=self._receive, name="outrigger-batches", daemon=True)
        self._receiver.start()

    def push(self, attempt: Batched) -> bool:
        with self._lock:
            if self.is_closed:
                return False
            attempt.id = next(self._ids)
            self._unsent[attempt.id] = attempt
        self._wake_sender()
        return True

    def cancel(self, attempt: Batched) -> None:
        """Fails the attempt with a timeout, unless it has ended."""
        if attempt.is_done:
            return
        with self._lock:
            if self._unsent.pop(attempt.id, None):
                attempt.outcome = Failed(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded", "not-proposed")
            elif self._in_flight.pop(attempt.id, None):
                attempt.outcome = Failed(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded", "unknown")
                self._cancelled.append(attempt.id)
                self._wake_sender()

    def close_if_idle(self) -> bool:
        with self._lock:
            if self._unsent or self._in_flight:
                return False
            self.is_closed = True
            return True

    def join(self) -> None:
        """Ends the call of a closed stream, and waits for its threads."""
        self._call.cancel()
        self._receiver.join(JOIN_SECONDS)

    def _wake_sender(self) -> None:
        if self._changed.empty():
            self._changed.put(None)

    def _requests(self) -> Iterator[Any]:
        self._sender = threading.current_thread()
        while not self.is_closed:
            try:
                self._changed.get(timeout=IDLE_SECONDS)
            except queue.Empty:
                self.close_if_idle()
            # Nothing is sent until the member accepts the stream, so a refusal leaves no proposal in doubt.
            while self._is_accepted and (batch := self._take()) is not None:
                yield batch

    def _take(self) -> Any:
        """Returns the next message, or None. Its proposals count as sent from now on."""
        batch, size = ProposalBatch(), 0
        add = batch.proposals.add
        with self._lock:
            while self._unsent and size < MESSAGE_BYTES and len(self._in_flight) < MAX_IN_FLIGHT:
                number, attempt = self._unsent.popitem(last=False)
                self._in_flight[number] = attempt
                add(id=number, command=attempt.command, shrinks=attempt.shrinks, timeout_ms=attempt.timeout_ms)
                size += len(attempt.command)
            cancelled, self._cancelled = self._cancelled, []
        batch.cancelled.extend(cancelled)
        return batch if size or cancelled else None

    def _receive(self) -> None:
        _streams.add(self)
        why = "the stream of proposals is closed"
        try:
            for batch in self._call:
                self._is_accepted = True
                self._deliver(batch.outcomes)
        except grpc.RpcError as error:
            why = error.details()
        finally:
            self._end(why)
            if self._sender:
                self._sender.join(JOIN_SECONDS)
            _streams.discard(self)

    def _deliver(self, outcomes: Any) -> None:
        ended = []
        with self._lock:
            for outcome in outcomes:
                if attempt := self._in_flight.pop(outcome.id, None):
                    if outcome.HasField("response"):
                        attempt.outcome = outcome.response
                    else:
                        error = outcome.error
                        attempt.outcome = Failed(_CODES.get(error.code, grpc.StatusCode.UNKNOWN), error.message, error.outcome)
                    ended.append(attempt)
            if self._unsent:
                self._wake_sender()
        _wake(ended)

    def _end(self, why: str) -> None:
        """Releases all callers. The stream's status code says nothing about any one proposal."""
        with self._lock:
            if not self.is_closed:
                self.reopen_at, self.is_closed = time.monotonic() + REOPEN_SECONDS, True
            unsent, in_flight = self._unsent, self._in_flight
            self._unsent, self._in_flight = OrderedDict(), {}
            for attempt in in_flight.values():
                attempt.outcome = Failed(grpc.StatusCode.UNAVAILABLE, f"the stream of proposals failed: {why}", "unknown")
        self._wake_sender()
        _wake([*unsent.values(), *in_flight.values()])


def has_open_stream() -> bool:
    """Whether this process has had concurrent proposals within the last second."""
    return bool(_streams)


def _wake(attempts: list[Batched]) -> None:
    """Wakes each event loop once, because that takes a system call."""
    futures = defaultdict(list)
    for attempt in attempts:
        attempt.is_done = True
        if attempt.loop is None:
            attempt.waiter.release()
        else:
            futures[attempt.loop].append(attempt.waiter)
    for loop, waiting in futures.items():
        with suppress(RuntimeError):  # The loop is closed, so nobody waits.
            loop.call_soon_threadsafe(_complete, waiting)


def _complete(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


def _close_idle_streams() -> None:
    """A program may fork once its calls have returned, and gRPC can crash a child that inherits an open stream."""
    for stream in _streams.copy():
        if stream.close_if_idle():
            stream.join()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_close_idle_streams, after_in_child=_streams.clear)
