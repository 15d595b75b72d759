"""The Apply stream, with the drivers' commands `add` and `version`. It supports the application versions 1 and 2."""

from __future__ import annotations

import queue
import threading
import time
from collections import Counter
from contextlib import suppress
from typing import Any

import grpc
from google.protobuf.message import DecodeError
from table import Session, Table
from wire import PAUSE_SECONDS, connect, pb

PREFIXES = {1: b"", 2: b"v2\n"}
PIECE_BYTES = 1 << 20


class Replica:
    def __init__(self, address: str) -> None:
        self._member = connect(address)
        self.changed = threading.Condition()
        self.counts: Counter[str] = Counter()
        self._reset()

    def summary(self) -> str:
        return f"{self._value} {self._trail} 0"

    def run(self) -> None:
        while True:
            requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
            position = {"cluster_id": self._cluster, "position": self.number, "position_term": self._term} if self.number else {}
            requests.put(pb.ApplyRequest(hello=pb.AppHello(instance="minimal", min_version=1, version=2, offers_digest=True, answers_pings=True, **position)))
            self._pieces: list[bytes] = []
            try:
                for message in self._member.Apply(iter(requests.get, None)):
                    with self.changed:
                        if response := self._handle(message):
                            requests.put(pb.ApplyRequest(**response))
                        self.changed.notify_all()
            except grpc.RpcError as error:
                if error.code() == grpc.StatusCode.FAILED_PRECONDITION:
                    with self.changed:
                        self._reset()
            requests.put(None)
            time.sleep(PAUSE_SECONDS)

    def _reset(self) -> None:
        self._value = self._trail = self._cluster = self.number = self._term = self._version = 0
        self.table, self.is_welcomed = Table([]), False

    def _handle(self, message: Any) -> dict[str, Any] | None:
        kind, answers = message.WhichOneof("kind"), []
        if kind == "welcome":
            self._cluster, self._version, self.is_welcomed = message.welcome.cluster_id, message.welcome.version, True
            assert self._version in PREFIXES, f"welcomed at version {self._version}"
        elif kind == "commands":
            answers = [self._apply(command) for command in message.commands.commands]
        elif kind == "load_snapshot":
            self._pieces.append(message.load_snapshot.data)
            answers = [self._load(message.load_snapshot)] if message.load_snapshot.last else []
        elif kind == "take_snapshot":
            threading.Thread(target=self._upload, args=(message.take_snapshot.save, self._save()), daemon=True).start()
        elif kind == "take_digest":
            return {"digest": pb.StateDigest(number=self.number, digest=self.summary().encode())}
        elif kind == "ping":
            return {"pong": pb.Pong()}
        return {"answers": pb.Answers(answers=answers, sessions_begun=self.table.begun)} if answers else None

    def _apply(self, command: Any) -> Any:
        self.number, self._term, self._version = command.number, command.term, command.version
        if command.skipped:
            return pb.Answer(number=command.number)
        try:
            decoded = pb.SessionCommand.FromString(command.data)
        except DecodeError:
            decoded = pb.SessionCommand()
        is_key_reused, applied = self.table.is_key_reused(decoded), self.table.applied
        status, data = self.table.apply(decoded, lambda data: self._execute(data, (command.time_millis << 20) + command.number))
        self.counts["duplicates"] += status == "APPLIED" and self.table.applied == applied
        return pb.Answer(number=command.number, result=pb.SessionResult(status=status, data=data).SerializeToString(), key_reused=is_key_reused)

    def _execute(self, data: bytes, token: int) -> bytes:
        if data.startswith(b"add "):
            self._value += int(data[4:])
            return b"%d" % self._value
        if data == b"version":
            self._trail = (self._trail * 31 + self._version + token) % 2**64
            return b"%d %d" % (self._version, token)
        return b"bad"

    def _save(self) -> bytes:
        self.counts["saves"] += 1
        sessions = [pb.Session(**vars(session)) for session in self.table.sessions.values()]
        data = PREFIXES[self._version] + f"{self.summary()}\n".encode()
        record = pb.SessionState(method=pb.SessionState.SAVE_VERSION).SerializeToString()
        return record + pb.SessionState(sessions=sessions, data=data, begun=self.table.begun, applied=self.table.applied).SerializeToString()

    def _upload(self, save: int, state: bytes) -> None:
        starts = range(0, len(state), PIECE_BYTES)
        # The member asks again.
        with suppress(grpc.RpcError):
            self._member.SaveSnapshot(pb.SaveSnapshotRequest(save=save, data=state[start : start + PIECE_BYTES], last=start == starts[-1]) for start in starts)

    def _load(self, last: Any) -> Any:
        state, self._pieces = pb.SessionState.FromString(b"".join(self._pieces).removeprefix(b"\x17")), []
        sessions = [Session(s.session, s.begun, s.sequence, s.applied, s.digest, s.result if s.HasField("result") else None) for s in state.sessions]
        self.table = Table(sessions, state.begun, state.applied)
        self.number, self._term, self._version = last.number, last.term, last.version
        self._value, self._trail, _ = map(int, state.data[len(PREFIXES[last.version]) :].split())
        self.counts["loads"] += 1
        return pb.Answer(number=last.number)
