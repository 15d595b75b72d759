"""Unmodified programs under `outrigger elect --files`, through kills, freezes and partitions."""

import contextlib
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from processes import ROOT, run, until
from servers import OUTRIGGER
from singleton_files import (
    INNER,
    OUTER,
    Hosts,
    NoteWriters,
    kine,
    lost_notes,
    pocketbase,
)

FAULTS = ["kill", "kill-host", "lose-directory", "crash", "stop", "freeze", "freeze-wrapper", "partition", "quorum", "hiccup", "member"]
STRIKES = int(os.environ.get("OUTRIGGER_TEST_FAULTS", "24"))
SEED = int(os.environ.get("OUTRIGGER_TEST_SEED", "1").split()[0])


def faults(rng, kinds):
    """Each kind once, and again in another order."""
    return [fault for _ in range(STRIKES) for fault in rng.sample(kinds, len(kinds))][:STRIKES]


def lost_by_pocketbase(site, port, strikes):
    rng = random.Random(SEED)
    with contextlib.closing(Hosts(site, pocketbase, "--ttl=2", is_linked=True)) as hosts:
        hosts.start()
        writers = NoteWriters(hosts, port)
        try:
            for fault in strikes:
                writers.await_progress()
                hosts.strike(fault, rng)
                acknowledged = list(writers.acknowledged)
                directory = hosts.check_integrity()
                if lost := lost_notes(directory, acknowledged):
                    return f"{fault} lost {len(lost)} of {len(acknowledged)} records, such as {lost[0]}"
                shutil.rmtree(directory)
            writers.await_progress()
        finally:
            writers.stop()
        print(f"{len(strikes)} faults, {len(writers.acknowledged)} records, {sum(bool(it[1]) for it in writers.acknowledged)} uploads")
        # The export is what a standby would get. This is what one has got.
        return lost_notes(hosts.leader().directory, writers.acknowledged)


@pytest.mark.gate
def test_pocketbase_keeps_its_records_and_uploads_when_its_host_dies(site):
    assert not lost_by_pocketbase(site, OUTER, ["kill-host", "partition"])


def test_pocketbase_loses_nothing_through_random_faults(site):
    assert not lost_by_pocketbase(site, OUTER, faults(random.Random(SEED), [*FAULTS, "revoke"]))


def test_the_same_check_fails_for_clients_that_bypass_the_gate(site):
    assert "lost" in lost_by_pocketbase(site, INNER, ["kill-host", "partition"] * 3)


def test_the_history_of_kines_clients_is_linearizable_through_random_faults(site):
    """A revoked leader may still serve reads, which the promise excludes, so that fault is left out."""
    rng = random.Random(SEED)
    binary = os.environ.get("OUTRIGGER_KINE_CLIENTS_BIN") or Path(run(["bash", "tests/build.sh", "--quiet"], env={"PROFILE": "dev"}), "kine-clients")
    with contextlib.closing(Hosts(site, kine, "--ttl=2", is_linked=True)) as hosts:
        hosts.start()
        clients = site.start("clients", [binary, *(f"{host.ip}:{OUTER}" for host in hosts.all)])

        def await_progress():
            lines = clients.log().count("\n")
            until("acknowledged writes", lambda: clients.log().count("\n") > lines + 1)

        for fault in faults(rng, FAULTS):
            await_progress()
            hosts.strike(fault, rng)
            shutil.rmtree(hosts.check_integrity())
        await_progress()
        clients.child.stdin.close()
        assert clients.child.wait(600) == 0, clients.log()[-3000:]
        print(clients.log().splitlines()[-1])


@pytest.mark.parametrize(("seed", "steps", "large"), [(SEED + 10, 400, 600_000), (SEED + 11, 40, 50_000_000)])
def test_the_random_sqlite_workload_with_more_steps_and_larger_transactions(site, seed, steps, large):
    (member,) = site.members(1, found=True)
    arguments = [OUTRIGGER, f"{member.host}:2379", site.folder, seed, steps, large]
    subprocess.run([sys.executable, "-B", ROOT / "tests/files/model.py", *map(str, arguments)], check=True)
