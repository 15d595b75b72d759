"""Programs under frequent signals. A signal can interrupt a call that waits for the wrapper's filter, and no program may fail because of that.

Each test also runs without the wrapper, to show that the program itself bears the signals.
"""

import contextlib
import random
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from files_driver import START_SECONDS, Alone, assert_kept, call, check_copy, patiently
from files_programs import SOURCES, Django, PostgreSQL, postgres
from processes import run, until
from singleton_files import INNER, OUTER, Hosts, send

pytestmark = pytest.mark.parametrize("is_wrapped", [False, True], ids=["alone", "wrapped"])
LINES = 10_000


def children(pid):
    with contextlib.suppress(OSError):
        return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
    return []


@contextlib.contextmanager
def signals(*storms):
    """Each storm is a signal, a function that gives its receivers, and the mean pause in seconds."""
    is_done = threading.Event()

    def repeat(number, receivers, seconds):
        while not is_done.is_set():
            send(number, *receivers())
            time.sleep(random.uniform(0, 2 * seconds))

    with ThreadPoolExecutor(len(storms)) as pool:
        senders = [pool.submit(repeat, *storm) for storm in storms]
        try:
            yield
        finally:
            is_done.set()
        for sender in senders:
            sender.result()


class Server:
    """A program that serves, alone or under a wrapper whose lease outlasts any load."""

    def __init__(self, site, program, is_wrapped):
        self.site, self.program = site, program
        if is_wrapped:
            self.hosts = Hosts(site, program.command, "--ttl=60", size=1, container=program.container)
            host = self.hosts.start()
            self.ip, self.ports, self.process, self.pid = host.ip, (OUTER, INNER), host.wrapper, host.program_pid()
        else:
            alone = Alone(site, program, site.folder / "own-disk")
            self.hosts, self.ip, self.ports, self.process, self.pid = None, alone.ip, (INNER, INNER), alone.process, until("the program", alone.pid)
        patiently("the program to answer", lambda: call(program, program.prepare, self.ip, INNER))
        patiently("the program to answer", lambda: call(program, program.read, self.ip, INNER))

    def check(self, acknowledged, errors):
        assert self.process.is_running(), self.process.log()[-3000:]
        if error := re.search(f"(Interrupted system call|{errors})(.*\n){{1,40}}", self.process.log()):
            pytest.fail(error[0])
        assert_kept(acknowledged, call(self.program, self.program.read, self.ip, self.ports[0]), "after the signals")
        if self.hosts:
            check_copy(self.site, self.program, self.hosts.export(), acknowledged, "the export")


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_a_shell_with_traps_writes_every_line(site, shell, is_wrapped):
    def command(directory, _address=None):
        return ["env", f"--chdir={directory}", shell, SOURCES / "signalled.sh", str(LINES), site.folder]

    if is_wrapped:
        hosts = Hosts(site, command, "--ttl=60", size=1, is_gated=False)
        (host,) = hosts.all
        host.start()
        process = host.wrapper
    else:
        (directory := site.folder / "own-disk").mkdir()
        process = site.start("shell", command(directory))
    until("the traps", lambda: (site.folder / "began").exists() or not process.is_running())
    pids = [host.program_pid() if is_wrapped else process.child.pid]

    def receivers():
        # A shell resets its traps when it exits.
        return [] if (site.folder / "trapped").exists() else pids

    with signals((signal.SIGUSR1, receivers, 0.0002), (signal.SIGHUP, receivers, 0.001)):
        code = process.child.wait(START_SECONDS)
    assert code == 0 and "Interrupted system call" not in process.log(), process.log()[-3000:]
    numbers = [str(number) for number in range(1, LINES + 1)]
    assert re.findall(r"printed (\d+)", process.log()) == numbers
    directory = hosts.export() if is_wrapped else directory
    found = {name: (directory / name).read_text().split() for name in ("reopened", "kept-open", "rewritten", "piped")}
    assert found == {"reopened": numbers, "kept-open": numbers, "rewritten": numbers[-1:], "piped": numbers[19::20]}
    assert int((site.folder / "trapped").read_text()) > 100


def test_gunicorn_fails_no_request_while_it_signals_and_replaces_its_workers(site, is_wrapped):
    server = Server(site, Django(site), is_wrapped)

    def write(number):
        return call(server.program, server.program.write, server.ip, server.ports[number % 2], f"note-{number}", "x" * number, None)

    # gunicorn passes SIGUSR1 on to its workers. Even without the wrapper, that signal breaks writes to a log file, and cuts short
    # SQLite's waits for a lock. So there is no access log, and only one client.
    with signals((signal.SIGUSR1, lambda: [server.pid], 0.005), (signal.SIGHUP, lambda: [server.pid], 0.5)):
        acknowledged = dict(map(write, range(600)))
    assert server.process.log().count("Hang up") > 1
    server.check(acknowledged, "Traceback")


def test_postgresql_fails_no_transaction_while_it_reloads_and_its_processes_are_signalled(site, is_wrapped):
    server = Server(site, PostgreSQL(site), is_wrapped)

    def pgbench(port, *options):
        return run([postgres("pgbench"), *options, f"host={server.ip} port={port} user=postgres dbname=postgres"])

    with signals((signal.SIGHUP, lambda: [server.pid], 0.02), (signal.SIGUSR1, lambda: children(server.pid), 0.001)):
        pgbench(INNER, "--initialize")
        for port in server.ports:
            assert "processed: 1000/1000" in pgbench(port, "--client=4", "--transactions=250", "--no-vacuum")
        acknowledged = dict([call(server.program, server.program.write, server.ip, server.ports[0], "last", "note", random.Random(1))])
    assert server.process.log().count("received SIGHUP") > 10
    sums = "SELECT count(*), sum(delta) - (SELECT sum(abalance) FROM pgbench_accounts) FROM pgbench_history"
    assert call(server.program, lambda client: client.call(sums), server.ip, INNER) == [["2000", "0"]]
    server.check(acknowledged, "ERROR:|PANIC:|could not")
