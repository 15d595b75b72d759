"""`propose_many` applies its commands in order and once, and says how far it got."""

from __future__ import annotations

import itertools

from checks import evict_all_sessions, start_replicas
from cluster import Member, leader_of
from driver import PADDING, Driver
from processes import PATIENCE_SECONDS, until


def many(driver: Driver, commands: list[str], **fields: float | str) -> list[str]:
    return driver.call("propose_many", command=",".join(commands), **fields).split(",")


def assert_ordered(driver: Driver, first: int = 0) -> None:
    totals = [str(first + total) for total in itertools.accumulate(range(100))]
    assert many(driver, [f"add {number}" for number in range(100)]) == ["ok", *totals]


def test_commands_of_any_size_keep_their_order_and_their_results(language: str, start_cluster) -> None:
    (member,) = start_cluster(1, limit="16MiB")
    replica = Driver(language, member)
    assert_ordered(replica)
    assert many(replica, ["add 1", PADDING, PADDING * 20, "", "odd-state", "add 1"]) == ["ok", "4951", "bad", "bad", "bad", "", "4952"]
    assert many(replica, ["large 500000"] * 33) == ["ok", *["x" * 500_000] * 33]
    assert many(replica, ["large 600000", "add 1"]) == ["result_lost", "lost", "4953"]
    assert (many(replica, ["add 1", PADDING * 30]), replica.value()) == (["refused"], 4953)


def test_a_timeout_leaves_a_known_prefix_applied(language: str, member: Member) -> None:
    replica = Driver(language, member).ready()
    kind, *results = many(replica, ["slow 20"] * 500, timeout=3)
    assert results == [str(count + 1) for count in range(len(results))] != []
    assert 0 <= replica.value() - len(results) <= {"timeout": 0, "unknown": 32}[kind]
    assert_ordered(replica, replica.value())


def test_a_call_continues_through_kills(language: str, start_cluster) -> None:
    members = start_cluster(3, limit="16MiB")
    replicas, client = start_replicas(["go"] * 3, members), Driver(language, members[0], "client")
    commands = [f"add {number}" if number % 2 else "slow 5" for number in range(2000)]
    pending = client.send("propose_many", command=",".join(commands), timeout=PATIENCE_SECONDS)
    for step in 1, 2, 3:
        until("progress", lambda step=step: (members[0].status().get("application") or {}).get("last_command", 0) > step * 300)
        (leader_of(members) if step == 2 else members[0]).restart()
    kind, *results = pending.result(PATIENCE_SECONDS).split(",")
    totals = list(itertools.accumulate(number if number % 2 else 1 for number in range(2000)))
    assert all(result in ("lost", str(total)) for result, total in zip(results, totals, strict=True))
    assert (kind, replicas[1].value()) == ("result_lost" if "lost" in results else "ok", totals[-1])


def test_a_call_starts_over_when_its_session_has_expired(start_cluster) -> None:
    (member,) = start_cluster(1, limit="16MiB")
    replica, clients = Driver("go", member), [Driver(language, member, "client") for language in ("python", "go", "rust")]
    for client in clients:
        client.propose("get")
    evict_all_sessions(replica)
    for client in clients:
        assert_ordered(client, replica.value())
