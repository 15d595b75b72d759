"""Proposes a command within a session and retries it, so that it is applied at most once."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

import grpc
from google.protobuf.message import DecodeError

from .batches import Batched
from .connection import Connection, reason, trailer
from .errors import KeyReused, OutcomeUnknown, ResultLost, Unsupported
from .protocol import message
from .sessions import (
    APPLIED,
    EXPIRED,
    MAX_NAME_BYTES,
    SessionCommand,
    SessionResult,
    command_digest,
)
from .slots import Slots
from .steps import Call, Deadline, Pause, Steps

MAX_COMMAND_BYTES = 1024 * 1024
# Errors that a retry does not change.
FINAL = {grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.UNIMPLEMENTED}


class Proposal:
    """The validated arguments of `propose`."""

    def __init__(self, command: bytes, key: str | bytes | None, shrinks: bool, check_key: bool) -> None:
        if not isinstance(command, bytes):
            raise TypeError(f"a command is bytes, not {type(command).__name__}")
        name = key.encode() if isinstance(key, str) else key
        if name is not None and not isinstance(name, bytes):
            raise TypeError(f"a key is str or bytes, not {type(key).__name__}")
        if name is not None and not 1 <= len(name) <= MAX_NAME_BYTES:
            raise ValueError(f"a key has 1 to {MAX_NAME_BYTES} bytes, and this one {len(name)}")
        self.command, self.key, self.shrinks = command, name, bool(shrinks)
        self.digest = command_digest(command) if check_key and name is not None else 0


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
        deadline, process = Deadline(timeout), os.getpid()
        pool = self._pools.get(process) or self._pools.setdefault(process, _Pool())
        slots = pool.shrinking_slots if proposal.shrinks else pool.slots
        yield from slots.acquire(deadline)
        try:
            result = yield from self._in_session(proposal, pool, deadline)
        finally:
            slots.release()
        if result.status != APPLIED:
            raise ResultLost("the command was applied before, and its result is not kept any more")
        return result.data

    def _in_session(self, proposal: Proposal, pool: _Pool, deadline: Deadline) -> Steps[Any]:
        """Returns the SessionResult. The session is reused after a failure too: replicas drop a late command once a higher number is applied."""
        session, last = (proposal.key, 0) if proposal.key else pool.take_session()
        has_expired, may_exist = False, True
        try:
            while True:
                local = (yield from self._local_begun(deadline)) if self._local_begun else None
                begun = self._reported_begun if local is None else local
                command = SessionCommand(session=session, sequence=last + 1, data=proposal.command, begun=begun, digest=proposal.digest)
                response, result = yield from self._send(command.SerializeToString(), proposal.shrinks, deadline)
                if result.status != EXPIRED:
                    return result
                # The command was certainly never applied, so it may start over with a newer `begun`.
                if local is None and last == 0 and not response.HasField("sessions_begun"):
                    raise Unsupported("nothing was applied: proposing without a replica needs a newer sidecar, and a newer library in the replica's process")
                if not deadline.allows_retry():
                    raise TimeoutError("nothing was proposed in time: so many others propose that this session is forgotten again and again")
                if has_expired:
                    yield Pause()
                has_expired, session, last = True, proposal.key or os.urandom(16), 0
        except (TimeoutError, ValueError, Unsupported):
            may_exist = last > 0
            raise
        finally:
            if proposal.key is None and may_exist:
                pool.idle.append((session, last + 1))

    def _send(self, command: bytes, shrinks: bool, deadline: Deadline) -> Steps[tuple[Any, Any]]:
        """Sends the same bytes until there is a response. Returns it with its SessionResult, which is EXPIRED only if no try was applied."""
        if len(command) > MAX_COMMAND_BYTES:
            raise ValueError(f"a command has at most 1 MiB with its key, and this one {len(command)} bytes")
        may_be_applied, why = False, ""
        while True:
            try:
                response = yield from self._attempt(command, shrinks, deadline)
                break
            except ValueError as error:  # The channel is closed.
                if may_be_applied:
                    raise OutcomeUnknown("the connection was closed by `stop` or `close`") from error
                raise
            except grpc.RpcError as error:
                may_be_applied = may_be_applied or not _is_not_proposed(error)
                is_final, why = error.code() in FINAL, reason(error, why)
                if is_final and not may_be_applied:
                    raise ValueError(f"the member refuses: {error.details()}") from error
                if is_final or not deadline.allows_retry():
                    if may_be_applied:
                        raise OutcomeUnknown(f"the time is over: {why}") from error
                    raise TimeoutError(f"nothing was proposed in time: {why}") from error
            yield Pause()
        if response.HasField("sessions_begun"):
            self._reported_begun = response.sessions_begun
        if response.key_reused:
            raise KeyReused("this key was first used for a different command, so this one was not applied: use a new key")
        if response.result_too_large:
            raise ResultLost("the result has more than 512 KiB")
        try:
            result = SessionResult.FromString(response.result)
        except DecodeError as error:
            raise ResultLost("the command was applied by a replica that does not use the client libraries' result format") from error
        if result.status == EXPIRED and may_be_applied:
            raise OutcomeUnknown("the session expired while the command was retried")
        return response, result

    def _attempt(self, command: bytes, shrinks: bool, deadline: Deadline) -> Steps[Any]:
        _, stub, batches = self._connection.open()
        batches.attempts.append(None)
        try:
            if stream := batches.stream_for(command):
                response = yield Batched(stream, command, shrinks, deadline.seconds_left())
                if response is not None:
                    return response
            return (yield Call(stub.Propose, message("ProposeRequest")(command=command, shrinks=shrinks), deadline.seconds_left()))
        finally:
            batches.attempts.pop()


def _is_not_proposed(error: Any) -> bool:
    # Only the text tells that gRPC had no connection to send on. If it changes, the outcome counts as unknown, which is safe.
    was_not_sent = error.code() == grpc.StatusCode.UNAVAILABLE and (error.details() or "").startswith("failed to connect to all addresses")
    return was_not_sent or trailer(error, "outrigger-outcome") == "not-proposed"
