"""The connection to the member: what it gives is applied, what callers want is proposed."""

import logging
import math
import os
import queue
import threading
import time
import traceback

import grpc

from .protocol import Consensus, message
from .sessions import MAX_NAME_BYTES, SessionCommand, SessionResult, Sessions

log = logging.getLogger("outrigger")

MAX_COMMAND_BYTES = 1024 * 1024
PIECE_BYTES = 512 * 1024
ANSWERS_BYTES = 1024 * 1024
# A result is cut to this length, which the member reports as too large; a much longer one would end the stream.
TOO_LARGE_BYTES = 512 * 1024 + 1
PAUSE_SECONDS = 0.05
# The longest single try: gRPC takes a deadline that is too far away for one that is over.
TRY_SECONDS = 3600
# A dead member is noticed by pings, as the member notices a dead application.
OPTIONS = [
    ("grpc.max_receive_message_length", 4 * 1024 * 1024),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    # By default, pings stop after two on a quiet watch.
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.initial_reconnect_backoff_ms", 50),
    # Otherwise channels to one address share a connection.
    ("grpc.use_local_subchannel_pool", 1),
    # The member is in this pod.
    ("grpc.enable_http_proxy", 0),
]
# What another try does not change.
FINAL = {grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.UNIMPLEMENTED}


class OutcomeUnknown(Exception):
    """The time is over, and the command may or may not be applied: look at the state, or propose it again with the same key."""


class ResultLost(Exception):
    """The command is applied, and its result is not kept any more."""


def start(new, address=None):
    """Runs a state machine beside the member at `address` (OUTRIGGER_APP, or 127.0.0.1:2382).

    `new` makes one with an empty state: a class without arguments, with `apply(bytes) -> bytes`, `save() -> bytes` and `load(bytes)`. They are called by one
    thread at a time. If one of them fails, the process ends: the state may be half changed, and a new process loads it whole.
    """
    return Application(new, address or os.environ.get("OUTRIGGER_APP", "127.0.0.1:2382"))


def _deadline(timeout):
    return math.inf if timeout is None else time.monotonic() + timeout


def _seconds_left(until):
    return min(max(until - time.monotonic(), 0.001), TRY_SECONDS)


class Application:
    """A running state machine."""

    def __init__(self, new, address):
        self._new = new
        # What the log has last; None for nothing, or that it is connected.
        self._said = None
        self._lock = threading.Lock()
        self._reset()
        # Calls that wait for the state machine must not be in the way of its own stream.
        self._channels = [grpc.insecure_channel(address, options=OPTIONS) for _ in range(2)]
        self._member, self._feed = map(Consensus, self._channels)
        # By process id: a forked child that reused a session would have its commands dropped as duplicates.
        self._idle = {}
        self._stopped = threading.Event()
        threading.Thread(target=self._run, name="outrigger", daemon=True).start()

    def propose(self, command, key=None, timeout=10.0):
        """Has all members apply the command; returns this one's result. It is tried again for as long as there is time, and applied once.

        With a `key` of 1 to 256 bytes, as an HTTP request's Idempotency-Key, a call with the same key later, here or at another member, gives the same
        result again. `timeout` is in seconds; with None it is tried for ever.
        """
        if not isinstance(command, bytes):
            raise TypeError(f"a command is bytes, not {type(command).__name__}")
        name = key.encode() if isinstance(key, str) else key
        if name is not None and not 1 <= len(name) <= MAX_NAME_BYTES:
            raise ValueError(f"a key has 1 to {MAX_NAME_BYTES} bytes, and this one {len(name)}")
        until = _deadline(timeout)
        session, last = (name, 0) if name is not None else self._idle_session()
        while True:
            result = self._propose_in(session, last + 1, command, until)
            if result.status != SessionResult.EXPIRED:
                break
            # Not applied, and certainly never before: the session was forgotten, because so many others have begun since. A new one is known.
            if time.monotonic() + PAUSE_SECONDS >= until:
                raise TimeoutError("nothing was proposed in time: so many others propose that this session is forgotten again and again")
            time.sleep(PAUSE_SECONDS)
            session, last = (name, 0) if name is not None else (os.urandom(16), 0)
        if name is None:
            self._idle.setdefault(os.getpid(), []).append((session, last + 1))
        if result.status != SessionResult.APPLIED:
            raise ResultLost("the command was applied before, and its result is not kept any more")
        return result.data

    def _idle_session(self):
        """A session and the number of its last command. One whose last command has no answer is not used again."""
        try:
            return self._idle[os.getpid()].pop()
        except LookupError:
            return os.urandom(16), 0

    def _propose_in(self, session, sequence, command, until):
        self._wait_for_state(until)
        wrapped = SessionCommand(session=session, sequence=sequence, data=command, begun=self._sessions.begun).SerializeToString()
        if len(wrapped) > MAX_COMMAND_BYTES:
            raise ValueError(f"a command has at most 1 MiB with its key, and this one {len(wrapped)} bytes")
        may_be_applied = False
        while True:
            try:
                answer = self._member.Propose(message("ProposeRequest")(command=wrapped), timeout=_seconds_left(until))
            except ValueError as error:  # The channel is closed.
                if may_be_applied:
                    raise OutcomeUnknown("the state machine was stopped") from error
                raise
            except grpc.RpcError as error:
                may_be_applied = may_be_applied or dict(error.trailing_metadata() or ()).get("outrigger-outcome") != "not-proposed"
                is_final = error.code() in FINAL
                if is_final and not may_be_applied:
                    raise ValueError(f"the member refuses: {error.details()}") from error
                if is_final or time.monotonic() + PAUSE_SECONDS >= until:
                    if may_be_applied:
                        raise OutcomeUnknown(f"the time is over: {error.details()}") from error
                    raise TimeoutError(f"nothing was proposed in time: {error.details()}") from error
                time.sleep(PAUSE_SECONDS)
                continue
            if answer.result_too_large:
                raise ResultLost("the result has more than 512 KiB")
            result = SessionResult.FromString(answer.result)
            if result.status == SessionResult.EXPIRED and may_be_applied:
                raise OutcomeUnknown("so many others have proposed since that nobody remembers")
            return result

    def _wait_for_state(self, until):
        """Waits, once, until it is known how many sessions have begun."""
        while not self._is_replayed:
            if time.monotonic() + PAUSE_SECONDS >= until:
                raise TimeoutError(f"nothing was proposed in time: the member has not given the state yet: {self._said or 'it is on its way'}")
            time.sleep(PAUSE_SECONDS)

    def read(self, look, timeout=10.0):
        """What `look` makes of the state machine, which has all that was acknowledged before this call. `look` must not change it."""
        until = _deadline(timeout)
        while True:
            try:
                number = self._member.ReadIndex(message("ReadIndexRequest")(), timeout=_seconds_left(until)).number
                said = "the state machine is busy in `apply`, `save` or `load`"
                if self._lock.acquire(timeout=_seconds_left(until)):
                    try:
                        if self._position[0] >= number:
                            return look(self._state)
                    finally:
                        self._lock.release()
                    said = "another process is the member's application"
            except grpc.RpcError as error:
                said = error.details()
            if time.monotonic() + PAUSE_SECONDS >= until:
                raise TimeoutError(f"the state is not up to date within {timeout} s: {said}")
            time.sleep(PAUSE_SECONDS)

    def watch(self):
        """Gives who leads and who the members are, now and after each change: messages with `term`, `leader_id` and `members`. It is a hint: by the time
        that it is read, another member may lead. While the local member is unreachable, `leader_id` is 0."""
        while not self._stopped.is_set():
            leaderless = None
            try:
                for seen in self._member.Watch(message("WatchRequest")()):
                    leaderless = message("WatchResponse")()
                    leaderless.CopyFrom(seen)
                    leaderless.leader_id = 0
                    yield seen
            except grpc.RpcError as error:
                log.info("the watch goes on: %s", error.details())
            if leaderless is not None:
                yield leaderless
            self._stopped.wait(PAUSE_SECONDS)

    def stop(self):
        """Applies nothing any more."""
        self._stopped.set()
        for channel in self._channels:
            channel.close()

    def _reset(self):
        with self._lock:
            self._state, self._sessions = self._new(), Sessions()
            self._cluster, self._position = 0, (0, 0)
            self._is_replayed, self._replay_up_to = False, 0

    def _run(self):
        while not self._stopped.is_set():
            try:
                self._apply_all()
            except grpc.RpcError as error:
                if self._stopped.is_set():
                    return
                if error.details() != self._said:
                    self._said = error.details()
                    log.warning("not connected to the member, trying on: %s: %s", error.code().name, self._said)
                if error.code() == grpc.StatusCode.FAILED_PRECONDITION:
                    # The state is of another history: begin anew.
                    self._or_end(self._reset)
            except BaseException:  # Also SystemExit, which would end this thread alone.
                if self._stopped.is_set():
                    return
                traceback.print_exc()
                os._exit(1)
            self._stopped.wait(PAUSE_SECONDS)

    def _or_end(self, do, *given):
        """Calls what uses the state machine. If it fails, this process ends, also if the error is one of gRPC: the state may be half changed."""
        try:
            do(*given)
        except BaseException:
            if self._stopped.is_set():
                raise
            traceback.print_exc()
            os._exit(1)

    def _apply_all(self):
        """Takes what the member gives until the stream breaks."""
        answers, request = queue.SimpleQueue(), message("ApplyRequest")
        number, term = self._position
        hello = {"cluster_id": self._cluster if number else 0, "position": number, "position_term": term}
        answers.put(request(hello=dict(hello, instance=f"{os.uname().nodename}/{os.getpid()}")))
        stream = self._feed.Apply(iter(answers.get, None))
        loading = []
        try:
            for given in stream:
                self._or_end(self._take, given, loading, answers)
        finally:
            answers.put(None)
            stream.cancel()

    def _take(self, given, loading, answers):
        """Takes one message; `loading` has the pieces of a saved state that came before."""
        request, kind = message("ApplyRequest"), given.WhichOneof("kind")
        if kind == "welcome":
            self._cluster, self._replay_up_to = given.welcome.cluster_id, given.welcome.replay_up_to
            if self._said is not None:
                log.warning("connected to the member")
            self._said = None
        elif kind == "commands":
            for batch in self._apply(given.commands.commands):
                answers.put(request(answers={"answers": batch}))
        elif kind == "load_snapshot":
            loading.append(given.load_snapshot.data)
            if given.load_snapshot.last:
                self._load(b"".join(loading), given.load_snapshot)
                loading.clear()
                answers.put(request(answers={"answers": [{"number": self._position[0]}]}))
        elif kind == "take_snapshot":
            with self._lock:
                saved = self._sessions.save(self._state.save())
            threading.Thread(target=self._save, args=(given.take_snapshot.save, saved), daemon=True).start()
        self._is_replayed = self._is_replayed or self._position[0] >= self._replay_up_to

    def _apply(self, commands):
        """Applies commands; gives their answers in messages that are not too large."""
        batch, size = [], 0
        for command in commands:
            with self._lock:
                try:
                    result = self._sessions.apply_bytes(command.data, self._state.apply)
                except Exception:
                    log.critical("command %d cannot be applied: this process ends, and the next one gets it again", command.number)
                    raise
                self._position = (command.number, command.term)
            result = result.SerializeToString()[:TOO_LARGE_BYTES]
            if batch and size + len(result) > ANSWERS_BYTES:
                yield batch
                batch, size = [], 0
            batch.append({"number": command.number, "result": result})
            size += len(result)
        yield batch

    def _load(self, saved, at):
        with self._lock:
            state = self._new()
            self._sessions, own = Sessions.load(saved)
            state.load(own)
            self._state, self._position = state, (at.number, at.term)

    def _save(self, save, saved):
        request = message("SaveSnapshotRequest")
        pieces = [saved[at : at + PIECE_BYTES] for at in range(0, len(saved), PIECE_BYTES)] or [b""]
        requests = [
            request(save=save, data=piece, last=number == len(pieces), total_bytes=len(saved)) for number, piece in enumerate(pieces, 1)
        ]
        try:
            self._feed.SaveSnapshot(iter(requests))
        except (grpc.RpcError, ValueError) as error:
            # The member asks again, or another one's application.
            log.warning("the state is not saved: %s", error)
