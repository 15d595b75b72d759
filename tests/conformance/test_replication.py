"""Exactly-once delivery, idempotency keys, the context, saved states and reads."""

from __future__ import annotations

import itertools
import os
import time

import pytest
from checks import assert_agreement, count_through_kills, fails, start_replicas
from cluster import Member
from driver import LANGUAGES, Driver
from processes import run, until

MODES = ("bytes", "stream")


def test_commands_apply_once_across_kills(language: str, members: list[Member]) -> None:
    replicas = start_replicas([language] * 3, members)
    # The first member has bootstrapped the cluster, and leads it.
    count_through_kills(replicas, replicas, pods=1)
    assert_agreement(members)


def test_commands_apply_once_across_kills_in_a_mixed_cluster(members: list[Member]) -> None:
    replicas = start_replicas(LANGUAGES, members, "stream")
    count_through_kills(replicas, replicas)
    assert_agreement(members)


def test_keys_are_shared_and_their_commands_compared(mixed: list[str], members: list[Member]) -> None:
    replicas = start_replicas(mixed, members)
    assert replicas[0].propose("add 1", key="order") == "1"

    def retry_everywhere() -> None:
        for replica in replicas:
            fails("key_reused", replica.propose, "add 7", key="order")
            assert (replica.propose("add 1", key="order"), replica.value()) == ("1", 1)

    retry_everywhere()
    members[0].save()
    for replica in replicas:
        replica.kill()
    replicas = start_replicas(mixed, members)
    retry_everywhere()
    assert [replica.loads() for replica in replicas] == [1, 1, 1]
    assert_agreement(members)


def test_invalid_proposals_are_refused(language: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    for proposer in replica, Driver(language, member, "client"):
        assert "256" in fails("refused", proposer.propose, "add 1", key="k" * 257)
        assert "1 MiB" in fails("refused", proposer.propose, "p" * (1 << 20))
    assert replica.propose("add 1", key="k" * 256) == "1"


def test_a_command_without_a_session_is_ignored_alike(members: list[Member]) -> None:
    replicas = start_replicas(LANGUAGES, members)
    request = b"\x0a\x05\xff\xff\xff{}"
    channel = f"grpc.insecure_channel('{members[0].host}:2382', [('grpc.enable_http_proxy', 0)])"
    run([os.environ["OUTRIGGER_PYTHON"], "-c", f"import grpc; {channel}.unary_unary('/outrigger.v1.Consensus/Propose')({request!r})"])
    assert members[0].application()["last_command"] == 1
    assert [replica.propose("add 1") for replica in replicas] == ["1", "2", "3"]
    assert_agreement(members)


def test_context_is_the_same_on_all_replicas_and_after_replay(members: list[Member]) -> None:
    replicas = start_replicas(LANGUAGES, members)
    began, results = time.time(), []
    for member in members:
        results += [replica.propose("context") for replica in replicas]
        # One of these is the leader.
        member.sidecar.kill()
        member.start()
    results.append(replicas[0].propose("context"))
    numbers, times, seeds = zip(*(map(int, result.split()) for result in results), strict=True)
    assert numbers[0] == 1 and list(numbers) == sorted(set(numbers))
    assert list(times) == sorted(times) and began - 1 < times[0] / 1000 < times[-1] / 1000 < time.time() + 1
    assert len(set(seeds)) == len(seeds) and not set(seeds) & set(numbers)

    trail = 0
    for context in zip(numbers, times, seeds, strict=True):
        trail = (trail * 31 + sum(context)) % 2**64
    assert [replica.read() for replica in replicas] == [f"0 {trail} 0"] * 3
    for replica in replicas:
        replica.kill()
    replicas = start_replicas(LANGUAGES[::-1], members)
    assert [(replica.read(), replica.loads()) for replica in replicas] == [(f"0 {trail} 0", 0)] * 3
    assert_agreement(members)


@pytest.mark.parametrize("mode", MODES)
def test_every_library_loads_a_saved_state(language: str, mode: str, start_cluster) -> None:
    (member,) = start_cluster(1, limit="4MiB")
    saver = Driver(language, member, mode)
    assert saver.propose("add 5", key="five") == "5"
    saver.propose("context")
    # It takes several messages to send this.
    saver.propose("fill 1300000")
    expected = saver.read()
    member.save()
    assert saver.saves() == 1
    saver.kill()
    for loader_language, loader_mode in itertools.product(LANGUAGES, ["bytes" if mode == "bytes" else "stream-off", "stream"]):
        loader = Driver(loader_language, member, loader_mode)
        assert loader.propose("add 5", key="five") == "5"
        assert (loader.read(), loader.loads()) == (expected, 1), f"{loader_language}, {loader_mode}"
        loader.kill()


def test_only_local_reads_work_without_a_quorum(mixed: list[str], members: list[Member]) -> None:
    replica, *_ = start_replicas(mixed, members)
    assert replica.propose("add 5") == "5"
    for member in members[1:]:
        member.sidecar.kill()
    fails("timeout", replica.read, timeout=0.5)
    assert replica.value(local=True) == 5
    members[0].sidecar.kill()
    assert replica.value(local=True) == 5

    # A new process must not serve its empty state.
    replica.process.kill()
    members[0].start()
    replica = Driver(mixed[0], members[0])
    fails("timeout", replica.read, local=True, timeout=0.5)
    waiting = replica.send("read", local=True)
    members[1].start()
    until("the replay", waiting.done)
    assert waiting.result() == "5 0 0"


def test_calls_from_callbacks_fail_at_once(language: str, member: Member) -> None:
    replica = Driver(language, member)
    assert replica.propose("nested") == "misuse misuse"
    assert replica.read(nested=True) == "misuse"
    assert replica.read(nested=True, local=True) == "misuse"
    assert replica.propose("add 1") == "1"
