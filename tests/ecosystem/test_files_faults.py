"""Unmodified programs under `outrigger elect --files`, through kills, freezes and partitions."""

import contextlib
import os
import random
import shutil
from pathlib import Path

import pytest
from election import needs_root
from files_daemons import DAEMONS, KEEP_DUMPABLE, public_site_fixture  # noqa: F401
from files_driver import Lost, call, patiently, run_control, run_faults
from files_programs import PROGRAMS, PocketBase, PostgreSQL
from processes import run, until
from singleton_files import INNER, OUTER, Hosts, kine

FAULTS = ["kill", "kill-host", "lose-directory", "crash", "stop", "freeze", "freeze-wrapper", "partition", "quorum", "hiccup", "member"]
STRIKES = int(os.environ.get("OUTRIGGER_TEST_FAULTS", "20"))
SEED = int(os.environ.get("OUTRIGGER_TEST_SEED", "1").split()[0])


def faults(rng, kinds):
    """Each kind once, and again in another order."""
    return [fault for _ in range(STRIKES) for fault in rng.sample(kinds, len(kinds))][:STRIKES]


@pytest.mark.gate
@pytest.mark.parametrize("name", ["redis-always", "postgresql"])
def test_a_program_keeps_its_writes_when_its_host_dies_or_is_cut_off(site, name):
    run_faults(site, PROGRAMS[name](site), ["kill-host", "partition"], SEED)


@pytest.mark.parametrize("name", PROGRAMS)
def test_the_control_loses_nothing_when_killed_on_its_own_disk(site, name):
    run_control(site, PROGRAMS[name](site), STRIKES, SEED)


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_loses_nothing_through_random_faults(site, name):
    run_faults(site, PROGRAMS[name](site), faults(random.Random(f"{SEED} {name}"), [*FAULTS, "revoke"]), SEED)


@needs_root
@pytest.mark.parametrize("name", DAEMONS)
def test_the_control_of_a_daemon_that_drops_root_loses_nothing(public_site, name):
    run_control(public_site, DAEMONS[name](public_site), STRIKES, SEED)


@needs_root
@pytest.mark.parametrize("name", DAEMONS)
def test_a_daemon_that_drops_root_loses_nothing_through_random_faults(public_site, name):
    run_faults(public_site, DAEMONS[name](public_site), faults(random.Random(f"{SEED} {name}"), [*FAULTS, "revoke"]), SEED)


@needs_root
@pytest.mark.parametrize("name", DAEMONS)
def test_a_daemon_that_is_kept_dumpable_loses_nothing(public_site, name):
    strikes = ["kill-host", "partition", "stop", "crash", "lose-directory"][:STRIKES]
    run_faults(public_site, DAEMONS[name](public_site), strikes, SEED, flags=[KEEP_DUMPABLE])


def test_without_the_filter_clients_of_the_gate_lose_nothing(site):
    run_faults(site, PocketBase(site), ["kill-host", "partition"] * 3, SEED, [OUTER], ["--gate-only"])


def test_without_the_filter_clients_that_bypass_the_gate_lose_writes(site):
    with pytest.raises(Lost):
        run_faults(site, PocketBase(site), ["kill-host", "partition"] * 3, SEED, [INNER], ["--gate-only"])


def test_postgresql_does_not_find_a_thread_of_the_wrapper_under_the_process_id_in_its_lock_file(site):
    """PostgreSQL refuses to start if that ID exists and is not its own. A probe or a `kubectl exec` shifts a container's IDs, as `true` does here."""
    program = PostgreSQL(site)
    (host,) = Hosts(site, program.command, "--ttl=4", size=1, container=program.container).all

    def query():
        assert host.wrapper.is_running(), host.wrapper.log()[-1000:]
        return call(program, lambda client: client.call("SELECT 1"), host.ip, OUTER)

    for shift in 1, 0, 3, 0, 5:
        host.start(["sh", "-c", "/bin/true; " * shift + 'exec "$@"', "shift"])
        assert patiently("PostgreSQL to answer", query) == [["1"]]
        host.kill()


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
