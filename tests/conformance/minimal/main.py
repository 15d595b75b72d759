"""A driver that follows docs/reference/state-machine-protocol.md, and must not import a library. This file has its proposals and reads."""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from typing import Any

import grpc
from replica import Replica
from table import digest_of
from wire import PAUSE_SECONDS, connect, pb

member, replica = connect(os.environ["OUTRIGGER_APP"]), Replica(os.environ["OUTRIGGER_APP"])
# Each has a session and its next sequence number.
idle: list[tuple[bytes, int]] = []
lock = threading.Lock()


class Failed(Exception):
    """Its argument is one of the drivers' error kinds."""


def send(command: Any, deadline: float) -> tuple[Any, bool]:
    """Sends the same bytes until there is a response. Also returns whether the proposal is in doubt."""
    request, is_in_doubt = pb.ProposeRequest(command=command.SerializeToString()), False
    while time.monotonic() < deadline:
        try:
            return member.Propose(request, timeout=deadline - time.monotonic()), is_in_doubt
        except grpc.RpcError as error:
            is_in_doubt |= dict(error.trailing_metadata() or ()).get("outrigger-outcome") != "not-proposed"
            if error.code() in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.UNIMPLEMENTED):
                raise Failed("unknown" if is_in_doubt else "refused") from error
        time.sleep(PAUSE_SECONDS)
    raise Failed("unknown" if is_in_doubt else "timeout")


def propose(data: bytes, key: bytes, sends_digest: bool, deadline: float) -> bytes:
    with lock:
        session, sequence = idle.pop() if idle and not key else (key or os.urandom(16), 1)
    while True:
        digest = digest_of(data) if key and sends_digest else 0
        command = pb.SessionCommand(session=session, sequence=sequence, data=data, begun=replica.table.begun, digest=digest, is_key=bool(key))
        response, is_in_doubt = send(command, deadline)
        result = pb.SessionResult.FromString(response.result)
        if result.status != pb.SessionResult.EXPIRED:
            break
        if is_in_doubt:
            raise Failed("unknown")
        session, sequence = key or os.urandom(16), 1
    if not key:
        idle.append((session, sequence + 1))
    if response.key_reused:
        raise Failed("key_reused")
    if response.result_too_large or result.status == pb.SessionResult.RESULT_GONE:
        raise Failed("result_lost")
    return result.data


def read(deadline: float) -> str:
    while time.monotonic() < deadline:
        try:
            number = member.ReadIndex(pb.ReadIndexRequest(), timeout=deadline - time.monotonic()).number
        except grpc.RpcError:
            time.sleep(PAUSE_SECONDS)
            continue
        with replica.changed:
            if replica.changed.wait_for(lambda number=number: replica.is_welcomed and replica.number >= number, deadline - time.monotonic()):
                return replica.summary()
    raise Failed("timeout")


def perform(request: dict[str, Any]) -> str:
    op, deadline = request["op"], time.monotonic() + request["timeout"]
    if op == "propose":
        return propose(request["command"].encode(), request.get("key", "").encode(), request.get("digest", True), deadline).decode()
    if op in ("read", "wait_ready"):
        return read(deadline)
    if op == "calls":
        return f"{replica.counts['saves']} {replica.counts['loads']}"
    if op == "duplicates":
        return str(replica.counts["duplicates"])
    raise Failed("unsupported")


def respond(request: dict[str, Any]) -> None:
    try:
        response = {"result": perform(request)}
    except Failed as error:
        response = {"error": str(error), "message": str(error.__cause__)}
    with lock:
        print(json.dumps({"id": request["id"], **response}), flush=True)


threading.Thread(target=replica.run, daemon=True).start()
for line in sys.stdin:
    threading.Thread(target=respond, args=(json.loads(line),), daemon=True).start()
