"""Reads of the local replica and of the application version, and waiting until the replica is ready or changes."""

from __future__ import annotations

import contextvars
import os
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import grpc

from .connection import Connection, reason
from .errors import AlreadyConnected
from .feed import REMEDY, Feed
from .protocol import message
from .steps import Call, Deadline, Pause, Steps, Wait

_BUSY = "the state machine is busy in `apply`, `save` or `load`"
_STANDBY = "another process is the member's application"
_SQLITE_THREAD_ERROR = "SQLite objects created in a thread"


class Outcome(NamedTuple):
    """What a read callback returned or raised. Raising it inside a generator would turn StopIteration into RuntimeError."""

    value: Any = None
    error: Exception | None = None

    def get(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.value


def read_version(connection: Connection, timeout: float | None, feed: Feed | None = None) -> Steps[int]:
    """A linearizable read of the application version. `feed` belongs to this process's replica, if it has one."""
    connection.check_not_reentrant("version")
    deadline, why = Deadline(timeout), ""
    while True:
        try:
            index = yield Call(connection.stub().ReadIndex, message("ReadIndexRequest")(), deadline.seconds_left())
            return index.version
        except grpc.RpcError as error:
            why = (feed.unsupported if feed else None) or reason(error, why)
        if not deadline.allows_retry():
            raise TimeoutError(f"the application version is not known within {timeout} s: {why}")
        yield Pause()


class Reader:
    """Callbacks run on the caller's thread, unless the machine is bound to its own thread or the caller is an event loop."""

    def __init__(self, connection: Connection, feed: Feed, on_machine_thread: bool) -> None:
        self._connection, self._feed, self._applier = connection, feed, feed.applier
        self._on_machine_thread = on_machine_thread or feed.applier.replica.methods.is_thread_bound
        self._process = os.getpid()

    def read(self, look: Callable[[Any], Any], timeout: float | None) -> Steps[Outcome]:
        self._connection.check_not_reentrant("read")
        deadline = Deadline(timeout)
        outcome: Outcome | str = ""
        while True:
            if not self._stands_by(deadline):
                try:
                    index = yield Call(self._connection.stub().ReadIndex, message("ReadIndexRequest")(), deadline.seconds_left())
                except grpc.RpcError as error:
                    outcome = reason(error, str(outcome))
                else:
                    outcome = yield from self._look(look, partial(self._why_behind, index.number), deadline)
            if isinstance(outcome, Outcome):
                return outcome
            yield from self._pause(deadline, f"the state is not up to date within {timeout} s", outcome)

    def read_local(self, look: Callable[[Any], Any], timeout: float | None) -> Steps[Outcome]:
        self._connection.check_not_reentrant("read_local")
        deadline = Deadline(timeout)
        while True:
            outcome = _STANDBY if self._stands_by(deadline) else (yield from self._look(look, self._why_not_replayed, deadline))
            if isinstance(outcome, Outcome):
                return outcome
            yield from self._pause(deadline, f"the state is not readable within {timeout} s", outcome)

    def wait_ready(self, timeout: float | None) -> Steps[None]:
        self._connection.check_not_reentrant("wait_ready")
        deadline = Deadline(timeout)
        while True:
            self._check_replica()
            # Programs make this call to learn whether they are the second replica, and would otherwise never be told.
            if not deadline.is_finite and (refusal := self._feed.lasting_refusal()):
                raise AlreadyConnected(f"{refusal.details}. {REMEDY}")
            reason = self._feed.problem or self._why_not_replayed()
            if reason is None:
                return
            yield from self._pause(deadline, f"the state machine is not ready within {timeout} s", reason)

    def wait_for_change(self, seen: int | None, timeout: float | None) -> Steps[int]:
        self._connection.check_not_reentrant("wait_for_change")
        deadline, changes = Deadline(timeout), self._applier.changes
        # A forked child must not take the lock of `changes`, which may have been held during the fork.
        self._check_replica()
        while True:
            with changes.next_change() as change:
                self._connection.check_open()
                if changes.count != seen:
                    return changes.count
                if deadline.is_over():
                    raise TimeoutError(f"nothing changed within {timeout} s" + (f": {self._feed.problem}" if self._feed.problem else ""))
                yield Wait(change, deadline.seconds_left())

    def sessions_begun(self, deadline: Deadline) -> Steps[int | None]:
        """Waits until a proposal can be made. Returns None if it goes through the same state machine in another process."""
        while os.getpid() == self._process:
            refusal = self._feed.lasting_refusal()
            if refusal and refusal.is_same_machine:
                break
            reason = _STANDBY if self._stands_by(deadline) else self._feed.unsupported or self._why_not_replayed()
            if reason is None:
                return self._applier.replica.sessions.begun
            yield from self._pause(deadline, "nothing was proposed in time", reason)
        return None

    def _pause(self, deadline: Deadline, failure: str, why: str) -> Steps[None]:
        """Waits before a retry, or raises if there is no time for one."""
        if deadline.allows_retry():
            yield Pause()
        elif refusal := self._feed.refusal:
            raise AlreadyConnected(f"{failure}: {refusal.details}. {REMEDY}")
        else:
            raise TimeoutError(f"{failure}: {self._feed.unsupported or why or _STANDBY}")

    def _stands_by(self, deadline: Deadline) -> bool:
        """Whether a call must wait for the takeover. One without a deadline may use a state that this process already has."""
        self._check_replica()
        return deadline.is_finite and self._feed.lasting_refusal() is not None

    def _check_replica(self) -> None:
        self._connection.check_open()
        if os.getpid() != self._process:
            raise AlreadyConnected(f"the state machine runs in process {self._process}, and this forked copy of it gets no commands. {REMEDY}")

    def _why_not_replayed(self) -> str | None:
        if self._applier.is_replayed:
            return None
        return f"the member has not sent the state yet: {self._feed.problem or 'it is on its way'}"

    def _why_behind(self, number: int) -> str | None:
        if self._applier.is_verified and self._applier.replica.number >= number:
            return None
        return _STANDBY

    def _look(self, look: Callable[[Any], Any], obstacle: Callable[[], str | None], deadline: Deadline) -> Steps[Outcome | str]:
        """Runs the callback, or returns why it cannot run yet."""
        attempt = partial(self._attempt, look, obstacle, deadline)
        if not self._on_machine_thread:
            outcome = attempt()
            # The first use of the machine's sqlite3 connection shows that it is bound to the machine's thread.
            if not (isinstance(outcome, Outcome) and _SQLITE_THREAD_ERROR in str(outcome.error)):
                return outcome
        future = self._feed.thread.submit(partial(contextvars.copy_context().run, attempt))
        try:
            yield Wait(future, deadline.seconds_left())
        finally:
            is_cancelled = future.cancel()
        if is_cancelled:
            return _BUSY
        if not future.done():
            yield Wait(future, None)
        outcome = future.result()
        if isinstance(outcome, Outcome) and outcome.error is None:
            self._on_machine_thread = True
        return outcome

    def _attempt(self, look: Callable[[Any], Any], obstacle: Callable[[], str | None], deadline: Deadline) -> Outcome | str:
        if not self._applier.lock.acquire(timeout=deadline.seconds_left()):
            return _BUSY
        try:
            self._connection.check_open()
            if reason := obstacle():
                return reason
            with self._connection.blocking("a read callback"):
                try:
                    return Outcome(look(self._applier.replica.machine))
                except Exception as error:
                    return Outcome(error=error)
        finally:
            self._applier.lock.release()
