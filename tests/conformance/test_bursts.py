"""Proposals without a key use few sessions, because each new session evicts an idempotency key."""

from __future__ import annotations

import os
import signal

from checks import fails
from cluster import Member
from driver import PADDING
from processes import PATIENCE_SECONDS, ROOT, run
from test_batches import MAX_IN_FLIGHT, add, stalled, sums, wait_committed

# A command that is no SessionCommand changes nothing, and its response has the count.
COUNT = """
from outrigger.connection import Connection, default_address
from outrigger.protocol import message
print(Connection(default_address()).stub().Propose(message("ProposeRequest")(command=b"?"), timeout=30).sessions_begun)
"""


def sessions(member: Member) -> int:
    return int(run([os.environ["OUTRIGGER_PYTHON"], "-c", COUNT], env={**member.environment(), "PYTHONPATH": str(ROOT / "sidecar/clients/python")}))


def test_a_burst_waits_for_sessions_and_does_not_block_a_shrinking_command(language: str, member: Member) -> None:
    replica, client = stalled(language, member)
    pending = add(client, MAX_IN_FLIGHT + 300)
    wait_committed(member, MAX_IN_FLIGHT + 1)
    fails("timeout", client.propose, "add 1000000", timeout=0.2)
    client.send("propose", command=PADDING, shrinks=True)
    wait_committed(member, MAX_IN_FLIGHT + 2)
    replica.process.child.send_signal(signal.SIGCONT)
    assert sums(pending) == list(range(1, len(pending) + 1))
    assert sessions(member) == MAX_IN_FLIGHT + 2


def test_proposals_that_time_out_share_a_session_and_the_next_gets_its_own_result(language: str, member: Member) -> None:
    replica, client = stalled(language, member)
    for count in range(3):
        fails("unknown", client.propose, "add 10", timeout=1)
        wait_committed(member, count + 2)
    (last,) = add(client, 1)
    wait_committed(member, 5)
    replica.process.child.send_signal(signal.SIGCONT)
    assert (last.result(PATIENCE_SECONDS), sessions(member)) == ("31", 2)
