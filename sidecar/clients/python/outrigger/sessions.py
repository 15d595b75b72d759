"""Applies each command once, however often it is proposed.

The rules are those of all client libraries, because a state that one of them saves is loaded by another: `sidecar/clients/sessions.json` has them as examples.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from google.protobuf.message import DecodeError

from .errors import KeyReused, OutcomeUnknown, ResultLost
from .protocol import message

MAX_SESSIONS = 16_384
MAX_NAME_BYTES = 256
MAX_RESULT_BYTES = 16 * 1024
MAX_RESULTS_BYTES = 1024 * 1024
# A durable state machine stores one record for each session, and one for the counters.
_SESSION_RECORD, _COUNTERS_RECORD = b"session/", b"sessions"

Session = message("Session")
SessionCommand = message("SessionCommand")
SessionResult = message("SessionResult")
SessionState = message("SessionState")
# Protobuf searches its descriptors on every access to an enum value.
APPLIED, EXPIRED = SessionResult.APPLIED, SessionResult.EXPIRED


def command_digest(data: bytes) -> int:
    """SessionCommand.digest for a command."""
    return int.from_bytes(hashlib.sha256(data).digest()[:8], "little") or 1


def bulk_digest(commands: Iterable[bytes]) -> int:
    """SessionCommand.digest for the commands of a bulk call."""
    digest = hashlib.sha256()
    for command in commands:
        digest.update(len(command).to_bytes(8, "little"))
        digest.update(command)
    return int.from_bytes(digest.digest()[:8], "little") or 1


def key_name(key: str | bytes | None) -> bytes | None:
    """Validates an idempotency key."""
    name = key.encode() if isinstance(key, str) else key
    if name is not None and not isinstance(name, bytes):
        raise TypeError(f"a key is str or bytes, not {type(key).__name__}")
    if name is not None and not 1 <= len(name) <= MAX_NAME_BYTES:
        raise ValueError(f"a key has 1 to {MAX_NAME_BYTES} bytes, and this one {len(name)}")
    return name


def parse_command(command: bytes) -> Any:
    """Parses a SessionCommand. Malformed bytes give one without a session, which is refused."""
    try:
        return SessionCommand.FromString(command)
    except DecodeError:
        return SessionCommand()


def decode_result(response: Any, may_be_applied: bool) -> Any:
    """The SessionResult in a ProposeResponse. It is EXPIRED only if no attempt can have been applied."""
    if response.key_reused:
        raise KeyReused("this key was first used for a different command or list, so this one was not applied: use a new key")
    if response.result_too_large:
        raise ResultLost("the result has more than 512 KiB")
    try:
        result = SessionResult.FromString(response.result)
    except DecodeError as error:
        raise ResultLost("the command was applied by a replica that does not use the client libraries' result format") from error
    if result.status == EXPIRED and may_be_applied:
        raise OutcomeUnknown("the session expired while the command was retried")
    return result


class Known:
    """A session: its last command, and that one's result, if it is kept.

    No message of the protocol: one that lives on keeps every value that it ever had, and all of the message that it came in.
    """

    __slots__ = ("begun", "sequence", "applied", "result", "digest")

    def __init__(self, begun: int, sequence: int = 0, applied: int = 0, result: bytes | None = None, digest: int = 0) -> None:
        self.begun, self.sequence, self.applied, self.result, self.digest = begun, sequence, applied, result, digest

    def to_message(self, name: bytes) -> Any:
        return Session(session=name, begun=self.begun, sequence=self.sequence, applied=self.applied, result=self.result, digest=self.digest)


class Sessions:
    """The last command of each session, and its result."""

    def __init__(self) -> None:
        self.begun = 0
        self._applied = 0
        # By name, in the order in which they began.
        self._known: OrderedDict[bytes, Known] = OrderedDict()
        # The names of those whose results are kept, in the order of their last commands.
        self._with_result: OrderedDict[bytes, None] = OrderedDict()
        self._results_bytes = 0
        # The names that changed since `take_records`; None unless the state machine is durable.
        self._changed: set[bytes] | None = None

    def is_key_reused(self, command: Any) -> bool:
        """Whether a SessionCommand repeats a sequence number with other data. Both commands must carry a digest."""
        known = self._known.get(command.session) if command.digest else None
        return known is not None and known.sequence == command.sequence and known.digest not in (0, command.digest)

    def apply(self, command: Any, apply: Callable[[bytes], bytes]) -> Any:
        """Applies a SessionCommand, unless that was done before; returns its SessionResult."""
        name = command.session
        known = self._known.get(name)
        if known is None:
            may_be_forgotten = command.sequence > 1 or command.begun + MAX_SESSIONS <= self.begun
            if may_be_forgotten or not 1 <= len(name) <= MAX_NAME_BYTES:
                return SessionResult(status=EXPIRED)
        elif command.sequence <= known.sequence:
            if command.sequence < known.sequence or known.result is None:
                return SessionResult(status=SessionResult.RESULT_GONE)
            return SessionResult(status=APPLIED, data=known.result)
        data = apply(command.data)
        if not isinstance(data, bytes):
            raise TypeError(f'`apply` has to return bytes (b"" for no result), not {type(data).__name__}')
        if known is None:
            self.begun += 1
            known = self._known[name] = Known(self.begun)
            if len(self._known) > MAX_SESSIONS:
                oldest, forgotten = self._known.popitem(last=False)
                self._forget_result(oldest, forgotten)
        self._applied += 1
        known.sequence, known.applied, known.digest = command.sequence, self._applied, command.digest
        self._forget_result(name, known)
        if len(data) <= MAX_RESULT_BYTES:
            self._keep_result(name, known, data)
        return SessionResult(status=APPLIED, data=data)

    def apply_bytes(self, command: bytes, apply: Callable[[bytes], bytes]) -> Any:
        """The same for the bytes of a command."""
        return self.apply(parse_command(command), apply)

    def _keep_result(self, name: bytes, known: Known, data: bytes) -> None:
        known.result = data
        self._with_result[name] = None
        self._results_bytes += len(data)
        while self._results_bytes > MAX_RESULTS_BYTES:
            oldest = next(iter(self._with_result))
            self._forget_result(oldest, self._known[oldest])

    def _forget_result(self, name: bytes, known: Known) -> None:
        # Every change to a session passes through here.
        if self._changed is not None:
            self._changed.add(name)
        if known.result is not None:
            self._results_bytes -= len(known.result)
            known.result = None
            del self._with_result[name]

    def to_message(self) -> Any:
        """The SessionState without the application's data."""
        return SessionState(sessions=[known.to_message(name) for name, known in self._known.items()], begun=self.begun, applied=self._applied)

    @classmethod
    def from_message(cls, state: Any) -> Sessions:
        sessions = cls()
        sessions.begun, sessions._applied = state.begun, state.applied
        for saved in sorted(state.sessions, key=lambda saved: saved.begun):
            sessions._known[saved.session] = Known(saved.begun, saved.sequence, saved.applied, digest=saved.digest)
        for saved in sorted(state.sessions, key=lambda saved: saved.applied):
            if saved.HasField("result"):
                sessions._keep_result(saved.session, sessions._known[saved.session], saved.result)
        return sessions

    def save(self, data: bytes) -> bytes:
        """The SessionState with the application's own state, as bytes. `snapshot.Snapshot` gives the same bytes without copying."""
        if data is None:  # Protobuf would store it as an empty state. It rejects other wrong types itself.
            raise TypeError("`save` has to return bytes, not None")
        state = self.to_message()
        state.data = data
        return state.SerializeToString()

    @classmethod
    def load(cls, saved: bytes) -> tuple[Sessions, bytes]:
        """The sessions of a saved state, and the application's own."""
        state = SessionState.FromString(saved)
        return cls.from_message(state), state.data

    def take_records(self, everything: bool) -> dict[bytes, bytes | None]:
        """The records that changed since the last call, or all of them. None deletes a record."""
        records = {_COUNTERS_RECORD: SessionState(begun=self.begun, applied=self._applied).SerializeToString()}
        for name in self._known if everything or self._changed is None else self._changed:
            known = self._known.get(name)
            records[_SESSION_RECORD + name] = None if known is None else known.to_message(name).SerializeToString()
        self._changed = set()
        return records

    @classmethod
    def from_records(cls, records: Mapping[bytes, bytes]) -> Sessions:
        state = SessionState.FromString(records.get(_COUNTERS_RECORD, b""))
        state.sessions.extend(Session.FromString(record) for name, record in records.items() if name.startswith(_SESSION_RECORD))
        sessions = cls.from_message(state)
        sessions._changed = set()
        return sessions
