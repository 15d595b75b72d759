"""Random faults, at random moments, against `outrigger elect` with badly behaved programs.

A wrapper outside a container is never hit together with its watchdog, because no process would be left to stop the program.
"""

import base64
import contextlib
import os
import random
import signal
import time

import pytest
from election import (
    BUSY,
    HOPPING,
    IN_CONTAINER,
    WITHOUT_CAP_KILL,
    WORK,
    Election,
    child_of,
    container,
    cpu_limit,
    direct,
    granted_ttl,
    hook,
    restart,
)
from processes import holds, until

FAULTS = int(os.environ.get("OUTRIGGER_TEST_FAULTS", "25"))
SEEDS = [int(seed) for seed in os.environ.get("OUTRIGGER_TEST_SEED", "0 1 2").split()]
IS_ROOT = os.geteuid() == 0
PROGRAMS = [
    WORK,
    f"trap 'sleep 0.7; echo $OUTRIGGER_FENCING_TOKEN >>journal; exit' TERM; {WORK}",
    f"trap '' TERM INT; {WORK}",
    f"while [ -e lock ]; do timeout 600 sh -c '{WORK}'; done",
    f"(setsid sh -c 'trap \"\" TERM; {WORK}' &); exec sleep 600",
    # A daemon that outlives its main process.
    f"setsid sh -c 'trap \"\" TERM; {WORK}' & sleep 1",
    HOPPING,
]
OTHER_USER = f"exec setpriv --reuid=65534 setsid --wait sh -c 'trap \"\" TERM; {WORK}'"


def kill(pid, number):
    if pid:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


class Trial:
    def __init__(self, site, seed, cgroups):
        self.election, self.draw, self.cgroups = Election(site, site.members(3, found=True)), random.Random(seed), cgroups
        # When each wrapper was first seen dead.
        self.died = {}

    def alive(self):
        return [name for name, process in self.election.candidates.items() if process.is_running()]

    def join(self):
        election, draw, name = self.election, self.draw, f"c{len(self.election.candidates)}"
        script, prefix, ttl = draw.choice(PROGRAMS), (), 2
        match draw.randrange(8) if IS_ROOT else None:
            case 0:
                script, prefix = OTHER_USER, WITHOUT_CAP_KILL
            case 1:
                script, prefix, ttl = BUSY, self.cgroups.enter_context(cpu_limit(name)), 5
            case 2 | 3:
                prefix = IN_CONTAINER
        print(name, "runs", script, prefix)
        described = container(graceSeconds=2) if draw.random() < 0.7 else None
        flags = (f"--ttl={ttl}", f"--socket={election.site.folder / name}")
        election.join(name, script, *flags, members=draw.sample(election.members, draw.randint(1, 2)), prefix=prefix, env=described)

    def expire_long_leases(self):
        """A wrapper that dies in a hold leaves a lease of 120 s. This ends it after 5 s, which leaves its program less time, not more."""
        member = self.election.members[0]
        for key in member.keys():
            name = base64.b64decode(key["value"]).decode().split()[0].strip("()")
            is_long_dead = name not in self.alive() and time.monotonic() > self.died.setdefault(name, time.monotonic()) + 5
            if is_long_dead and granted_ttl(member, key) > 5:
                member.call("lease/revoke", ID=key["lease"])

    def active(self):
        """The name and token of the last run, if its watchdog is there."""
        self.expire_long_leases()
        while len(self.alive()) < 2:
            self.join()
        name, _, token = (self.election.runs() or [("", 0, 0)])[-1]
        return (name, token) if name in self.alive() and child_of(self.election.wrapper(name), "watchdog") else None

    def strike(self, name, token):
        """Returns the processes to continue afterwards."""
        wrapper, path = self.election.wrapper(name), self.election.site.folder / name
        watchdog = wrapper and child_of(wrapper, "watchdog")
        main = watchdog and child_of(watchdog)
        if self.draw.random() < 0.3:
            with contextlib.suppress(OSError):
                direct(path, "ExpectRestart")
            hook("ask", path, "hold")
            if self.draw.random() < 0.7:
                hook("ask", path, "release")
        fault = self.draw.choice(["wrapper"] * 5 + ["watchdog", "main", "hand over", "delete", "nothing"])
        print(name, fault)
        if fault == "wrapper":
            kill(wrapper, self.draw.choice([signal.SIGTERM, signal.SIGKILL, signal.SIGKILL, signal.SIGSTOP, signal.SIGSTOP]))
        elif fault == "watchdog":
            kill(watchdog, number := self.draw.choice([signal.SIGKILL, signal.SIGSTOP]))
            if number == signal.SIGKILL and watchdog and IN_CONTAINER[0] not in self.election.candidates[name].child.args:
                until("the wrapper to have cleaned up", lambda: not child_of(wrapper) or child_of(wrapper, "watchdog") not in (None, watchdog))
        elif fault == "main":
            kill(main, self.draw.choice([signal.SIGKILL, signal.SIGSTOP]))
        elif fault == "hand over":
            with contextlib.suppress(OSError):
                direct(path, {"Requeue": token})
        elif fault == "delete":
            hook("ask", path, "stop")
            kill(wrapper, signal.SIGTERM)
        return [wrapper, watchdog, main]

    def step(self):
        draw, election = self.draw, self.election
        # Some faults come during a handover, or hit a standby.
        is_aimed = draw.random() < 0.75 or not self.alive()
        name, token = until("a program", self.active) if is_aimed else (draw.choice(self.alive() or list(election.candidates)), 0)
        frozen = [member.process.child.pid for member in draw.sample(election.members, draw.choice([0, 0, 1, 1, 2, 3]))]
        struck = self.strike(name, token)
        for pid in frozen:
            kill(pid, signal.SIGSTOP)
        holds("no overlap", lambda: election.runs() is not None, draw.choice([draw.uniform(0, 0.3), draw.uniform(0, 3), draw.uniform(2, 6)]))
        for pid in frozen + struck:
            kill(pid, signal.SIGCONT)
        if draw.random() < 0.1:
            restart(election.site, draw.choice(election.members))


@pytest.mark.parametrize("seed", [pytest.param(SEEDS[0], marks=pytest.mark.gate), *SEEDS[1:]])
def test_random_faults_never_run_two_programs(site, seed):
    with contextlib.ExitStack() as cgroups:
        trial = Trial(site, seed, cgroups)
        for _ in range(FAULTS):
            trial.step()
        until("a program after the last fault", trial.active)
    trial.election.check_journal()
    print(f"seed {seed}: {FAULTS} faults, {len(trial.election.runs())} runs")
    assert len(trial.election.runs()) > FAULTS // 5, "too few handovers to prove anything"
