"""Proposals without a key use few sessions, and evict no idempotency key."""

from __future__ import annotations

import os
import signal

from checks import REMEMBERED_SESSIONS, assert_agreement, fails, start_replicas
from cluster import Member
from driver import PADDING, Driver
from processes import ROOT, run, until
from test_batches import MAX_IN_FLIGHT, add, stalled, sums, wait_received

# A command that is no SessionCommand changes nothing, and its response has the count.
COUNT = """
from outrigger.connection import Connection, default_address
from outrigger.protocol import message
print(Connection(default_address()).stub().Propose(message("ProposeRequest")(command=b"?"), timeout=30).sessions_begun)
"""
# Each command begins a session, as that of a new process does.
CROWD = """
from outrigger.connection import Connection, default_address
from outrigger.protocol import message
stub, begun = Connection(default_address()).stub(), 1
while begun <= 16_384:
    first, *rest = (message("SessionCommand")(session=b"%d" % (begun + each), sequence=1, begun=begun).SerializeToString() for each in range(32))
    begun += 1 + len(stub.Propose(message("ProposeRequest")(command=first, following=rest), timeout=30).following)
"""


def script(code: str, member: Member) -> str:
    return run([os.environ["OUTRIGGER_PYTHON"], "-c", code], env={**member.environment(), "PYTHONPATH": str(ROOT / "sidecar/clients/python")})


def sessions(member: Member) -> int:
    return int(script(COUNT, member))


def test_a_burst_waits_for_sessions_and_does_not_block_a_shrinking_command(language: str, member: Member) -> None:
    replica, client = stalled(language, member)
    pending = add(client, MAX_IN_FLIGHT + 300)
    wait_received(member, MAX_IN_FLIGHT)
    assert "this client" in fails("timeout", client.propose, "add 1000000", timeout=0.2)
    assert "replica" in fails("timeout", client.propose, PADDING, shrinks=True, timeout=4)
    replica.process.child.send_signal(signal.SIGCONT)
    assert sums(pending) == list(range(1, len(pending) + 1))
    assert sessions(member) == MAX_IN_FLIGHT + 1


def test_proposals_that_time_out_share_a_session_and_the_next_gets_its_own_result(language: str, member: Member) -> None:
    replica, client = Driver("go", member).ready(), Driver(language, member, "client")
    client.version()
    for count in 1, 2, 3:
        fails("unknown", client.propose, "slow 1200", timeout=0.6)
        until("the command", lambda count=count: replica.value() == count)
    assert (client.propose("add 10"), sessions(member)) == ("13", 1)


def test_a_key_and_its_result_outlast_the_sessions_of_many_processes(language: str, start_cluster) -> None:
    members = start_cluster(3, limit="16MiB")
    replicas = start_replicas([language, "go", "go"], members)
    assert replicas[0].propose("add 100", key="payment") == "100"
    script(CROWD, members[1])
    assert sessions(members[0]) > REMEMBERED_SESSIONS
    for caller in replicas[0], Driver(language, members[2], "client"):
        assert caller.propose("add 100", key="payment") == "100"
        fails("key_reused", caller.propose, "add 200", key="payment")
    assert_agreement(members)
    members[0].save()
    # A rolling update, in which the first replica keeps its state and the others load one.
    for index, member in enumerate(members):
        member.restart()
        caller = replicas[index].replaced() if index else replicas[index]
        assert (caller.propose("add 100", key="payment"), caller.value()) == ("100", 100)


def test_new_keys_are_accepted_after_all_sidecars_have_restarted(start_cluster) -> None:
    members = start_cluster(3, limit="16MiB")
    replicas = start_replicas(["go"] * 3, members)
    script(CROWD, members[1])
    assert_agreement(members)
    for member in members:
        member.sidecar.kill()
    for member in members:
        member.start()
    assert [replica.propose("add 1", key=f"k{n}", timeout=20) for n, replica in enumerate(replicas)] == ["1", "2", "3"]
