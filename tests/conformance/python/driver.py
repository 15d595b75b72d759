"""The Python library's driver for the conformance suite. ../README.md has the protocol."""

from __future__ import annotations

import json
import logging
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any, BinaryIO

import outrigger
from outrigger.snapshot import Spool

IS_ODD = "DRIVER_ODD" in os.environ
NESTED_TIMEOUT_SECONDS = 5
V2_PREFIX = b"v2\n"
# With versions, Go and Rust have a single pair of methods, whose layout all drivers share.
STREAM_PREFIX = b"" if "APP_VERSION" in os.environ else b"streamed\n"
# A subclass comes before its base.
ERROR_KINDS = [
    (outrigger.AlreadyConnected, "second_replica"),
    (outrigger.KeyReused, "key_reused"),
    (outrigger.ReentrantCall, "misuse"),
    (outrigger.Unsupported, "unsupported"),
    (outrigger.OutcomeUnknown, "unknown"),
    (outrigger.ResultLost, "result_lost"),
    (TimeoutError, "timeout"),
    (ValueError, "refused"),
]

calls: Counter[str] = Counter()
started = threading.Event()
output = threading.Lock()


def kind_of(error: Exception) -> str:
    return next((kind for error_type, kind in ERROR_KINDS if isinstance(error, error_type)), "other")


def outcome(call: Callable[[], object]) -> str:
    try:
        call()
    except Exception as error:
        return kind_of(error)
    return "ok"


def nested_proposal(_: object = None) -> str:
    return outcome(lambda: app.propose(b"add 1", timeout=NESTED_TIMEOUT_SECONDS))


class State:
    def __init__(self) -> None:
        self.value, self.trail, self.blob = 0, 0, b""

    def summary(self) -> str:
        return f"{self.value} {self.trail} {len(self.blob)}"

    def digest(self) -> bytes:
        return self.summary().encode()

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        verb, _, argument = command.decode().partition(" ")
        result = "bad"
        if verb == "add":
            self.value += int(argument)
            result = str(self.value)
        elif verb == "slow":
            time.sleep(0 if IS_ODD else int(argument) / 1000)
            self.value += 1
            result = str(self.value)
        elif verb == "busy":
            end = time.thread_time() + int(argument) / 1000
            while time.thread_time() < end:
                pass
            self.value += 1
            result = str(self.value)
        elif verb == "large":
            result = "x" * int(argument)
        elif verb == "get":
            result = self.summary()
        elif verb == "context":
            self.trail = (self.trail * 31 + context.number + context.time_millis + context.seed) % 2**64
            result = f"{context.number} {context.time_millis} {context.seed}"
        elif verb == "version":
            self.trail = (self.trail * 31 + context.version + context.fencing_token) % 2**64
            result = f"{context.version} {context.fencing_token}"
        elif verb == "fill":
            self.blob = b""
            self.blob = b"x" * int(argument)
            result = str(len(self.blob))
        elif verb == "odd-result":
            result = "odd" if IS_ODD else "even"
        elif verb == "odd-state":
            self.trail += IS_ODD
            result = ""
        elif verb == "poison":
            raise RuntimeError("poisoned")
        elif verb == "nested":
            started.wait()
            result = f"{nested_proposal()} {outcome(lambda: app.read(State.summary, timeout=NESTED_TIMEOUT_SECONDS))}"
        return result.encode()

    def _header(self, version: int) -> bytes:
        calls["saves"] += 1
        return prefix(version) + f"{self.summary()}\n".encode()

    def _restore(self, header: bytes, blob: bytes) -> None:
        self.value, self.trail, size = map(int, header.split())
        if blob.count(b"x") != size or len(blob) != size:
            raise ValueError(f"the blob is corrupt: {len(blob)} bytes, expected {size}")
        self.blob = blob
        calls["loads"] += 1


def prefix(version: int) -> bytes:
    return V2_PREFIX if version >= 2 else b""


def check_prefix(state: bytes, version: int) -> None:
    if state.startswith(V2_PREFIX) != (version >= 2):
        raise ValueError(f"the saved state does not have the layout of version {version}")


def fail_save_if_asked() -> None:
    if "DRIVER_FAIL_SAVE" in os.environ:
        raise OSError("disk on fire")


class Machine(State):
    def save(self, version: int = 0) -> bytes:
        header = self._header(version)
        fail_save_if_asked()
        return header + self.blob

    def load(self, state: bytes, version: int = 0) -> None:
        check_prefix(state, version)
        header, _, blob = state.removeprefix(V2_PREFIX).partition(b"\n")
        self._restore(header, blob)


class StreamingMachine(Machine):
    def save_to(self, writer: BinaryIO, version: int = 0) -> None:
        writer.write(STREAM_PREFIX + self._header(version))
        fail_save_if_asked()
        writer.write(self.blob)

    def load_from(self, reader: BinaryIO, version: int = 0) -> None:
        if reader.read(len(STREAM_PREFIX)) != STREAM_PREFIX:
            raise ValueError("the state was not streamed")
        header = reader.readline()
        check_prefix(header, version)
        if header == V2_PREFIX:
            header = reader.readline()
        self._restore(header, reader.read(int(header.split()[2])))


class OtherMachine(Machine):
    """The same behavior under another name."""


def perform(request: dict[str, Any]) -> str:
    op, timeout = request["op"], request.get("timeout", 10)
    if op == "propose":
        return str(app.propose(request["command"].encode(), request.get("key"), timeout, shrinks=request.get("shrinks", False)).decode())
    if op == "propose_many":
        try:
            results, kind = app.propose_many(request["command"].encode().split(b","), timeout, key=request.get("key")), "ok"
        except Exception as error:
            results, kind = vars(error)["results"], kind_of(error)
        return ",".join([kind, *("lost" if result is None else result.decode() for result in results)])
    if op == "read":
        read = app.read_local if request.get("local") else app.read
        return str(read(nested_proposal if request.get("nested") else State.summary, timeout))
    if op == "wait_ready":
        app.wait_ready(timeout)
        return ""
    if op == "version":
        return str(app.version(timeout))
    if op == "is_leader":
        return json.dumps(app.is_leader())
    if op == "wait_for_change":
        return str(app.wait_for_change(request.get("seen", 0), timeout))
    if op == "calls":
        return f"{calls['saves']} {calls['loads']}"
    raise NotImplementedError(op)


def respond(request: dict[str, Any]) -> None:
    try:
        response = {"result": perform(request)}
    except Exception as error:
        response = {"error": kind_of(error), "message": str(error)}
    with output:
        print(json.dumps({"id": request["id"], **response}), flush=True)


def slow_down_the_disk() -> None:
    append = Spool.append

    def slowly(self: Spool, data: bytes | memoryview) -> None:
        time.sleep(0.01)
        append(self, data)

    Spool.append = slowly  # type: ignore[method-assign]


logging.basicConfig(level=logging.INFO)
mode = os.environ.get("DRIVER_MODE", "bytes")
if mode == "slow-disk":
    slow_down_the_disk()
    mode = "stream"
machines: dict[str, tuple[type, dict[str, Any]]] = {
    "bytes": (Machine, {}),
    "other": (OtherMachine, {}),
    "stream": (StreamingMachine, {}),
    "stream-off": (StreamingMachine, {"streaming": False}),
    "stream-after-save": (StreamingMachine, {"unrecorded_method": "save"}),
    "stream-after-save-to": (StreamingMachine, {"unrecorded_method": "save_to"}),
}
versions: dict[str, Any] = {"version": int(os.environ["APP_VERSION"]), "min_version": int(os.environ.get("APP_MIN_VERSION", 1))} if "APP_VERSION" in os.environ else {}
app: Any = outrigger.connect() if mode == "client" else outrigger.start(machines[mode][0], **machines[mode][1], **versions)
started.set()
for line in sys.stdin:
    threading.Thread(target=respond, args=(json.loads(line),), daemon=True).start()
