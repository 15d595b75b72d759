"""Steps and assertions that several tests share."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from cluster import Member
from driver import Driver, Failed
from processes import PATIENCE_SECONDS, until

# Half of the default timeout in `Driver.send`.
AT_ONCE_SECONDS = PATIENCE_SECONDS / 4
REMEMBERED_SESSIONS = 16_384
# From the sidecar's log.
DIVERGED = "the state machine has diverged"
REPLAY_DIFFERS = "the replayed result differs"


def start_replicas(languages: Sequence[str], members: Sequence[Member], mode: str = "bytes") -> list[Driver]:
    drivers = [Driver(language, member, mode) for language, member in zip(languages, members, strict=True)]
    return [driver.ready() for driver in drivers]


def fails(kind: str, call: Callable[..., object], *arguments: Any, **fields: Any) -> str:
    """Asserts that the call fails with this kind of error, without waiting for the default timeout. Returns the message."""
    began = time.monotonic()
    with pytest.raises(Failed) as raised:
        call(*arguments, **fields)
    assert raised.value.kind == kind, raised.value.message
    assert time.monotonic() - began < AT_ONCE_SECONDS
    return raised.value.message


def refusal_timeout(language: str) -> float:
    """A short timeout after which a second replica's call is refused. Rust's reads always take 10 s, which the driver must not cut short."""
    return 12 if language == "rust" else 2


def assert_agreement(members: Sequence[Member], kinds: Sequence[str] = ("result", "state")) -> None:
    """Waits until the members have compared all commands so far, and asserts that none has ever reported a difference."""
    last = max(member.application()["last_command"] for member in members)
    for member, kind in itertools.product(members, kinds):
        name = f'outrigger_app_compared_command{{kind="{kind}"}}'
        until(f"{name} of {member.name} to reach {last}", lambda m=member, name=name: m.metric(name) >= last or m.divergence())
    for member in members:
        assert not member.divergence()
        # The log also covers the sidecar's earlier processes.
        assert DIVERGED not in member.sidecar.log() and REPLAY_DIFFERS not in member.sidecar.log()


def evict_all_sessions(replica: Driver) -> None:
    for first in range(0, REMEMBERED_SESSIONS + 1, 512):
        for pending in [replica.send("propose", command="pad", key=str(key)) for key in range(first, first + 512)]:
            pending.result(PATIENCE_SECONDS)


def count_through_kills(replicas: list[Driver], callers: list[Driver], mode: str = "bytes", pods: int = 3) -> None:
    """Increments the value through `callers` while the replica, the sidecar, and both together are killed, in each of the first `pods` pods.

    A caller that survives must get a result from a single call without a key. Only one that is killed retries, with its key, on the next member.
    `callers` is either `replicas` or a list of clients.
    """
    results: list[int] = []
    keys, is_over = itertools.count(), threading.Event()

    def increment(index: int, key: str | None) -> int:
        for attempt in range(100):
            try:
                return int(callers[(index + attempt) % len(callers)].propose("add 1", **({"key": key} if key else {})))
            except Failed as error:
                if error.kind != "exited" or key is None:
                    raise
        raise AssertionError("every driver has exited")

    def call(index: int) -> None:
        while not is_over.is_set():
            results.append(increment(index, f"key-{next(keys)}" if callers is replicas else None))

    with ThreadPoolExecutor(6) as pool:
        loops = [pool.submit(call, index) for index in range(6)]

        def progress() -> None:
            goal = len(results) + 20
            until("more results", lambda: len(results) >= goal or any(loop.done() for loop in loops))

        try:
            for index, (kills_replica, kills_sidecar) in itertools.product(range(pods), [(True, False), (False, True), (True, True)]):
                progress()
                language, member = replicas[index].language, replicas[index].member
                if kills_sidecar:
                    member.sidecar.kill()
                if kills_replica:
                    replicas[index].process.kill()
                if kills_sidecar:
                    member.start()
                if kills_replica:
                    replicas[index] = Driver(language, member, mode)
                replicas[index].read()
                if not kills_replica:
                    replicas[index].pad_until_saved()
                elif kills_sidecar:
                    assert replicas[index].loads() > 0
            progress()
        finally:
            is_over.set()
        for loop in loops:
            loop.result()
    assert sorted(results) == list(range(1, len(results) + 1))
    assert [replica.value() for replica in replicas] == [len(results)] * len(replicas)
