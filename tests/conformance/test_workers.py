"""Several processes in one pod: clients that only propose, and a second state machine."""

from __future__ import annotations

import time
from concurrent.futures import FIRST_COMPLETED, Future, wait

from checks import (
    assert_agreement,
    count_through_kills,
    evict_all_sessions,
    fails,
    refusal_timeout,
    start_replicas,
)
from cluster import Member
from driver import LANGUAGES, Driver
from processes import PATIENCE_SECONDS, until


def test_clients_apply_commands_once_across_kills(members: list[Member]) -> None:
    replicas = start_replicas(LANGUAGES, members)
    clients = [Driver(language, member, "client") for language, member in zip(LANGUAGES[1:] + LANGUAGES[:1], members, strict=True)]
    count_through_kills(replicas, clients)
    assert_agreement(members)


def test_clients_share_keys_with_the_replica(language: str, member: Member) -> None:
    clients = [Driver(client, member, "client") for client in LANGUAGES]
    # They may start before the replica.
    first = [client.send("propose", command="add 1", key="first") for client in clients]
    replica = Driver(language, member)
    assert [result.result(PATIENCE_SECONDS) for result in first] == ["1"] * 3
    for proposer in replica, *clients:
        assert proposer.propose("add 1", key="first") == "1"
        fails("key_reused", proposer.propose, "add 2", key="first")
        assert proposer.propose("get") == "1 0 0"


def test_clients_work_after_their_sessions_are_evicted(start_cluster) -> None:
    members = start_cluster(3, limit="16MiB")
    replicas = start_replicas(LANGUAGES, members)

    def start_clients() -> list[Driver]:
        return [Driver(language, member, "client") for language in LANGUAGES for member in members]

    early = start_clients()
    assert [int(client.propose("add 1")) for client in early] == list(range(1, 10))
    evict_all_sessions(replicas[LANGUAGES.index("go")])

    # The early clients' sessions are gone, and the late ones do not know yet how many sessions have begun.
    assert [int(client.propose("add 1")) for client in early] == list(range(10, 19))
    assert [int(client.propose("add 1", key=f"late-{index}")) for index, client in enumerate(start_clients())] == list(range(19, 28))
    assert [replica.value() for replica in replicas] == [27] * 3
    assert_agreement(members)


def send_calls(driver: Driver, timeout: float) -> list[Future[str]]:
    requests = [("wait_ready", {}), ("read", {}), ("read", {"local": True}), ("propose", {"command": "get"})]
    return [driver.send(op, timeout=timeout, **fields) for op, fields in requests]


def test_second_state_machine_is_told_when_its_time_is_over(language: str, member: Member) -> None:
    first = Driver(language, member)
    assert first.propose("add 1") == "1"
    second, other = Driver(language, member), Driver(language, member, "other")
    first_pid = str(first.process.child.pid)
    until("the refusal", lambda: first_pid in second.process.log() and first_pid in other.process.log())
    assert second.propose("add 1") == "2"

    began = time.monotonic()
    pending = send_calls(other, refusal_timeout(language))
    wait(pending, PATIENCE_SECONDS, FIRST_COMPLETED)
    assert time.monotonic() - began > refusal_timeout(language) * 0.8
    for call in pending:
        assert first_pid in fails("second_replica", call.result, PATIENCE_SECONDS)
    assert first.value() == 2


def test_calls_of_a_second_state_machine_wait_for_the_takeover(language: str, member: Member) -> None:
    first = Driver(language, member)
    assert first.propose("add 1") == "1"
    second = Driver(language, member, "other")
    until("the refusal", lambda: str(first.process.child.pid) in second.process.log())
    pending = send_calls(second, PATIENCE_SECONDS)
    # This outlasts the second for which a library takes a refusal to be transient.
    fails("second_replica", second.propose, "add 1", timeout=2)
    first.process.kill()
    assert [call.result(PATIENCE_SECONDS) for call in pending] == ["", "1 0 0", "1 0 0", "1 0 0"]
    assert second.propose("add 1") == "2"
