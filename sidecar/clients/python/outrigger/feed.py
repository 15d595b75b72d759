"""Keeps the Apply stream open, and passes what arrives to the machine's thread."""

from __future__ import annotations

import contextvars
import logging
import os
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import wait
from contextlib import ExitStack
from functools import partial
from typing import Any, NamedTuple

import grpc

from .applier import Applier, Send
from .connection import Connection, trailer
from .machine_thread import MachineThread
from .options import DEFAULTS, Options
from .outbox import Outbox
from .snapshot import Spool
from .steps import PAUSE_SECONDS
from .watch import following_leadership

log = logging.getLogger("outrigger")

# A restarted process may be refused briefly, until the member notices that its predecessor is gone.
REFUSAL_GRACE_SECONDS = 1.0
IMPORT_WAIT_SECONDS = 0.5
# A refused version usually lasts until a person acts.
UNSUPPORTED_PAUSE_SECONDS = 1.0
REMEDY = "Call outrigger.start in one process of the pod, and outrigger.connect in worker processes"


class Refusal(NamedTuple):
    """Another process is connected as the member's state machine."""

    since: float
    details: str
    is_same_machine: bool


class Feed:
    def __init__(self, new: Callable[[], Any], address: str, options: Options = DEFAULTS) -> None:
        # The stream has its own connection, so that calls waiting for the state machine cannot block it.
        self._connection = Connection(address)
        # Why the stream is down; None while it is connected.
        self.problem: str | None = None
        self.refusal: Refusal | None = None
        # Why this build cannot run at the cluster's application version.
        self.unsupported: str | None = None
        self.thread = MachineThread()
        create = partial(Applier, new, self._connection, options)
        try:
            self.applier = create() if options.create_on_caller else self._create(create)
        except BaseException:
            self.thread.stop()
            raise
        threading.Thread(target=self._exit_on_error, args=(self._reconnect_forever,), name="outrigger-feed", daemon=True).start()

    def lasting_refusal(self) -> Refusal | None:
        refusal = self.refusal
        return refusal if refusal and time.monotonic() - refusal.since >= REFUSAL_GRACE_SECONDS else None

    def stop(self) -> None:
        self._connection.close()
        self.applier.changes.notify()
        self.thread.stop()
        # The caller may reopen the machine's files next.
        if self.applier.replica.is_durable:
            self.thread.join()

    def _create(self, create: Callable[[], Applier]) -> Applier:
        """Creates the machine on its thread, or on this one if that would deadlock.

        A module that calls `start` holds its own import lock, which another thread needs to import the module or to pickle its classes.
        """
        created = self.thread.submit(partial(contextvars.copy_context().run, create))
        while not wait([created], IMPORT_WAIT_SECONDS).done:
            if self.thread.waits_for_import():
                self.thread.stop()
                self.thread = MachineThread()
                return create()
        return created.result()

    def _exit_on_error(self, job: Callable[[], None]) -> None:
        """A replica that stopped applying must not keep running. This includes SystemExit, which would end only the thread."""
        try:
            job()
        except BaseException:
            if not self._connection.is_closed:
                traceback.print_exc()
                os._exit(1)

    def _submit(self, method: Callable[..., None], *arguments: Any) -> None:
        self.thread.submit(partial(self._exit_on_error, partial(method, *arguments)))

    def _reconnect_forever(self) -> None:
        while not self._connection.is_closed:
            try:
                self._receive()
            except grpc.RpcError as error:
                if not self._connection.is_closed:
                    self._disconnected(error)
            time.sleep(UNSUPPORTED_PAUSE_SECONDS if self.unsupported else PAUSE_SECONDS)

    def _disconnected(self, error: Any) -> None:
        if error.code() == grpc.StatusCode.OUT_OF_RANGE:
            self._set_unsupported(error.details())
            return
        self.unsupported = None
        is_news, self.problem = error.details() != self.problem, error.details()
        if error.code() == grpc.StatusCode.ALREADY_EXISTS:
            is_same_machine = trailer(error, "outrigger-machine-bin") == self.applier.machine_name.encode()
            # Logged first, because a caller that sees the refusal may end the process.
            if is_news:
                log.error("this state machine is on standby until the other one ends: %s. %s", self.problem, REMEDY)
            self.refusal = Refusal(self.refusal.since if self.refusal else time.monotonic(), error.details(), is_same_machine)
            return
        self.refusal = None
        if is_news:
            log.warning("not connected to the member, retrying: %s: %s", error.code().name, self.problem)
        if error.code() == grpc.StatusCode.FAILED_PRECONDITION:
            # The state belongs to another cluster or history.
            self._submit(self.applier.reset)

    def _set_unsupported(self, problem: str) -> None:
        if problem != self.unsupported:
            log.error("this state machine cannot run at the cluster's application version, and keeps retrying: %s", problem)
        self.problem, self.unsupported, self.refusal = problem, problem, None

    def _receive(self) -> None:
        """Runs one stream until it breaks."""
        requests = Outbox()
        # This waits for the previous stream's jobs, so the position is final.
        requests.put(self.thread.submit(self.applier.hello).result())
        stream = self._connection.stub().Apply(iter(requests))
        loading: Spool | None = None
        streaming = self.applier.replica.methods.streaming
        while_connected = ExitStack()
        try:
            for response in stream:
                if response.HasField("welcome"):
                    while_connected.enter_context(following_leadership(self._connection, self.applier.changes.set_member_leads))
                if response.HasField("load_snapshot"):
                    loading = loading or Spool(on_disk=streaming.loads)
                    loading.append(response.load_snapshot.data)
                    if response.load_snapshot.last:
                        self._submit(self.applier.load, loading, response.load_snapshot, requests.put)
                        loading = None
                else:
                    self._dispatch(response, requests.put)
        finally:
            requests.close()
            stream.cancel()
            while_connected.close()
            if loading:
                loading.close()

    def _dispatch(self, response: Any, send: Send) -> None:
        kind = response.WhichOneof("kind")
        if kind == "commands":
            self._submit(self.applier.apply, response.commands.commands, send)
        elif kind == "ping":
            self._submit(self.applier.pong, send)
        elif kind == "take_digest":
            self._submit(self.applier.digest, send)
        elif kind == "take_snapshot":
            self._submit(self.applier.save, response.take_snapshot.save)
        elif kind == "welcome":
            if self.problem is not None:
                log.warning("connected to the member")
            self.problem = self.refusal = self.unsupported = None
            self._submit(self.applier.welcome, response.welcome, send)
