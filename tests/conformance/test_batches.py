"""Concurrent proposals share a stream, and each keeps its own result, deadline and error."""

from __future__ import annotations

import os
import signal
from concurrent.futures import Future

from checks import fails
from cluster import Member
from driver import PADDING, Driver
from processes import PATIENCE_SECONDS, ROOT, run, until

BATCHED = "outrigger_app_batched_proposals_total"
MAX_IN_FLIGHT = 1024
FORK = """
import asyncio, os, signal, threading, outrigger
client = outrigger.aio.connect()
async def burst():
    await asyncio.gather(*[client.propose(b"add 1") for _ in range(20)])
for _ in range(3):
    asyncio.run(burst())
    if (child := os.fork()) == 0:
        signal.alarm(30)
        asyncio.run(burst())
        os._exit(0)
    assert "outrigger-batches" not in [thread.name for thread in threading.enumerate()]
    assert os.waitpid(child, 0)[1] == 0
"""


def add(driver: Driver, count: int, timeout: float = PATIENCE_SECONDS) -> list[Future[str]]:
    return [driver.send("propose", command="add 1", timeout=timeout) for _ in range(count)]


def sums(pending: list[Future[str]]) -> list[int]:
    return sorted(int(each.result(PATIENCE_SECONDS)) for each in pending)


def wait_committed(member: Member, count: int) -> None:
    until(f"{count} commands", lambda: member.application()["last_command"] >= count)


def wait_received(member: Member, count: int) -> None:
    until(f"{count} batched proposals", lambda: member.metric(BATCHED) >= count)


def stalled(language: str, member: Member) -> tuple[Driver, Driver]:
    """A stopped replica, and a client with one unary call in flight, beside which Python batches too."""
    replica, client = Driver("go", member).ready(), Driver(language, member, "client")
    replica.process.child.send_signal(signal.SIGSTOP)
    os.waitpid(replica.process.child.pid, os.WUNTRACED)
    # With `shrinks`, it takes none of the other proposals' slots.
    client.send("propose", command=PADDING, shrinks=True)
    wait_committed(member, 1)
    assert member.metric(BATCHED) == 0
    return replica, client


def test_batched_proposals_get_their_own_results_and_errors(language: str, start_cluster) -> None:
    (member,) = start_cluster(1, limit="16MiB")
    replica, client = stalled(language, member)
    # Together they exceed the largest message.
    pending = [client.send("propose", command=f"fill {size:04000}", key=str(size)) for size in range(600)]
    wait_received(member, 600)
    reused, repeated = client.send("propose", command="add 1", key="7"), client.send("propose", command=f"fill {8:04000}", key="8")
    until("all proposals", lambda: member.metric(BATCHED) == 602)
    replica.process.child.send_signal(signal.SIGCONT)
    assert [int(each.result(PATIENCE_SECONDS)) for each in pending] == list(range(600))
    fails("key_reused", reused.result, PATIENCE_SECONDS)
    assert (repeated.result(PATIENCE_SECONDS), replica.value()) == ("8", 0)


def test_a_full_stream_queues_proposals_and_a_deadline_frees_a_slot(language: str, member: Member) -> None:
    replica, client = stalled(language, member)
    pending = add(client, MAX_IN_FLIGHT - 1)
    wait_received(member, MAX_IN_FLIGHT - 1)
    fails("timeout", client.propose, "add 1000000", timeout=4)
    pending += add(client, 10)
    wait_received(member, MAX_IN_FLIGHT + 1)
    for shrinks in False, True:
        fails("timeout", client.propose, "add 1000000", timeout=0.2, shrinks=shrinks)
    assert member.metric(BATCHED) == MAX_IN_FLIGHT + 1
    replica.process.child.send_signal(signal.SIGCONT)
    assert sums(pending) == list(range(1, len(pending) + 1))
    assert (replica.value(), member.metric(BATCHED)) == (len(pending), len(pending) + 1)


def test_proposals_of_a_broken_stream_are_in_doubt_and_applied_once(language: str, member: Member) -> None:
    replica, client = stalled(language, member)
    pending = add(client, 50)
    wait_received(member, 50)
    in_doubt = client.send("propose", command="get", timeout=2)
    wait_received(member, 51)
    member.sidecar.kill()
    fails("unknown", in_doubt.result, PATIENCE_SECONDS)
    member.start()
    replica.process.child.send_signal(signal.SIGCONT)
    assert (sums(pending), replica.value()) == (list(range(1, 51)), 50)
    until("a new stream", lambda: sums(add(client, 20)) and member.metric(BATCHED))


def test_python_may_fork_after_batched_proposals(member: Member) -> None:
    replica = Driver("go", member).ready()
    run([os.environ["OUTRIGGER_PYTHON"], "-c", FORK], env={**member.environment(), "PYTHONPATH": str(ROOT / "sidecar/clients/python")})
    assert (replica.value(), member.metric(BATCHED)) == (6 * 20, 6 * 19)
