"""Commands that use a singleton's files without being its program: init containers, and those of `kubectl outrigger exec`."""

import select
import shlex
import socket
import subprocess
import sys

import pytest
from processes import PATIENCE_SECONDS, holds, until
from puppets import SOCKET, Client, stop, write
from servers import OUTRIGGER

pytestmark = pytest.mark.gate
STEPS = ["--init-container=first", "--init-container=second"]


def guest(host, script, *flags):
    return [OUTRIGGER, "elect-hook", "guest", host.socket, *flags, "--", "sh", "-c", f"cd {host.directory} && {script}"]


def init_container(host, name, script):
    return host.site.start(f"{name}-{host.ip}", guest(host, script, f"--init-container={name}"))


def command(host, script):
    return subprocess.run(guest(host, script), capture_output=True, text=True, timeout=PATIENCE_SECONDS)


def python_command(host, code):
    return host.site.start("command", guest(host, shlex.join([sys.executable, "-B", "-c", code])))


def stored(hosts):
    return {path.name: path.read_text() for path in hosts.export().iterdir()}


def join(hosts, host):
    host.start()
    until("the standby to be a candidate", lambda: any(host.ip in value for _, value, _ in hosts.candidates()))


def test_init_containers_run_in_order_on_the_stored_files_before_each_run(start):
    hosts, leader = start(SOCKET, *STEPS, size=3)
    standby = hosts.all[1]
    until("the wrapper", leader.socket.exists)
    init_container(leader, "second", "echo 2 >>log")
    holds("no candidate without its first init container", lambda: not hosts.candidates(), 1)
    init_container(leader, "first", "echo 1 >>log")
    Client(hosts.leader()).do("open('log', 'a').write('program\\n')")
    for name in ("first", "second"):
        init_container(standby, name, f"echo {name} >>log")
    join(hosts, standby)
    assert (standby.directory / "log").read_text() == "1\n2\nprogram\n"
    token = hosts.election()[0]
    stop(leader)
    Client(hosts.leader(after=token)).do("")
    assert stored(hosts) == {"log": "1\n2\nprogram\nfirst\nsecond\n"}


@pytest.mark.parametrize("end", ["exit", "kill", "depose"])
def test_an_init_container_that_does_not_finish_changes_nothing(start, end):
    hosts, host = start(SOCKET)
    Client(hosts.leader()).do(write("schema", "'1'"))
    stop(host)
    host.flags += STEPS
    started, go = host.site.folder / "started", host.site.folder / "go"
    init_container(host, "first", "echo half >schema; touch new")
    second = init_container(host, "second", f"echo $$ >>{started}; until [ -e {go} ]; do sleep 0.02; done; exit 7")
    host.start()
    pid = until("the second init container", lambda: started.read_text().strip())
    holds("the stored files to stay", lambda: stored(hosts) == {"schema": "1"}, 0.5)
    if end == "depose":
        hosts.outrigger("del", hosts.candidates()[0][2])
        until("its next turn", lambda: len(started.read_text().split()) == 2)
        assert subprocess.run(["kill", "-0", pid], capture_output=True).returncode != 0
    second.kill() if end == "kill" else go.touch()
    assert host.wrapper.child.wait(PATIENCE_SECONDS) == (1 if end == "kill" else 7) and "the init container second" in host.wrapper.log()
    host.flags = host.flags[: -len(STEPS)]
    host.start()
    Client(hosts.leader()).do("assert open('schema').read() == '1' and not os.path.exists('new')")
    assert stored(hosts) == {"schema": "1"}


def test_what_an_init_container_writes_through_a_mapping_is_stored(start):
    hosts, host = start(SOCKET)
    Client(hosts.leader()).do(write("mapped", "'....'"))
    stop(host)
    host.flags += STEPS[:1]
    code = "import mmap, os, time; m = mmap.mmap(os.open('mapped', os.O_RDWR), 0); m[:1] = b'a'; os.utime('mapped'); time.sleep(0.3); m[1:2] = b'b'"
    init_container(host, "first", f'{sys.executable} -c "{code}"')
    host.start()
    Client(hosts.leader()).do("")
    assert stored(hosts) == {"mapped": "ab.."}


def test_a_command_succeeds_only_once_its_changes_are_stored(start):
    hosts, host = start(SOCKET, is_linked=True)
    Client(hosts.leader()).do("")
    done = command(host, "echo admin | tee users; exit 3")
    assert (done.returncode, done.stdout, stored(hosts)) == (3, "admin\n", {"users": "admin\n"})
    host.link.requests.clear()
    waiting = host.site.start("waiting", guest(host, "touch late"))
    until("the change", (host.directory / "late").exists)
    holds("the command to wait", waiting.is_running, 1)
    host.kill()
    assert waiting.child.wait(PATIENCE_SECONDS) == 1 and "may be missing or partial" in waiting.log()


def test_what_a_command_writes_through_a_mapping_is_stored_while_it_runs_and_when_it_exits(start):
    hosts, host = start(SOCKET)
    client = Client(hosts.leader()).do(write("mapped", "'...'"))
    code = "import mmap, os; view = mmap.mmap(os.open('mapped', os.O_RDWR), 0)\nfor at in range(3): view[at] = ord(input())"
    running = python_command(host, code)
    for letter, expected in [("a", "a.."), ("b", "ab.")]:
        print(letter, file=running.child.stdin, flush=True)
        until("the change", lambda expected=expected: (host.directory / "mapped").read_text() == expected)
        client.do("")
        assert stored(hosts) == {"mapped": expected}
    print("c", file=running.child.stdin, flush=True)
    assert running.child.wait(PATIENCE_SECONDS) == 0 and stored(hosts) == {"mapped": "abc"}


def test_a_send_of_a_command_waits_for_its_changes(start):
    hosts, host = start(SOCKET, is_linked=True)
    Client(hosts.leader()).do("")
    with socket.socket(type=socket.SOCK_DGRAM) as peer:
        peer.bind((host.ip, 0))
        peer.settimeout(PATIENCE_SECONDS)
        host.link.requests.clear()
        python_command(host, f"import os, socket; os.mknod('job'); socket.socket(type=socket.SOCK_DGRAM).sendto(b'done', {peer.getsockname()!r})")
        until("the change", (host.directory / "job").exists)
        holds("no output", lambda: not select.select([peer], [], [], 0)[0], 0.5)
        host.link.heal()
        assert peer.recv(4) == b"done" and stored(hosts) == {"job": ""}


def test_a_command_runs_only_beside_the_program_and_another_change_is_reported(start):
    hosts, leader = start(SOCKET, size=3)
    Client(hosts.leader()).do(write("users"))
    standby = hosts.all[1]
    join(hosts, standby)
    refused = command(standby, "touch lost")
    assert refused.returncode == 1 and "was not started" in refused.stderr and standby.report()["warnings"] == []
    (standby.directory / "users").write_text("admin")
    until("a warning", lambda: "users" in str(standby.report()["warnings"]))
    endless = leader.site.start("endless", guest(leader, "touch begun; sleep 600"))
    until("the command", (leader.directory / "begun").exists)
    token = hosts.election()[0]
    stop(leader)
    assert endless.child.wait(PATIENCE_SECONDS) == 1 and "may be missing or partial" in endless.log()
    assert hosts.leader(after=token) is standby and "undone" in str(standby.report()["warnings"])
    assert stored(hosts) == {"users": "x", "begun": ""}
