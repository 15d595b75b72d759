"""A replica that differs from the others is reported. The other tests check that replicas which agree are not."""

from __future__ import annotations

import time

import pytest
from checks import DIVERGED, start_replicas
from cluster import Member
from driver import Driver
from processes import until

PROMISED_SECONDS = 10


@pytest.mark.parametrize("kind", ["result", "state"])
def test_divergence_is_reported_and_the_outvoted_replica_does_not_save(kind: str, mixed: list[str], members: list[Member]) -> None:
    odd = Driver(mixed[0], members[0], odd=True).ready()
    honest = start_replicas(mixed[1:], members[1:])
    odd.propose("add 1")
    honest[0].propose(f"odd-{kind}")
    began = time.monotonic()
    if kind == "result":
        # The report must name the first difference. States are compared only now and then, so they stay at the command.
        for command in "add 1", "odd-result", "add 1":
            odd.propose(command)

    def sides() -> list[str | None]:
        return [(member.divergence() or {}).get("side") for member in members]

    until("a report on every member", lambda: sides() == ["minority", "majority", "majority"])
    assert time.monotonic() - began < PROMISED_SECONDS
    for member, peers in [(members[0], members[1:]), (members[1], members[:1]), (members[2], members[:1])]:
        report = member.divergence()
        assert report and (report["command"], report["kind"], report["peers"]) == (2, kind, [peer.name for peer in peers])
        assert member.metric(f'outrigger_app_diverged_command{{peer="{peers[0].name}"}}') == 2
        until("the report in the log", lambda m=member, peer=peers[0]: any(DIVERGED in line and peer.name in line for line in m.sidecar.log().splitlines()))

    refused = members[0].cli("app", "save")
    assert refused.returncode != 0 and members[1].name in refused.stdout
    odd.pad_until_saved()
    assert odd.saves() == 0

    # A repaired replica loads the majority's state, which clears the report.
    odd.kill()
    repaired = Driver(mixed[0], members[0])
    repaired.propose("add 1")
    until("the reports to clear", lambda: sides() == [None] * 3)
    assert repaired.read() == honest[0].read()
