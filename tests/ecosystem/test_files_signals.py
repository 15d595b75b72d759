"""Programs under frequent signals. A signal can interrupt a call that waits for the wrapper's filter, and no program may fail because of that.

Nor may a program notice that the wrapper pauses it. The tests of signals also run without the wrapper, to show that the program itself
bears them.
"""

import contextlib
import os
import random
import re
import shutil
import signal
import sqlite3
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import singleton_files
from election import needs_root
from files_daemons import public_site_fixture  # noqa: F401
from files_driver import START_SECONDS, Alone, assert_kept, call, check_copy, patiently
from files_programs import SOURCES, Django, PostgreSQL, postgres
from processes import PATIENCE_SECONDS, run, until
from puppets import SOCKET, Client, puppet
from singleton_files import INNER, OUTER, Hosts, send

with_control = pytest.mark.parametrize("is_wrapped", [False, True], ids=["alone", "wrapped"])
LINES = 10_000
SIGNALS = 100_000
# A signal that is still pending absorbs the next one of its kind, so several kinds reach the count sooner.
COUNTED = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM)
AS_NOBODY = "setpriv --reuid=65534 --regid=65534 --clear-groups"
WITHOUT_CAP_SYS_PTRACE = ("setpriv", "--bounding-set=-sys_ptrace,-sys_admin")
KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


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


def counting_program(site, name):
    """The command of one of programs/count_signals.*, without its argument."""
    if name == "c":
        run(["cc", "-O1", "-Wall", "-Werror", "-o", site.folder / "count_signals", SOURCES / "count_signals.c"])
        return [site.folder / "count_signals"]
    if name == "gosu":
        # The entrypoint is traced because of its trap. The other user may be unable to enter the checkout.
        script = shutil.copy(SOURCES / "count_signals.sh", site.folder)
        return ["bash", "-c", f'trap : TERM; chown 65534 . && exec {AS_NOBODY} bash "$@"', "entrypoint", script]
    interpreter, suffix = {"python": (sys.executable, "py"), "perl": ("perl", "pl"), "bash": ("bash", "sh")}[name]
    return [interpreter, SOURCES / f"count_signals.{suffix}"]


def signal_until_exit(pid):
    """Sends the next signals only once the last ones are delivered, because a program that always has one pending does nothing else."""
    deadline = time.monotonic() + 10 * PATIENCE_SECONDS
    with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/status", "rb", buffering=0) as file:
        while b"State:\tZ" not in (status := os.pread(file.fileno(), 4096, 0)):
            assert time.monotonic() < deadline, status.decode()
            if b"ShdPnd:\t0000000000000000" in status:
                for number in COUNTED:
                    os.kill(pid, number)
            time.sleep(random.uniform(0, 0.0001))


def count_signals(site, name, is_wrapped, prefix=()):
    """Returns the process once it has exited, and a function that gives the directory with the program's files."""
    program = counting_program(site, name)

    def command(directory, _address=None):
        return ["env", f"--chdir={directory}", *program, str(SIGNALS)]

    if is_wrapped:
        hosts = Hosts(site, command, "--ttl=60", size=1, is_gated=False)
        hosts.all[0].start(prefix)
        process, files = hosts.all[0].wrapper, hosts.export
    else:
        (directory := site.folder / "own-disk").mkdir()
        process, files = site.start(name, [*prefix, *command(directory)]), lambda: directory
    until("the handlers", lambda: re.search(r"began \d+\n", process.log()) or not process.is_running())
    began = re.search(r"began (\d+)\n", process.log())
    assert began, process.log()[-3000:]
    signal_until_exit(int(began[1]))
    process.child.wait(START_SECONDS)
    return process, files


@with_control
@pytest.mark.parametrize(
    ("name", "prefix"),
    [
        *(pytest.param(name, (), id=name) for name in ("python", "perl", "bash", "c")),
        pytest.param("gosu", (), id="bash-after-gosu", marks=needs_root),
        pytest.param("gosu", WITHOUT_CAP_SYS_PTRACE, id="bash-after-gosu-without-cap-sys-ptrace", marks=needs_root),
    ],
)
def test_100000_signals_fail_no_call(public_site, name, prefix, is_wrapped):
    process, files = count_signals(public_site, name, is_wrapped, prefix)
    assert process.child.returncode == 0 and "Interrupted system call" not in process.log(), process.log()[-3000:]
    handled, rounds = map(int, re.search(r"handled (\d+) in (\d+) rounds", process.log()).groups())
    assert handled >= SIGNALS and rounds >= 1000
    if name == "python":
        with contextlib.closing(sqlite3.connect(files() / "rounds.db")) as database:
            found = [number for (number,) in database.execute("SELECT number FROM rounds")]
    else:
        found = list(map(int, (files() / "rounds").read_text().split()))
    assert found == list(range(1, rounds + 1))


@pytest.mark.skipif(KERNEL >= (7, 4), reason="the kernel restarts the calls itself")
def test_signals_fail_a_call_with_the_planted_bug_no_restart(site, monkeypatch):
    # A release has no planted bugs.
    monkeypatch.setattr(singleton_files, "OUTRIGGER", Path(run(["bash", "tests/build.sh", "--quiet"], env={"PROFILE": "dev"}), "outrigger"))
    monkeypatch.setenv("OUTRIGGER_TEST_MUTANT", "no-restart")
    process, _ = count_signals(site, "c", is_wrapped=True)
    # A signal can fail the write of the error message too.
    assert process.child.returncode == 1 and "count_signals: " in process.log(), process.log()[-3000:]


BUSY_MAPPING = """
import threading

def scribble():
    with open("mapped", "w+b") as file:
        file.truncate(4096)
        mapping = mmap.mmap(file.fileno(), 0)
    while True:
        mapping[:8] = time.monotonic_ns().to_bytes(8, "little")

threading.Thread(target=scribble, daemon=True).start()
"""


@pytest.mark.parametrize(
    "entrypoint",
    [
        # If it saw the server stop, it would go on to `exit`.
        pytest.param(["bash", "-c", 'set -m; "$@"; exit $?', "entrypoint"], id="bash-with-job-control"),
        # If it saw the server stop, it would stop itself.
        pytest.param([shutil.which("runuser") or "/sbin/runuser", "--user=root", "--"], id="runuser", marks=needs_root),
    ],
)
def test_an_entrypoint_does_not_see_that_its_server_is_paused(site, entrypoint):
    hosts = Hosts(site, lambda *place: [*entrypoint, *puppet(*place)], "--ttl=60", SOCKET, size=1)
    host = hosts.start()
    parent, client = host.program_pid(), Client(host).do(BUSY_MAPPING)

    def pauses():
        """The response waits for a cut, which needs the server to be at rest."""
        client.do("pass")
        return (host.report().get("metrics") or {}).get("pauses", 0)

    until("pauses", lambda: pauses() >= 20)
    assert host.program_pid() == parent and "Stopped" not in host.wrapper.log(), host.wrapper.log()[-3000:]
    until("the entrypoint to wait for the server", lambda: "State:\tS" in Path(f"/proc/{parent}/status").read_text())
    client.send("os._exit(7)")
    assert host.wrapper.child.wait(PATIENCE_SECONDS) == 7, host.wrapper.log()[-3000:]


@with_control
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


@with_control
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


@with_control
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


@needs_root
def test_a_traced_program_without_handlers_gets_no_eintr_when_a_child_exits(site):
    run(["cc", "-Wall", "-Werror", "-o", site.folder / "wait", SOURCES / "wait_without_handlers.c"])
    (host,) = Hosts(site, lambda *_: [site.folder / "wait"], "--ttl=60", size=1, is_gated=False).all
    host.start()
    assert host.wrapper.child.wait(PATIENCE_SECONDS) == 0, host.wrapper.log()
