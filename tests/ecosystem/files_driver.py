"""Runs a program under writes, either through faults under the wrapper or, as the control, through `kill -9` on its own disk.

After each fault the program must start, and must serve every write that it has acknowledged.
"""

import contextlib
import itertools
import os
import random
import shutil
import signal
import threading
import time

from election import child_of
from processes import PATIENCE_SECONDS, run, until
from singleton_files import INNER, OUTER, Hosts

FAULTS_PER_EXPORT = 5
# A first start includes the program's setup, on a machine that may run several tests.
START_SECONDS = 3 * PATIENCE_SECONDS


class Lost(AssertionError):
    """A program lacks writes that it has acknowledged."""


def assert_kept(acknowledged, found, when):
    if lost := [key for key, value in acknowledged.items() if found.get(key) != value]:
        raise Lost(f"{when}: lost {len(lost)} of {len(acknowledged)} acknowledged writes, such as {lost[:3]}")


@contextlib.contextmanager
def evidence(site):
    """After a failure, this keeps the logs and the program's directories, which the site would remove."""
    try:
        yield
    except Exception:
        kept = site.folder.with_name(f"{site.folder.name}-failed")
        for process in site.processes:
            process.kill()
        kept.mkdir()
        for pattern in "*.log", "files-*", "export-*", "own-disk":
            for path in site.folder.glob(pattern):
                (shutil.copy if path.is_file() else shutil.move)(path, kept)
        print(f"the logs and directories are in {kept}")
        raise


def call(program, method, ip, port, *arguments):
    with contextlib.closing(program.connect(ip, port)) as client:
        return method(client, *arguments)


def patiently(what, attempt):
    """Repeats an attempt while it raises OSError, and returns its result. Each attempt may cost the program a process, so they are paced."""

    def probe():
        try:
            return [attempt()]
        except OSError:
            time.sleep(0.1)
            raise

    return until(what, probe, START_SECONDS)[0]


class Writers:
    """Four clients that try each host in turn, and remember what was acknowledged. They take turns among the ports.

    A key begins with its writer's number. To save CPU time, they write at full speed only just before a fault.
    """

    def __init__(self, program, ips, ports, seed):
        self.program, self.ips, self.ports = program, ips, ports
        self.acknowledged, self.counts, self.errors = {}, [0] * 4, [None] * 4
        self.is_done, self.hurry_until = False, 0
        self.threads = [threading.Thread(target=self.write, args=(number, random.Random(f"{seed} {number}")), daemon=True) for number in range(4)]
        for thread in self.threads:
            thread.start()

    def write(self, number, rng):
        keys, ips = (f"{number}-{count}" for count in itertools.count()), itertools.cycle(self.ips)
        ip = next(ips)
        while not self.is_done:
            try:
                with contextlib.closing(self.program.connect(ip, self.ports[(number + self.counts[number]) % len(self.ports)])) as client:
                    # PostgreSQL stops only when its clients have left.
                    for key in itertools.islice(keys, rng.randint(1, max(4, int(2 / self.program.pause_seconds)))):
                        value = rng.randbytes(rng.choices([20, 3000], [50, 1])[0]).hex()
                        self.acknowledged.update([self.program.write(client, key, value, rng)])
                        self.counts[number] += 1
                        self.pause(rng)
            except OSError as error:
                self.errors[number], ip = error, next(ips)
                time.sleep(0.05)

    def pause(self, rng):
        end = time.monotonic() + rng.uniform(0, 2 * self.program.pause_seconds)
        time.sleep(rng.uniform(0, 0.004))
        while self.hurry_until < time.monotonic() < end and not self.is_done:
            time.sleep(0.03)

    def await_progress(self, rng, check=lambda: None):
        """Returns when each writer has had new writes acknowledged, and all are writing at full speed."""
        goals = [count + rng.randint(1, max(1, int(1 / self.program.pause_seconds))) for count in self.counts]

        def has_progressed():
            check()
            self.hurry_until = time.monotonic() + 0.2
            if any(count < goal for count, goal in zip(self.counts, goals, strict=True)):
                raise OSError(f"the counts are {self.counts} of {goals}, and the last errors {self.errors}")
            return True

        until("acknowledged writes of every writer", has_progressed, START_SECONDS)

    def close(self):
        self.is_done = True


class Alone:
    """A program without the wrapper."""

    def __init__(self, site, program, directory):
        self.site, self.program, self.directory, self.ip = site, program, directory, next(site.hosts)
        directory.mkdir(exist_ok=True)
        self.start()

    def start(self):
        self.process = self.site.start(f"alone-{self.ip}", [*self.program.container, *self.program.command(self.directory, f"{self.ip}:{INNER}")])

    def pid(self):
        return child_of(self.process.child.pid) if self.program.container else self.process.child.pid

    def assert_running(self):
        assert self.process.is_running(), f"the program has exited:\n{self.process.log()[-3000:]}"

    def call(self, method, *arguments):
        return patiently("the program to answer", lambda: self.assert_running() or call(self.program, method, self.ip, INNER, *arguments))

    def kill(self):
        """The kernel kills all processes of a container with its first one, and reports that one's exit last."""
        self.assert_running()
        os.kill(self.pid(), signal.SIGKILL)
        self.process.child.wait()


def check_copy(site, program, directory, acknowledged, when):
    """The program must start alone on the directory, have the writes, and pass its own check."""
    # An export keeps the owners that the container saw.
    if program.keeps_owners:
        # Its top directory is closed to other users, unlike a volume.
        directory.chmod(0o755)
    else:
        run(["chown", "-hR", f"{os.getuid()}:{os.getgid()}", directory])
    if program.has_port:
        alone = Alone(site, program, directory)
        assert_kept(acknowledged, alone.call(program.read), when)
        alone.call(program.check_server, alone.ip)
        alone.kill()
    else:
        assert_kept(acknowledged, program.read_directory(directory), when)
    program.check_directory(directory)


def run_control(site, program, kills, seed):
    rng, alone = random.Random(seed), Alone(site, program, site.folder / "own-disk")
    alone.call(program.prepare)
    with evidence(site), contextlib.closing(Writers(program, [alone.ip], [INNER], seed)) as writers:
        for number in range(1, kills + 1):
            writers.await_progress(rng, alone.assert_running)
            alone.kill()
            alone.start()
            assert_kept(dict(writers.acknowledged), alone.call(program.read), f"kill {number}")
            until("the program's processes", lambda: program.check_processes(alone.pid(), ()) or True)
        writers.await_progress(rng, alone.assert_running)
        alone.kill()
    check_copy(site, program, alone.directory, dict(writers.acknowledged), "at the end")
    print(f"RESULT {type(program).__name__} alone: {kills} kills, kept all {len(writers.acknowledged)} acknowledged writes")


class ProgramHosts(Hosts):
    """A wrapper exits when its program does, so an exit without a fault means that the program has failed. An extra failover is allowed."""

    patience_seconds = START_SECONDS

    def __init__(self, site, program, *flags):
        options = {"is_linked": True, "is_gated": program.has_port, "container": program.container}
        super().__init__(site, program.command, "--ttl=2", *flags, member_flags=["--quota-bytes=1GiB"], **options)
        self.program, self.tokens = program, set()

    def assert_running(self):
        for host in self.all:
            assert host is self.struck or host.wrapper.is_running(), f"{host.ip} has exited without a fault:\n{host.wrapper.log()[-3000:]}"

    def serving(self, after):
        self.assert_running()
        if found := super().serving(after):
            self.tokens.add(found[0])
        return found

    def call(self, method, port):
        return patiently("the leader's program to answer", lambda: call(self.program, method, self.leader().ip, port))

    def check_processes(self):
        until("the processes of the leader's program", lambda: self.program.check_processes(self.leader().program_pid(), self.flags) or True)


def run_faults(site, program, faults, seed, ports=(OUTER, INNER), flags=()):
    rng, began = random.Random(seed), time.monotonic()
    with evidence(site), contextlib.closing(ProgramHosts(site, program, *flags)) as hosts:
        hosts.start()
        hosts.call(program.prepare, OUTER)
        with contextlib.closing(Writers(program, [host.ip for host in hosts.all], ports, seed)) as writers:
            for number, fault in enumerate(faults, 1):
                hosts.check_processes()
                end_disturbance = hosts.disturb_standby(rng)
                writers.await_progress(rng, hosts.assert_running)
                end_disturbance()
                when = f"fault {number} ({fault} at {hosts.strike(fault, rng).ip})"
                assert_kept(dict(writers.acknowledged), hosts.call(program.read, rng.choice(ports)), when)
                print(f"{time.monotonic() - began:.0f} s: {when}: kept {len(writers.acknowledged)}", flush=True)
                if number % FAULTS_PER_EXPORT == 0:
                    acknowledged = dict(writers.acknowledged)
                    check_copy(site, program, export := hosts.export(), acknowledged, f"the export after {when}")
                    shutil.rmtree(export)
            writers.await_progress(rng, hosts.assert_running)
        # An export is what a standby would get. This is what one has got. The standbys die first, so that none takes over.
        leader, acknowledged = hosts.leader(), dict(writers.acknowledged)
        for host in sorted(hosts.all, key=lambda host: host is leader):
            host.kill()
        check_copy(site, program, leader.directory, acknowledged, "the last leader's directory")
    summary = f"{len(faults)} faults, {len(hosts.tokens)} leaders, {time.monotonic() - began:.0f} s"
    print(f"RESULT {type(program).__name__} under the wrapper: {summary}, kept all {len(acknowledged)} acknowledged writes")
