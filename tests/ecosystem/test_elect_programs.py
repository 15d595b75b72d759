"""`outrigger elect` with programs that change their group or user, use a terminal, or exhaust a CPU limit."""

import os
import pty
import select
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest
from election import (
    BUSY,
    HOPPING,
    IN_CONTAINER,
    WITHOUT_CAP_KILL,
    WORK,
    Election,
    child_of,
    cpu_limit,
    needs_root,
)
from processes import holds, until
from servers import OUTRIGGER, b64

NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")


@pytest.mark.gate
@pytest.mark.parametrize("victim", ["wrapper", "watchdog"])
def test_no_process_survives_the_wrapper_or_the_watchdog_in_another_group_or_session(election, victim):
    script = f"(setsid sh -c '{WORK}' &); timeout 600 sh -c 'touch up; {WORK}'"
    wrapper = election.join("a", script, "--ttl=2").child.pid
    election.join("b", WORK)
    election.wait_for_file("up")
    os.kill(wrapper if victim == "wrapper" else child_of(wrapper, "watchdog"), signal.SIGKILL)
    assert election.run(1)[0] == "b"


@needs_root
@pytest.mark.gate
def test_a_program_of_another_user_gets_its_signals_without_cap_kill(election):
    script = f"""exec {' '.join(NOBODY)} sh -c 'trap "touch reloaded" USR1; trap "" TERM; touch up; {WORK}'"""
    first = election.join("a", script, prefix=WITHOUT_CAP_KILL)
    election.wait_for_file("up")
    first.child.send_signal(signal.SIGUSR1)
    election.wait_for_file("reloaded")
    election.members[0].call("kv/deleterange", key=b64("job/"), range_end=b64("job0"))
    assert election.run(1)[0] == "a" and "cannot signal" not in first.log()


@needs_root
def test_an_unprivileged_wrapper_refuses_a_program_that_becomes_root(site, election):
    with tempfile.TemporaryDirectory() as name:
        # Only the group of this test's user may enter, because the folder has a setuid program.
        folder = Path(name)
        os.chown(folder, 0, 65534)
        folder.chmod(0o750)
        wrapper, sudo = shutil.copy(OUTRIGGER, folder), Path(shutil.copy(shutil.which("setpriv"), folder))
        sudo.chmod(0o4755)

        def start(name, *program):
            return site.start(name, [*NOBODY, wrapper, *election.command(name, program, "--ttl=2")[1:]])

        direct = start("direct", sudo, "--reuid=0", "true")
        assert direct.child.wait(60) == 1 and "is setuid root, and outrigger elect lacks CAP_KILL" in direct.log()
        # `cat` ends with the wrapper's standard input.
        hidden = start("hidden", "sh", "-c", f"exec {sudo} --reuid=0 cat")
        until("the refusal", lambda: "needs CAP_KILL" in hidden.log())
        election.join("b")
        holds("the lease to be kept", lambda: not election.runs(), 14)
        hidden.child.stdin.close()
        assert hidden.child.wait(60) == 1 and election.run(0)[0] == "b"


@pytest.mark.parametrize("script, error", [("#!/bin/sh -e\nexec s6-overlay-suexec stage0\n", "runs only as PID 1"), ("#!/bin/sh\r\n", "end with LF")])
def test_a_script_that_cannot_run_is_refused_by_name(site, election, script, error):
    init = site.folder / "init"
    init.write_text(script)
    init.chmod(0o755)
    done = subprocess.run(election.command("a", [init]), capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and error in done.stderr


@pytest.mark.gate
@pytest.mark.parametrize(
    "script, signalled",
    [
        ("echo last | (sleep 0.05; cat) >out & exit 3", False),
        ("""sh -c 'trap "sleep 0.5; echo last; exit" TERM; touch up; sleep 600 & wait' | cat >out""", True),
    ],
)
def test_the_last_output_passes_through_a_pipe(site, election, script, signalled):
    first = election.join("a", script)
    if signalled:
        election.wait_for_file("up")
        first.child.terminate()
    first.child.wait(60)
    assert (site.folder / "out").read_text() == "last\n"


def test_a_stopped_program_is_continued_for_its_stop_signal(election):
    first = election.join("a", "trap 'exit 7' TERM; kill -STOP $$; sleep 600 & wait")
    stat = Path(f"/proc/{election.run(0)[1]}/stat")
    until("the program to stop", lambda: ") T " in stat.read_text())
    first.child.terminate()
    assert first.child.wait(60) == 7


def test_sigterm_to_all_processes_of_a_service_leaves_the_grace_period(election):
    first = election.join("a", "trap 'trap \"\" TERM; sleep 1; exit 7' TERM; touch up; sleep 600 & wait")
    election.wait_for_file("up")
    os.kill(child_of(first.child.pid, "watchdog"), signal.SIGTERM)
    first.child.terminate()
    assert first.child.wait(60) == 7


@pytest.mark.gate
def test_a_program_reads_the_terminal_and_gets_each_ctrl_c_once(site, election):
    program = """
import signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
open(sys.argv[1], "w").write(input())
senders = [signal.sigwaitinfo([signal.SIGINT]).si_pid]
while info := signal.sigtimedwait([signal.SIGINT], 1):
    senders.append(info.si_pid)
sys.exit(7 if senders == [0] else 8)
"""
    terminal, device = pty.openpty()
    command = ["setsid", "--ctty", *election.command("a", ["python3", "-c", program, site.folder / "line"])]
    with subprocess.Popen(command, stdin=device, stdout=device, stderr=device) as wrapper:
        try:
            os.write(terminal, b"typed\n")
            until("the line", lambda: (site.folder / "line").read_text() == "typed")
            os.write(terminal, b"\3")
            assert wrapper.wait(60) == 7
        finally:
            wrapper.kill()
            os.close(terminal)
            os.close(device)


@needs_root
def test_200_busy_processes_at_100m_keep_their_lease_and_end_before_it(site):
    election = Election(site, members := site.members(3, found=True))
    with cpu_limit("a") as limited:
        election.join("a", f"trap '' TERM; setsid sh -c '{BUSY}' & wait", members=members[2:], prefix=limited)
        election.join("b", WORK, members=members[:1])
        election.wait_for_file("busy")
        holds("the first run", lambda: len(election.runs()) == 1, 30)
        members[2].process.child.send_signal(signal.SIGSTOP)
        assert election.run(1)[0] == "b"
    election.check_journal()


@pytest.mark.gate
def test_a_stream_of_orphans_does_not_distract_the_watchdog_of_a_frozen_wrapper(election):
    first = election.join("a", HOPPING, "--ttl=2")
    election.join("b", WORK)
    until("the first orphan", election.journal.read_text)
    first.child.send_signal(signal.SIGSTOP)
    assert election.run(1)[0] == "b"
    election.check_journal()


@pytest.mark.gate
@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGTERM])
def test_a_full_pipe_on_standard_error_delays_no_kill_and_no_handover(site, election, fault):
    def is_full():
        return not select.select([], [writer], [], 0)[1]

    reader, writer = os.pipe()
    script = f'cd "$0"; exec 9>lock; flock 9; yes >&2 & {WORK}'
    command = election.command("a", ["sh", "-c", script, site.folder], "--ttl=2" if fault == signal.SIGKILL else "--ttl=3600")
    with subprocess.Popen(command, stderr=writer) as first:
        try:
            until("a full pipe", is_full)
            election.join("b", WORK)
            first.send_signal(fault)
            assert election.run(0)[0] == "b"
            first.wait(60)
        finally:
            first.kill()
            os.close(reader)
            os.close(writer)


def test_ctrl_c_also_ends_a_shell_loop_around_the_wrapper(site, election):
    terminal, device = pty.openpty()
    command = ["setsid", "--ctty", *election.command("a", ["sh", "-c", f"touch {site.folder}/up; exec sleep 600"])]
    with subprocess.Popen(command, stdin=device, stdout=device, stderr=device) as wrapper:
        election.wait_for_file("up")
        os.write(terminal, b"\3")
        # A shell continues its loop unless the command has died of the signal.
        assert wrapper.wait(60) == -signal.SIGINT
    os.close(terminal)
    os.close(device)


@needs_root
@pytest.mark.parametrize("victim", ["wrapper", "watchdog"])
def test_short_lived_processes_do_not_outrun_the_search_on_a_host_with_many(election, victim):
    # As after the IDs have wrapped around, the program's processes are listed before 2,000 others.
    host = """echo 20000 >/proc/sys/kernel/ns_last_pid; exec 3<&0; sh -c 'for i in $(seq 2000); do (read -r line <&3) & done'
    echo 100 >/proc/sys/kernel/ns_last_pid; "$@" & read -r line"""
    election.join("a", HOPPING, prefix=(*IN_CONTAINER, "sh", "-c", host, "host"))
    until("the first orphan", election.journal.read_text)
    wrapper = child_of(election.wrapper("a"), "elect\0job")
    os.kill(wrapper if victim == "wrapper" else child_of(wrapper, "watchdog"), signal.SIGKILL)
    until("the end of the program, within its TTL", lambda: not election.is_running(), 5)
