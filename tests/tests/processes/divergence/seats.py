"""A state machine that is not deterministic: `set.pop()` depends on the process's hash seed."""

import json
import threading

import outrigger


class Seats:
    def __init__(self) -> None:
        self.free = {f"seat-{number}" for number in range(10_000)}

    def apply(self, command: bytes) -> bytes:
        return " ".join(self.free.pop() for _ in range(3)).encode()

    def save(self) -> bytes:
        return json.dumps(sorted(self.free)).encode()

    def load(self, state: bytes) -> None:
        self.free = set(json.loads(state))


outrigger.start(Seats).propose(b"ann", key="ann", timeout=None)
threading.Event().wait()
