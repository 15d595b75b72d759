"""An idempotency key lasts through restarts and restores, for single commands and for bulk calls."""

from __future__ import annotations

import itertools
import random

import pytest
from checks import assert_agreement, fails, start_replicas
from cluster import Member, leader_of
from driver import LANGUAGES, Driver
from processes import PATIENCE_SECONDS
from test_bulk import many
from test_bursts import CROWD, script

ROWS = [f"add {number}" for number in range(100)]
TOTALS = [str(100 + total) for total in itertools.accumulate(range(100))]


def assert_remembered(caller: Driver) -> None:
    assert caller.propose("add 100", key="payment") == "100"
    assert many(caller, ROWS, key="import") == ["ok", *TOTALS]
    fails("key_reused", caller.propose, "add 200", key="payment")
    fails("key_reused", caller.propose, "add 0", key="import")
    assert many(caller, ROWS[1:], key="import") == many(caller, ROWS, key="payment") == ["key_reused"]


def test_keys_and_results_outlast_a_restart_of_all_members_and_a_restore(language: str, start_cluster) -> None:
    members = start_cluster(3, limit="16MiB")
    replicas = start_replicas([language, "go", "go"], members)
    assert_remembered(replicas[0])
    script(CROWD, members[1])
    assert_agreement(members)
    members[1].save()
    assert replicas[0].propose("add 1", key="after the save") == "5051"
    backup = members[0].back_up("backup.db")
    for member in members:
        member.sidecar.kill()
    # The third stays down, and nothing waits for it.
    for member in members[:2]:
        member.start()
    (restored,) = start_cluster(1, limit="16MiB", flags=[f"--restore-from={backup}"])
    for replica in replicas[0], replicas[1].replaced(), Driver(language, restored):
        assert_remembered(replica.ready())
        assert_remembered(Driver(language, replica.member, "client"))
        assert (replica.propose("add 1", key="after the save"), replica.value()) == ("5051", 5051)


def test_a_repeated_bulk_call_applies_only_what_is_missing(language: str, member: Member) -> None:
    replica, commands = Driver(language, member).ready(), ["slow 20"] * 200
    assert many(replica, commands, key="import", timeout=1)[0] in ("timeout", "unknown")
    assert many(replica, commands, key="import") == ["ok", *map(str, range(1, 201))]
    assert many(replica, ["add 0"] * 1025, key="long")[0] == "ok"
    assert many(replica, ["add 0"] * 1025, key="long") == ["result_lost", *["200"] * 1024, "lost"]


@pytest.mark.parametrize("seed", [1, 2])
def test_concurrent_repeats_through_kills_are_applied_once(seed: int, start_cluster) -> None:
    draw, members = random.Random(seed), start_cluster(3)
    replicas = start_replicas(list(LANGUAGES), members)
    calls = [("propose", "add 1", f"one-{number}") for number in range(60)]
    calls += [("propose_many", ",".join(["add 1"] * 70), f"many-{number}") for number in range(6)]
    for _ in range(4):
        pending = [draw.choice(replicas).send(op, command=command, key=key, timeout=3) for op, command, key in draw.sample(calls * 2, 40)]
        pending[draw.randrange(10)].exception(PATIENCE_SECONDS)
        victim = draw.choice([leader_of(members), *members])
        victim.restart()
        for each in pending:
            each.exception(PATIENCE_SECONDS)
    for op, command, key in calls:
        assert len({replica.call(op, command=command, key=key) for replica in replicas}) == 1
    assert replicas[0].value() == 60 + 6 * 70
