"""Applies each command once, however often it is proposed.

The rules are those of all client libraries, because a state that one of them saves is loaded by another: `sidecar/clients/sessions.json` has them as examples.
"""

from collections import OrderedDict

from google.protobuf.message import DecodeError

from .protocol import message

MAX_SESSIONS = 16_384
MAX_NAME_BYTES = 256
MAX_RESULT_BYTES = 16 * 1024
MAX_RESULTS_BYTES = 1024 * 1024

Session = message("Session")
SessionCommand = message("SessionCommand")
SessionResult = message("SessionResult")
SessionState = message("SessionState")


class Known:
    """A session: its last command, and that one's result, if it is kept.

    No message of the protocol: one that lives on keeps every value that it ever had, and all of the message that it came in.
    """

    __slots__ = ("begun", "sequence", "applied", "result")

    def __init__(self, begun, sequence=0, applied=0, result=None):
        self.begun, self.sequence, self.applied, self.result = begun, sequence, applied, result


class Sessions:
    """The last command of each session, and its result."""

    def __init__(self):
        self.begun = 0
        self._applied = 0
        # By name, in the order in which they began.
        self._known = OrderedDict()
        # The names of those whose results are kept, in the order of their last commands.
        self._with_result = OrderedDict()
        self._results_bytes = 0

    def apply(self, command, apply):
        """Applies a SessionCommand, unless that was done before; returns its SessionResult."""
        name, known = command.session, self._known.get(command.session)
        if known is None:
            may_be_forgotten = command.sequence > 1 or command.begun + MAX_SESSIONS <= self.begun
            if may_be_forgotten or not 1 <= len(name) <= MAX_NAME_BYTES:
                return SessionResult(status=SessionResult.EXPIRED)
        elif command.sequence <= known.sequence:
            if command.sequence < known.sequence or known.result is None:
                return SessionResult(status=SessionResult.RESULT_GONE)
            return SessionResult(status=SessionResult.APPLIED, data=known.result)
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
        known.sequence, known.applied = command.sequence, self._applied
        self._forget_result(name, known)
        if len(data) <= MAX_RESULT_BYTES:
            self._keep_result(name, known, data)
        return SessionResult(status=SessionResult.APPLIED, data=data)

    def apply_bytes(self, command, apply):
        """The same for the bytes of a command. One that no client library has made is refused, as one without a session."""
        try:
            command = SessionCommand.FromString(command)
        except DecodeError:
            command = SessionCommand()
        return self.apply(command, apply)

    def _keep_result(self, name, known, data):
        known.result = data
        self._with_result[name] = None
        self._results_bytes += len(data)
        while self._results_bytes > MAX_RESULTS_BYTES:
            oldest = next(iter(self._with_result))
            self._forget_result(oldest, self._known[oldest])

    def _forget_result(self, name, known):
        if known.result is not None:
            self._results_bytes -= len(known.result)
            known.result = None
            del self._with_result[name]

    def save(self, data):
        """The SessionState with the application's own state, as bytes."""
        if data is None:  # Protobuf would store it as an empty state. It rejects other wrong types itself.
            raise TypeError("`save` has to return bytes, not None")
        state = SessionState(data=data, begun=self.begun, applied=self._applied)
        for name, known in self._known.items():
            state.sessions.append(Session(session=name, begun=known.begun, sequence=known.sequence, applied=known.applied, result=known.result))
        return state.SerializeToString()

    @classmethod
    def load(cls, saved):
        """The sessions of a saved state, and the application's own."""
        state, sessions = SessionState.FromString(saved), cls()
        sessions.begun, sessions._applied = state.begun, state.applied
        for saved in state.sessions:
            sessions._known[saved.session] = Known(saved.begun, saved.sequence, saved.applied)
        for saved in sorted(state.sessions, key=lambda saved: saved.applied):
            if saved.HasField("result"):
                sessions._keep_result(saved.session, sessions._known[saved.session], saved.result)
        return sessions, state.data
