"""Steps and assertions that several tests share."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Sequence
from typing import Any

import pytest
from cluster import Member
from driver import UNDECLARED, Build, Driver, Failed
from load import Load
from processes import PATIENCE_SECONDS, until

# Half of the default timeout in `Driver.send`.
AT_ONCE_SECONDS = PATIENCE_SECONDS / 4
REMEMBERED_SESSIONS = 16_384
# From the sidecar's log.
DIVERGED = "the state machine has diverged"
REPLAY_DIFFERS = "the replayed result differs"


def start_replicas(languages: Sequence[str], members: Sequence[Member], mode: str = "bytes", build: Build = UNDECLARED) -> list[Driver]:
    drivers = [Driver(language, member, mode, build) for language, member in zip(languages, members, strict=True)]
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
        assert not member.divergence() and not member.application().get("changed_result")
        # The log also covers the sidecar's earlier processes.
        assert DIVERGED not in member.sidecar.log() and REPLAY_DIFFERS not in member.sidecar.log()


def evict_all_sessions(replica: Driver) -> None:
    for first in range(0, REMEMBERED_SESSIONS + 1, 512):
        for pending in [replica.send("propose", command="pad", key=str(key)) for key in range(first, first + 512)]:
            pending.result(PATIENCE_SECONDS)


def count_through_kills(replicas: list[Driver], callers: list[Driver], pods: int = 3) -> None:
    """Increments the value through `callers` while the replica, the sidecar, and both together are killed, in each of the first `pods` pods.

    A caller that survives must get a result from a single call without a key. Only one that is killed retries, with its key, on the next member.
    `callers` is either `replicas` or a list of clients.
    """
    with Load(callers, has_keys=callers is replicas) as load:
        for index, (kills_replica, kills_sidecar) in itertools.product(range(pods), [(True, False), (False, True), (True, True)]):
            load.progress()
            if kills_replica:
                replicas[index] = replicas[index].replaced(with_sidecar=kills_sidecar)
            else:
                replicas[index].member.restart()
            replicas[index].read()
            if not kills_replica:
                replicas[index].pad_until_saved()
            elif kills_sidecar:
                assert replicas[index].loads() > 0
        load.progress()
    load.assert_applied_once(replicas)


def assert_load_refused(replica: Driver, text: str) -> None:
    """Waits until the member's status has the replica's error, asserts that nothing was loaded, and ends the replica."""
    until(f"{text!r} in the status", lambda: text in str(replica.member.application().get("failure")))
    # Rust retries a load, and the others exit.
    if replica.language == "rust":
        assert replica.loads() == 0
    else:
        assert replica.process.child.wait(PATIENCE_SECONDS) != 0
    replica.kill()


def wait_refused(member: Member) -> str:
    """Waits until the member refuses its replica's versions, and returns the reason."""
    status = until(f"{member.name} to refuse its replica", lambda: (found := member.application())["state"] == "unsupported_version" and found)
    assert not member.passes_appz()
    # The message may start with a failure of the previous replica.
    return str(status["message"]).removeprefix(f"{status['failure']}; ")
