"""Proposes a command within a session and retries it, so that it is applied at most once."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

import grpc

from .batches import Batched
from .bulk import Bulk
from .connection import Connection, reason, trailer
from .errors import OutcomeUnknown, ResultLost, Unsupported
from .protocol import message
from .sessions import (
    APPLIED,
    EXPIRED,
    SessionCommand,
    command_digest,
    decode_result,
    key_name,
)
from .slots import Slots
from .steps import Call, Deadline, Pause, Steps

MAX_COMMAND_BYTES = 1024 * 1024
# Errors that a retry does not change.
FINAL = {grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.UNIMPLEMENTED}


class Proposal:
    """The validated arguments of `propose`."""

    def __init__(self, command: bytes, key: str | bytes | None, shrinks: bool) -> None:
        if not isinstance(command, bytes):
            raise TypeError(f"a command is bytes, not {type(command).__name__}")
        name = key_name(key)
        self.command, self.key, self.shrinks = command, name, bool(shrinks)
        self.digest = 0 if name is None else command_digest(command)


class _Terms(NamedTuple):
    """What all requests of one call share."""

    deadline: Deadline
    apply_by: Deadline
    shrinks: bool


class _Pool:
    """The slots and the idle sessions of one process."""

    def __init__(self) -> None:
        # Proposals that wait for room in the log must not block one that makes room.
        self.slots, self.shrinking_slots = Slots(), Slots()
        # Each with the last sequence number that was sent.
        self.idle: list[tuple[bytes, int]] = []

    def take_session(self) -> tuple[bytes, int]:
        try:
            return self.idle.pop()
        except IndexError:
            return os.urandom(16), 0


class Proposer:
    """`local_begun` gives the number of sessions that have begun according to this process's replica, or None if another process has the replica."""

    def __init__(self, connection: Connection, local_begun: Callable[[Deadline], Steps[int | None]] | None = None) -> None:
        self._connection, self._local_begun = connection, local_begun
        # From the latest response. A value that is too low is safe: the command expires without being applied.
        self._reported_begun = 0
        # By process ID: a forked child that reused a session would have its commands dropped as duplicates.
        self._pools: dict[int, _Pool] = {}

    def propose(self, proposal: Proposal, timeout: float | None) -> Steps[bytes]:
        self._connection.check_not_reentrant("propose")
        _check_length(len(proposal.command))
        deadline, pool = Deadline(timeout), self._pool()
        terms = _Terms(deadline, deadline.for_applying(), proposal.shrinks)
        slots = pool.shrinking_slots if proposal.shrinks else pool.slots
        count = yield from slots.acquire(len(proposal.command), terms.apply_by)
        try:
            result = yield from self._in_session(proposal, pool, terms)
        finally:
            slots.release(count)
        if result.status != APPLIED:
            raise ResultLost("the command was applied before, and its result is not kept any more")
        return result.data

    def propose_many(self, commands: Iterable[bytes], timeout: float | None, key: str | bytes | None = None) -> Steps[list[bytes]]:
        self._connection.check_not_reentrant("propose_many")
        bulk, deadline, pool = Bulk(commands, key), Deadline(timeout), self._pool()
        terms = _Terms(deadline, deadline.for_applying(), False)
        with bulk.reporting():
            count = yield from pool.slots.acquire(bulk.request_bytes, terms.apply_by)
            bulk.begin(*((b"", 0) if bulk.key else pool.take_session()))
            try:
                yield from self._apply_all(bulk, terms)
            finally:
                if not bulk.key:
                    pool.idle.append((bulk.session, bulk.offered))
                pool.slots.release(count)
            return bulk.all_results()

    def _pool(self) -> _Pool:
        process = os.getpid()
        return self._pools.get(process) or self._pools.setdefault(process, _Pool())

    def _apply_all(self, bulk: Bulk, terms: _Terms) -> Steps[None]:
        local, begun, has_expired = None, None, False
        while not bulk.is_done():
            if begun is None:
                local = (yield from self._local_begun(terms.deadline)) if self._local_begun else None
                begun = self._reported_begun if local is None else local
            if terms.apply_by.is_over() and not bulk.is_in_doubt():
                raise TimeoutError("the remaining commands were not proposed in time")
            command, *following = bulk.offer(begun)
            response, is_in_doubt = yield from self._send(command, terms, following, bulk.is_in_doubt())
            if not bulk.record(response, is_in_doubt):
                yield from _start_over(response, local is None and bulk.applied == 0, has_expired, terms.apply_by)
                begun, has_expired = None, True
                bulk.begin(os.urandom(16), 0)

    def _in_session(self, proposal: Proposal, pool: _Pool, terms: _Terms) -> Steps[Any]:
        """Returns the SessionResult. The session is reused after a failure too: replicas drop a late command once a higher number is applied."""
        session, last = (proposal.key, 0) if proposal.key else pool.take_session()
        has_expired, may_exist = False, True
        try:
            while True:
                local = (yield from self._local_begun(terms.deadline)) if self._local_begun else None
                begun = self._reported_begun if local is None else local
                command = SessionCommand(session=session, sequence=last + 1, data=proposal.command, begun=begun, digest=proposal.digest)
                if proposal.key:
                    command.is_key = True
                response, is_in_doubt = yield from self._send(command.SerializeToString(), terms)
                result = decode_result(response, is_in_doubt)
                if result.status != EXPIRED:
                    return result
                yield from _start_over(response, local is None and last == 0, has_expired, terms.apply_by)
                has_expired, session, last = True, proposal.key or os.urandom(16), 0
        except (TimeoutError, ValueError, Unsupported):
            may_exist = last > 0
            raise
        finally:
            if proposal.key is None and may_exist:
                pool.idle.append((session, last + 1))

    def _send(self, command: bytes, terms: _Terms, following: Sequence[bytes] = (), may_be_applied: bool = False) -> Steps[tuple[Any, bool]]:
        """Sends the same bytes until there is a response. Returns it, and whether one of the failed attempts may have been applied.

        `may_be_applied` says that an earlier request has left the command in doubt.
        """
        _check_length(len(command))
        is_in_doubt, why = False, ""
        while True:
            try:
                response = yield from self._attempt(command, following, terms)
                break
            except ValueError as error:  # The channel is closed.
                if may_be_applied:
                    raise OutcomeUnknown("the connection was closed by `stop` or `close`") from error
                raise
            except grpc.RpcError as error:
                if not _is_not_proposed(error):
                    may_be_applied = is_in_doubt = True
                is_too_late = error.code() == grpc.StatusCode.DEADLINE_EXCEEDED and _is_not_proposed(error) and terms.deadline.is_finite
                is_final, why = error.code() in FINAL, reason(error, why)
                if is_final and not may_be_applied:
                    raise ValueError(f"the member refuses: {error.details()}") from error
                if is_final or is_too_late or not (terms.deadline if may_be_applied else terms.apply_by).allows_retry():
                    if may_be_applied:
                        raise OutcomeUnknown(f"the time is over: {why}") from error
                    raise TimeoutError(f"nothing was proposed in time: {why}") from error
            yield Pause()
        if response.HasField("sessions_begun"):
            self._reported_begun = response.sessions_begun
        return response, is_in_doubt

    def _attempt(self, command: bytes, following: Sequence[bytes], terms: _Terms) -> Steps[Any]:
        _, stub, batches = self._connection.open()
        batches.attempts.append(None)
        try:
            if not following and (stream := batches.stream_for(command)):
                response = yield Batched(stream, command, terms.shrinks, terms.deadline.seconds_left(), terms.apply_by.timeout_ms())
                if response is not None:
                    return response
            request = message("ProposeRequest")(command=command, following=following, shrinks=terms.shrinks, timeout_ms=terms.apply_by.timeout_ms())
            return (yield Call(stub.Propose, request, terms.deadline.seconds_left()))
        finally:
            batches.attempts.pop()


def _check_length(length: int) -> None:
    if length > MAX_COMMAND_BYTES:
        raise ValueError(f"a command has at most 1 MiB with its key, and this one {length} bytes")


def _start_over(response: Any, needs_count: bool, is_repeated: bool, deadline: Deadline) -> Steps[None]:
    """Waits until a command that has expired, and so was certainly not applied, may be proposed with a newer `begun`."""
    if needs_count and not response.HasField("sessions_begun"):
        raise Unsupported("nothing was applied: this pod's replica does not report its session count: run it with a current client library")
    if not deadline.allows_retry():
        raise TimeoutError("nothing was proposed in time: so many others propose that this session is forgotten again and again")
    if is_repeated:
        yield Pause()


def _is_not_proposed(error: Any) -> bool:
    # Only the text tells that gRPC had no connection to send on. If it changes, the outcome counts as unknown, which is safe.
    was_not_sent = error.code() == grpc.StatusCode.UNAVAILABLE and (error.details() or "").startswith("failed to connect to all addresses")
    return was_not_sent or trailer(error, "outrigger-outcome") == "not-proposed"
