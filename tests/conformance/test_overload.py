"""A replica that gets more than it can apply keeps working, and what is refused is never applied."""

from __future__ import annotations

import signal
from collections import Counter

import pytest
from checks import fails
from cluster import Member, leader_of
from driver import PADDING, Build, Driver
from processes import PATIENCE_SECONDS, until
from test_batches import stalled, sums, wait_received

MIB = 1 << 20


@pytest.mark.parametrize("verb", ["slow", "busy"])
def test_the_excess_is_refused_and_a_burst_that_fits_is_not(language: str, verb: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    assert sums([replica.send("propose", command=f"{verb} 20") for _ in range(150)]) == list(range(1, 151))
    pending = [replica.send("propose", command=f"{verb} 20", timeout=5) for _ in range(600)]
    kinds = Counter(getattr(each.exception(PATIENCE_SECONDS), "kind", "ok") for each in pending)
    assert kinds["timeout"] >= 300 and set(kinds) <= {"ok", "timeout", "unknown"}, kinds
    # Nearly all that the replica applies is reported as applied. How many that is depends on the machine, but its window alone holds 10.
    assert kinds["ok"] >= max(10, 10 * kinds["unknown"]), kinds
    assert 0 <= replica.value() - 150 - kinds["ok"] <= kinds["unknown"]
    assert member.metric("outrigger_app_overload_refusals_total") >= 300


def test_retries_do_not_make_the_replica_look_fast(language: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    for _ in range(20):
        assert sums([replica.send("propose", command="slow 50", key=f"k{n}") for n in range(20)]) == list(range(1, 21))
    pending = [replica.send("propose", command="slow 50", timeout=2) for _ in range(300)]
    kinds = Counter(getattr(each.exception(PATIENCE_SECONDS), "kind", "ok") for each in pending)
    # The replica can apply 40 in that time.
    assert 0 < replica.value() - 20 <= 60, kinds


def test_results_keep_coming_when_commands_suddenly_take_longer(language: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    replica.call("propose_many", command=",".join(["add 1"] * 500))
    replica.send("propose_many", command=",".join(["slow 150"] * 32))
    until("an early result", lambda: member.application()["position"] > 500)
    assert member.application()["position"] < 532


def test_a_slow_replica_shows_its_lag_and_stops_only_its_own_callers(language: str, members: list[Member]) -> None:
    leader = leader_of(members)
    slow = Driver(language, leader).ready()
    fast, _ = (Driver("go", member, build=Build(odd=True)).ready() for member in members if member is not leader)
    assert sums([fast.send("propose", command="slow 100") for _ in range(900)])[-1] == 900
    until("the lag", lambda: leader.application()["lag_seconds"] >= 2 and leader.metric("outrigger_app_lag_seconds") >= 2)
    assert " s behind" in leader.run("status") and fast.member.application()["lag_seconds"] == 0
    assert "replica" in fails("timeout", slow.propose, "add 1000", timeout=4)
    # This fills the log three times, so another replica must save in the leader's place.
    for _ in range(80):
        fast.propose(PADDING, timeout=8)
    assert fast.value() == 900


def test_large_results_do_not_pile_up_and_a_paused_caller_stops_no_other(language: str, member: Member) -> None:
    replica, paused = Driver(language, member).ready(), Driver("go", member, "client")
    before = replica.process.peak_bytes(), member.sidecar.peak_bytes()
    replica.process.child.send_signal(signal.SIGSTOP)
    for _ in range(800):
        paused.send("propose", command="large 500000")
    wait_received(member, 800)
    paused.process.child.send_signal(signal.SIGSTOP)
    replica.process.child.send_signal(signal.SIGCONT)
    assert replica.propose("add 1") == "1"
    assert "does not read its responses" in member.sidecar.log()
    assert replica.process.peak_bytes() - before[0] < 100 * MIB and member.sidecar.peak_bytes() - before[1] < 100 * MIB


def test_a_caller_that_reads_gets_more_results_than_the_member_buffers(language: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    pending = [replica.send("propose", command="large 500000") for _ in range(80)]
    assert {len(each.result(PATIENCE_SECONDS)) for each in pending} == {500_000}


def test_large_commands_wait_in_the_client(language: str, start_cluster) -> None:
    (member,) = start_cluster(1, limit="64MiB")
    replica, client = stalled(language, member)
    pending = [client.send("propose", command="p" * 16_000) for _ in range(600)]
    wait_received(member, 512)
    assert "8 MiB" in fails("timeout", client.propose, "add 1", timeout=0.2)
    pending += [client.send("propose", command="p" * 1_000_000) for _ in range(20)]
    replica.process.child.send_signal(signal.SIGCONT)
    assert {each.result(PATIENCE_SECONDS) for each in pending} == {"bad"}
