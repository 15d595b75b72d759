"""Failing saves, commands that crash every replica, and a state that has outgrown its limit."""

from __future__ import annotations

import os

import pytest
from checks import assert_agreement, start_replicas
from cluster import Member, leader_of
from driver import LANGUAGES, PADDING, V1, V2, Build, Driver, Failed
from processes import PATIENCE_SECONDS, until


@pytest.mark.parametrize("mode", ["bytes", "stream"])
def test_failing_save_is_reported_and_the_replica_keeps_serving(language: str, mode: str, member: Member) -> None:
    replica = Driver(language, member, mode, Build(fail_save=True))
    assert replica.propose("add 1") == "1"
    saved = member.cli("app", "save")
    assert saved.returncode != 0 and "disk on fire" in saved.stdout
    until("the error in the status", lambda: "disk on fire" in str(member.application()))
    until("the error in both logs", lambda: "disk on fire" in member.sidecar.log() and "disk on fire" in replica.process.log())
    assert replica.propose("add 1") == "2"
    assert member.application()["snapshot_command"] == 0

    replica.kill()
    assert Driver(language, member, mode).value() == 2
    member.save()
    until("the error to leave the status", lambda: "disk on fire" not in str(member.application()))


def test_poison_command_is_shown_and_skipped(mixed: list[str], members: list[Member]) -> None:
    replicas = start_replicas(mixed, members)
    assert replicas[0].propose("add 1") == "1"
    assert replicas[0].value() == replicas[1].value() == replicas[2].value() == 1
    applied = members[0].cli("app", "skip", "1")
    assert applied.returncode != 0 and "applied" in applied.stdout

    # The client outlives the replicas and keeps retrying.
    client = Driver(mixed[0], members[0], "client")
    poison = client.send("propose", command="poison", timeout=PATIENCE_SECONDS)
    for replica in replicas:
        assert replica.process.child.wait(PATIENCE_SECONDS) != 0
        until("the error in the status", lambda replica=replica: "poisoned" in str(replica.member.application()))
        assert "poisoned" in replica.member.sidecar.log()
    shown = members[1].cli("app", "show", "2")
    assert shown.returncode == 0 and "poison" in shown.stdout, shown.stdout
    skipped = members[1].cli("app", "skip", "2")
    assert skipped.returncode == 0, skipped.stdout

    replicas = start_replicas(mixed, members)
    error = poison.exception(PATIENCE_SECONDS)
    assert isinstance(error, Failed) and error.kind in ("refused", "unknown") and "skip" in error.message
    assert [proposer.propose("add 1") for proposer in (client, *replicas)] == ["2", "3", "4", "5"]

    # The decision survives a restart of everything.
    for replica in replicas:
        replica.process.kill()
        replica.member.sidecar.kill()
    for member in members:
        member.start()
    assert [replica.value() for replica in start_replicas(mixed, members)] == [5] * 3
    assert_agreement(members)


@pytest.mark.parametrize("proposer_mode", ["replica", "client"])
def test_outgrown_state_can_be_shrunk(language: str, proposer_mode: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    proposer = replica if proposer_mode == "replica" else Driver(LANGUAGES[LANGUAGES.index(language) - 1], member, "client")
    proposer.propose("add 1")
    proposer.propose(f"fill {2 << 20}")
    # Without the flag, a command of up to 4 KiB may use the reserve too. This one is longer.
    clear = "fill " + "0" * 4200
    for padding in PADDING, PADDING[:3000]:
        while (status := member.application())["limit_bytes"] - status["commands_bytes"] > len(padding) + 200:
            proposer.propose(padding)
    # The outcome is unknown if the deadline passes during an attempt.
    with pytest.raises(Failed, match="^(timeout|unknown):"):
        proposer.propose(clear, timeout=0.5)
    assert (replica.read(), member.application()["snapshot_command"]) == (f"1 0 {2 << 20}", 0)

    assert proposer.propose(clear, shrinks=True) == "0"
    assert proposer.propose(PADDING) == "bad"
    assert member.application()["snapshot_command"] > 0
    assert replica.read() == "1 0 0"


def test_an_arbiter_that_is_down_blocks_no_skip_and_no_rise_after_all_others_have_restarted(members: list[Member]) -> None:
    leader = leader_of(members)
    arbiter, other = (member for member in members if member is not leader)
    pods, before = [leader, other], leader.status()["last_index"]
    arbiter.upgrade(os.environ["OUTRIGGER_BIN"], "--arbiter")
    until("the log to record the arbiter", lambda: leader.status()["applied_index"] > before)
    replicas = [Driver("go", member, build=V1).ready() for member in pods]
    client = Driver("go", pods[0], "client")
    client.send("propose", command="poison", key="payment")
    for replica in replicas:
        assert replica.process.child.wait(PATIENCE_SECONDS) != 0
    client.process.kill()
    for member in members:
        member.sidecar.kill()
    for member in pods:
        member.start()
    for member in pods:
        assert Driver("go", member, build=V1).process.child.wait(PATIENCE_SECONDS) != 0
    pods[0].retry("app", "skip", "1")
    replicas = [Driver("go", member, build=V2).ready() for member in pods]
    pods[0].raise_version(2)
    assert (replicas[0].propose("add 1", key="payment"), replicas[1].version()) == ("1", 2)
