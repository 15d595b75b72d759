"""Runs the member's requests on the state machine, and reports its failures."""

from __future__ import annotations

import logging
import os
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import grpc

from .changes import Changes
from .connection import Connection
from .options import DEFAULTS, Options
from .protocol import message
from .replica import Replica
from .sharing import WORK_SECONDS, Sharing
from .snapshot import Snapshot, Spool

log = logging.getLogger("outrigger")

# An Answers message is sent once its results reach this size.
ANSWERS_BYTES = 1024 * 1024
# It is also sent after this time, because its callers wait.
ANSWERS_SECONDS = 0.1
# A result is cut to this length, which the member reports as too large; a much longer one would end the stream.
TOO_LARGE_BYTES = 512 * 1024 + 1
REPORT_SECONDS = 1

ApplyRequest = message("ApplyRequest")
Send = Callable[[Any], None]


class Applier:
    """Its methods run on the machine's thread. Other threads may use `replica` while they hold `lock`."""

    def __init__(self, new: Callable[[], Any], connection: Connection, options: Options = DEFAULTS) -> None:
        self._connection, self._options = connection, options
        self.changes = Changes()
        self.lock = threading.Lock()
        with connection.blocking("`__init__`"):
            self.replica = Replica(new, options)
        # A state from disk may belong to another cluster until the member has accepted its position.
        self.is_verified = self.replica.number == 0
        # Whether the state has everything that was committed when the replica connected.
        self.is_replayed = False
        self._replay_up_to: int | None = None
        self._last_failure = ""
        self._sharing = Sharing()
        methods = self.replica.methods
        self.machine_name = methods.name.encode()[:256].decode(errors="ignore")
        if methods.missing:
            # Not an exception: such a program works until its first save or load.
            log.error("%s has no method %s: without it the cluster stops working once a saved state is needed", methods.name, " and no ".join(methods.missing))
        if methods.ignores_context:
            log.warning("%s.apply gets no context because that parameter has a default: remove the default", methods.name)
        if methods.streaming.is_assumed:
            log.warning("%s has two ways to save, and `save_to` is used: pass streaming=True or False to `start`", methods.name)

    def hello(self) -> Any:
        self.changes.set_replayed(False)
        replica = self.replica
        hello = message("AppHello")(
            instance=f"{os.uname().nodename}/{os.getpid()}",
            cluster_id=replica.cluster if replica.number else 0,
            position=replica.number,
            position_term=replica.term,
            offers_digest=replica.methods.offers_digest,
            machine=self.machine_name,
            min_version=self._options.min_version,
            version=self._options.version,
            answers_pings=True,
        )
        return ApplyRequest(hello=hello)

    def welcome(self, welcome: Any, send: Send) -> None:
        self.replica.cluster, self._replay_up_to, self.is_verified = welcome.cluster_id, welcome.replay_up_to, True
        self.replica.version = welcome.version
        self._answer([], send)

    def apply(self, commands: Any, send: Send) -> None:
        answers: list[dict[str, Any]] = []
        size, replica, total = 0, self.replica, len(commands)
        sharing = self._sharing
        # `_changing` would cost more for each command than all the rest.
        with self._connection.blocking("`apply`"):
            for count, command in enumerate(commands, 1):
                if sharing.worked_seconds >= WORK_SECONDS:
                    sharing.let_others_run()
                started = time.monotonic()
                # Only between commits: a durable machine must not be left with an open transaction.
                if not answers:
                    self._connection.check_open()
                    due = started + ANSWERS_SECONDS
                with self.lock:
                    try:
                        result, is_key_reused = replica.apply(command)
                        result = result.SerializeToString()[:TOO_LARGE_BYTES]
                        answers.append({"number": replica.number, "result": result})
                        if is_key_reused:
                            answers[-1]["key_reused"] = True
                        size += len(result)
                        ended = time.monotonic()
                        sharing.worked_seconds += ended - started
                        if count < total and size < ANSWERS_BYTES and ended < due:
                            continue
                        replica.commit()
                    except BaseException as error:
                        self._exit_unless_stopped("APPLY", command.number, error)
                        raise
                self._answer(answers, send)
                answers, size = [], 0

    def load(self, saved: Spool, last_piece: Any, send: Send) -> None:
        self._connection.check_open()
        with self._changing("LOAD", last_piece.number):
            self.replica.load(saved, last_piece.number, last_piece.term, last_piece.version)
        self._answer([{"number": last_piece.number}], send)

    def reset(self) -> None:
        self._connection.check_open()
        with self._changing("LOAD", 0):
            self.is_replayed, self._replay_up_to = False, None
            self.replica.reset()
            self.is_verified = True
        self.changes.notify()

    def save(self, save: int) -> None:
        with self._inspecting("SAVE"):
            threading.Thread(target=self._upload, args=(save, self.replica.save()), name="outrigger-save", daemon=True).start()

    def digest(self, send: Send) -> None:
        digest = b""
        with self._inspecting("DIGEST"):
            digest = self.replica.digest()
        send(ApplyRequest(digest={"number": self.replica.number, "digest": digest}))

    def pong(self, send: Send) -> None:
        # A read callback that hangs blocks commands, so it must block the response too.
        with self.lock:
            send(ApplyRequest(pong={}))

    def _answer(self, answers: list[dict[str, Any]], send: Send) -> None:
        if self._replay_up_to is not None and self.replica.number >= self._replay_up_to:
            self.is_replayed = True
            self.changes.set_replayed(True)
        if answers:
            self.changes.notify()
        send(ApplyRequest(answers={"answers": answers, "sessions_begun": self.replica.sessions.begun}))

    @contextmanager
    def _changing(self, operation: str, number: int) -> Iterator[None]:
        """Ends the process on failure. The lock stays held, so no read sees a half-changed state."""
        with self.lock, self._connection.blocking(f"`{operation.lower()}`"):
            try:
                yield
            except BaseException as error:
                self._exit_unless_stopped(operation, number, error)
                raise

    def _exit_unless_stopped(self, operation: str, number: int, error: BaseException) -> None:
        if self._connection.is_closed:
            return
        try:
            if operation == "APPLY":
                log.critical("command %d cannot be applied: this process ends, and the next one gets it again", number)
            else:
                log.critical("the state at command %d cannot be loaded: this process ends", number)
            traceback.print_exc()
            self._report(operation, number, _describe(error))
        finally:
            os._exit(1)

    @contextmanager
    def _inspecting(self, operation: str) -> Iterator[None]:
        """Logs and reports a failure. The state is unchanged, so the replica keeps serving."""
        with self.lock, self._connection.blocking(f"`{operation.lower()}`"):
            self._connection.check_open()
            try:
                yield
            except Exception as error:
                description = _describe(error)
                # Digests are requested often, so a repeated error is logged once.
                if operation == "SAVE" or self._last_failure != description:
                    log.exception("`%s` failed at command %d; the replica keeps serving", operation.lower(), self.replica.number)
                self._last_failure = description
                threading.Thread(target=self._report, args=(operation, self.replica.number, description), daemon=True).start()

    def _report(self, operation: str, number: int, description: str) -> None:
        request = message("ReportFailureRequest")(operation=operation, number=number, error=description)
        # Best effort: the error is in this process's log already.
        with suppress(grpc.RpcError, ValueError):
            self._connection.stub().ReportFailure(request, timeout=REPORT_SECONDS)

    def _upload(self, save: int, snapshot: Snapshot) -> None:
        def requests() -> Iterator[Any]:
            request, sent = message("SaveSnapshotRequest"), 0
            # gRPC's thread may ask for another piece after a failed call has closed the file.
            with suppress(ValueError):
                for piece in snapshot.pieces():
                    sent += len(piece)
                    yield request(save=save, data=piece, last=sent == snapshot.size, total_bytes=snapshot.size)
                    if sent == snapshot.size:
                        return

        try:
            self._connection.stub().SaveSnapshot(requests())
        except (grpc.RpcError, ValueError) as error:
            # The member asks this replica or another one again.
            log.warning("the state is not saved: %s", error.details() if isinstance(error, grpc.RpcError) else error)
        finally:
            snapshot.data.close()


def _describe(error: BaseException) -> str:
    """The exception and where it was raised, as valid UTF-8."""
    text = traceback.format_exception_only(type(error), error)[-1].strip()[:800]
    frames = traceback.extract_tb(error.__traceback__)
    if frames and os.path.dirname(frames[-1].filename) != os.path.dirname(__file__):
        text += f" ({os.path.basename(frames[-1].filename)}:{frames[-1].lineno})"
    return text.encode(errors="backslashreplace").decode()
