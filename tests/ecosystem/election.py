"""Candidates of `outrigger elect`, and two judges of whether their programs overlap.

All processes of a run share a file lock, which the next run must get at once. And processes append their fencing token to one journal,
in which a lower token must never follow a higher one.
"""

import contextlib
import fcntl
import json
import os
import socket
import subprocess
from pathlib import Path

import pytest
from processes import until
from servers import OUTRIGGER

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="changes users, namespaces or cgroups")

STUBBORN = "trap '' TERM; sleep 600 & wait"
# The program leaves its process group, as under tini.
ESCAPING = "setsid sh -c \"trap '' TERM; touch escaped; sleep 600\" & wait"
# The loops end with the test's folder, so that a failed test leaves no process behind. They check a file that they do not create again.
WORK = "while [ -e lock ] && echo $OUTRIGGER_FENCING_TOKEN >>journal; do sleep 0.05; done"
# Each process starts the next in a new session, and exits.
HOPPING = """export HOP='[ -e lock ] && echo $OUTRIGGER_FENCING_TOKEN >>journal && sleep 0.01 && setsid -f sh -c "$HOP"'; sh -c "$HOP"; exec sleep 600"""
# 200 processes that use all the CPU time that they get. Each waits for a line, because forking needs CPU time too.
BUSY = """mkfifo gate$OUTRIGGER_FENCING_TOKEN; exec 8<>gate$OUTRIGGER_FENCING_TOKEN; for i in $(seq 200); do
  (read -r line <&8; while [ -e lock ] && echo $OUTRIGGER_FENCING_TOKEN >>journal; do n=0; while [ $n -lt 200 ]; do n=$((n + 1)); done; done) &
done; touch busy; seq 200 >&8; wait"""
# Prefixes of the wrapper's command.
IN_CONTAINER = ("unshare", "--pid", "--mount-proc", "--kill-child")
WITHOUT_CAP_KILL = ("setpriv", "--bounding-set=-kill")


class Election:
    def __init__(self, site, members, name="job"):
        self.site, self.members, self.name, self.candidates = site, members, name, {}
        self.log, self.journal = site.folder / "runs", site.folder / "journal"
        for file in (self.log, self.journal, site.folder / "lock"):
            file.touch()
            file.chmod(0o666)
        site.folder.chmod(0o777)

    def command(self, name, program, *flags, members=None):
        endpoints = ",".join(member.url for member in members or self.members)
        return [OUTRIGGER, "elect", self.name, f"--endpoints={endpoints}", f"--value={name}", *flags, "--", *program]

    def join(self, name, script="exec sleep 600", *flags, members=None, prefix=(), env=None):
        start = f'cd "$0"; exec 9>lock; flock -n 9 || echo OVERLAP >>runs; echo {name} $$ $OUTRIGGER_FENCING_TOKEN >>runs; {script}'
        command = self.command(name, ["sh", "-c", start, self.site.folder], *flags, members=members)
        process = self.candidates[name] = self.site.start(name, [*prefix, *command], env)
        until(f"{name} to be a candidate", lambda: "leading" in process.log() or "standby" in process.log())
        return process

    def runs(self):
        text = self.log.read_text()
        assert "OVERLAP" not in text, text
        runs = [(name, int(pid), int(token)) for name, pid, token in map(str.split, text.splitlines())]
        tokens = [token for *_, token in runs]
        assert tokens == sorted(set(tokens)), text
        return runs

    def run(self, number):
        return until(f"run {number}", lambda: self.runs()[number:])[0]

    def check_journal(self):
        tokens = [int(token) for token in self.journal.read_text().split()]
        assert tokens and tokens == sorted(tokens), "a former leader's process has written after the next one's"

    def is_running(self):
        """This takes the lock for a moment, so it must not be called while a run may start."""
        with open(self.site.folder / "lock") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def wait_for_file(self, name):
        until(name, (self.site.folder / name).exists)

    def wrapper(self, name):
        """The process ID of a candidate's `outrigger elect`."""
        child = self.candidates[name].child
        return child_of(child.pid) if "unshare" in child.args else child.pid


def child_of(parent, word=""):
    """The ID of a child process with `word` in its command line, if there is one."""
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            is_child = int((folder / "stat").read_text().rpartition(")")[2].split()[1]) == parent
            if is_child and word in (folder / "cmdline").read_text():
                return int(folder.name)
    return None


@contextlib.contextmanager
def cpu_limit(name):
    """A cgroup with a limit of 100m. Yields the prefix that runs a command in it, and kills what is left at the end."""
    is_v1 = Path("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists()
    folder = Path("/sys/fs/cgroup/cpu" if is_v1 else "/sys/fs/cgroup", f"outrigger-test-{os.getpid()}-{name}")
    folder.mkdir()

    def remove():
        for pid in (folder / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), 9)
        folder.rmdir()
        return True

    try:
        (folder / ("cpu.cfs_quota_us" if is_v1 else "cpu.max")).write_text("10000")
        yield ("sh", "-c", f'echo $$ >{folder}/cgroup.procs && exec "$@"', "limit")
    finally:
        until("an empty cgroup", remove)


def container(**fields):
    """The environment in which the operator describes a container to the wrapper."""
    return {"OUTRIGGER_SINGLETON": json.dumps({"graceSeconds": 30, **fields})}


def hook(*words, env=None):
    return subprocess.run([OUTRIGGER, "elect-hook", *words], env={**os.environ, **(env or {})}, capture_output=True, text=True, timeout=60)


def direct(path, directive):
    """Sends a directive, as the sidecar does."""
    with socket.socket(socket.AF_UNIX) as stream:
        stream.settimeout(60)
        stream.connect(str(path))
        stream.sendall(json.dumps(directive).encode())
        stream.shutdown(socket.SHUT_WR)
        return stream.recv(1 << 16)


def granted_ttl(member, key):
    """The TTL of a key's lease, or 0 if it has just expired."""
    return int(member.call("lease/timetolive", ID=key["lease"]).get("grantedTTL", 0))


def ttls(member):
    return sorted(granted_ttl(member, key) for key in member.keys())


def restart(site, member):
    member.process.kill()
    member.process = site.start(member.host, member.process.child.args)
    until("the member to serve", member.revision)
