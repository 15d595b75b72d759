"""A run gets what a restart of the previous one would have got: no older cache, no other host's data, and no failed migration."""

import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from election import container, direct, needs_root
from processes import PATIENCE_SECONDS, holds, until
from puppets import SOCKET, Client, another, restart, stop, write
from servers import OUTRIGGER
from singleton_files import INNER

pytestmark = pytest.mark.gate
MIGRATE = "import os, socket, sys; os.chdir(sys.argv[1]); open('schema', 'w').write('2'); open('large', 'wb').write(os.urandom(9 << 20))\n"


def standby_of(hosts, *flags, prefix=()):
    host = another(hosts)
    host.flags += flags
    hosts.all.append(host)
    host.start(prefix)
    return host


def hand_over(hosts, host):
    until("a standby", lambda: len(hosts.candidates()) == 2)
    token = hosts.election()[0]
    direct(host.socket, {"Requeue": token})
    return hosts.leader(after=token)


def schema(hosts):
    return (hosts.export() / "schema").read_text()


def update(hosts, host, code, *flags, prefix=(), env=None):
    """Starts version 2, which migrates the files and then runs the code."""
    Client(hosts.leader()).do(write("schema", "'1'"))
    stop(host)
    old = host.command, host.flags
    host.command = lambda directory, address: [sys.executable, "-c", MIGRATE + code, directory, address]
    host.flags = [SOCKET, "--ttl=60", "--program-version=2", *flags]
    host.wrapper = host.site.start("updated", [*prefix, *host.elect()], env)
    host.command, host.flags = old


def test_ignored_files_stay_only_while_no_other_candidate_has_led(start):
    hosts, first = start(SOCKET, "--ignore=cache/", "--ignore=*.log")
    client = Client(hosts.leader()).do("os.makedirs('sub/cache/closed')").do(write("sub/cache/closed/price")).do(write("sub/a.log"))
    client.do(write("sub/price")).do("os.chmod('sub/cache/closed', 0o500); os.chmod('sub', 0o500)")
    Client(restart(hosts, first)).do("assert os.path.exists('sub/cache/closed/price')")
    second = standby_of(hosts)
    assert hand_over(hosts, first) is second and hand_over(hosts, second) is first
    Client(first).do("assert os.listdir('sub') == ['price'] and os.stat('sub').st_mode & 0o777 == 0o500")
    assert first.report()["warnings"] == []


def test_a_scratch_directory_loses_what_a_run_has_added_once_another_candidate_has_led(start, site):
    scratch = site.folder / "scratch"
    (scratch / "config").mkdir(parents=True)
    (scratch / "config/rendered").touch()
    hosts, first = start(SOCKET)
    first.flags.append(f"--scratch={scratch}:{site.folder}/absent")
    Client(restart(hosts, first)).do(f"os.mkdir('{scratch}/sessions')").do(write(f"{scratch}/sessions/a")).do(write(f"{scratch}/config/b"))
    Client(restart(hosts, first)).do(f"assert os.path.exists('{scratch}/sessions/a')")
    second = standby_of(hosts)
    assert hand_over(hosts, first) is second and hand_over(hosts, second) is first
    assert sorted(path.name for path in scratch.rglob("*")) == ["config", "rendered"]


def test_ignored_files_do_not_outlast_changes_that_were_not_stored(start):
    hosts, host = start("--ignore=cache")
    Client(hosts.leader()).do(write("cache"))
    token = hosts.election()[0]
    host.kill()
    hosts.outrigger("del", "--prefix", "job/")
    host.start()
    Client(hosts.leader(after=token)).do("assert not os.path.exists('cache')")


@needs_root
def test_a_volume_within_an_ignored_directory_is_not_touched(start, site):
    hosts, host = start(SOCKET, "--ignore=cache/")
    Client(hosts.leader()).do("os.makedirs('cache/volume')").do(write("cache/old"))
    second = standby_of(hosts)
    stop(host)
    assert hosts.leader() is second
    (site.folder / "volume").mkdir()
    (site.folder / "volume/theirs").touch()
    host.start(["unshare", "--mount", "sh", "-c", f'mount --bind {site.folder}/volume {host.directory}/cache/volume && exec "$@"', "-"])
    Client(hand_over(hosts, second)).do("assert os.listdir('cache') == ['volume'] and os.listdir('cache/volume') == ['theirs']")


@needs_root
def test_a_program_whose_paths_name_its_host_runs_under_no_other_name_unless_told_so(start):
    def named(name):
        return ["unshare", "--uts", sys.executable, "-c", f"import os, socket, sys; socket.sethostname({name!r}); os.execv(sys.argv[1], sys.argv[1:])"]

    hosts, first = start(SOCKET)
    client = Client(restart(hosts, first, named("mq-0")))
    second = standby_of(hosts, prefix=named("mq-1"))
    until("a standby", lambda: len(hosts.candidates()) == 2)
    client.do("os.makedirs('mnesia/rabbit@mq-0')")
    assert '"mnesia/rabbit@mq-0" has the name of the host "mq-0"' in until("the reason", lambda: second.report()["unfit"])
    stop(first)
    holds("no run", lambda: not second.program_pid(), 0.6)
    stop(second)
    for prefix, flags in (named("mq-0.example.com"), []), (named("mq-1"), ["--any-hostname"]):
        second.flags += flags
        second.start(prefix)
        Client(hosts.leader()).do("assert os.listdir('mnesia') == ['rabbit@mq-0']")
        stop(second)


def test_imported_files_that_name_the_wanted_host_wait_for_a_pod_with_that_name(start, site):
    hosts, host = start(SOCKET, "--wait-for-import", "--wanted-hostname=mq-0")
    (site.folder / "old/rabbit@mq-0").mkdir(parents=True)
    hosts.files("import", site.folder / "old")
    assert "singleton.hostname" in until("the reason", lambda: host.report()["unfit"]) and not host.program_pid()


def test_replaced_files_leave_the_directory_for_any_disk_or_the_program_does_not_start(start):
    hosts, host = start()
    hosts.leader()
    stop(host)
    replaced = host.directory / ".outrigger/replaced-1"
    (replaced / "sub").mkdir(parents=True)
    (replaced / "sub/secret").write_text("x")
    (replaced / "link").symlink_to("sub")
    host.flags.append(f"--set-aside={host.directory}/public")
    host.start()
    assert host.wrapper.child.wait(PATIENCE_SECONDS) == 1 and "within the program's directory too" in host.wrapper.log()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as aside:
        host.flags[-1] = f"--set-aside={aside}"
        host.start()
        hosts.leader()
        (kept,) = Path(aside).iterdir()
        assert (kept / "link/secret").read_text() == "x" and kept.stat().st_mode & 0o77 == 0 and not replaced.exists()


ANSWER = "server = socket.create_server((sys.argv[2].split(':')[0], 8090)); client = server.accept()[0]; client.send(b'ok'); client.recv(1)\n"
OWN = """a, b = socket.socketpair(); a.send(b'x'); own = socket.create_server((sys.argv[2].split(':')[0], 0))
c = socket.create_connection(own.getsockname()); d = own.accept(); c.send(b'x'); socket.socket(socket.AF_NETLINK, socket.SOCK_RAW).send(bytes(16))
e, f = socket.socketpair(type=socket.SOCK_DGRAM); e.send(b'x')
"""


@pytest.mark.parametrize(
    ("sends", "expected"),
    [("nothing", "1"), ("to itself", "1"), ("to a probe", "1"), ("to a client", "2"), ("a datagram", "2"), ("unseen", "2")],
)
def test_a_new_version_that_fails_leaves_the_earlier_files_unless_it_has_sent_something(start, sends, expected):
    hosts, host = start(SOCKET, "--program-version=1")
    receive = f"import socket; socket.create_connection(({host.ip!r}, {INNER})).recv(2)"
    datagram = f"socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', ({host.ip!r}, 53))\n"
    code = {"to itself": OWN, "to a probe": ANSWER, "to a client": ANSWER, "a datagram": datagram}.get(sends, "")
    probe = {"readiness": {"command": [sys.executable, "-c", receive], "period": 1, "timeout": 30, "successes": 1}}
    flags = ["--gate-only"] * (sends == "unseen")
    update(hosts, host, code + "sys.exit(3)", *flags, env=container(**probe if sends == "to a probe" else {}))
    if sends == "to a client":
        until("a response", lambda: subprocess.run([sys.executable, "-c", receive], capture_output=True).returncode == 0)
    assert host.wrapper.child.wait(PATIENCE_SECONDS) == 3
    host.start()
    Client(hosts.leader()).do(f"assert open('schema').read() == {expected!r} and os.path.exists('large') == {expected == '2'}")
    assert [it["isUnstored"] for it in host.report()["upgrades"]] == [False, expected == "1", False]


@pytest.mark.parametrize(("code", "stored"), [(3, ["1", "1"]), (0, ["1", "2"])])
def test_a_version_stays_on_trial_when_it_is_restarted_unless_it_exits_with_success_again(start, code, stored):
    hosts, host = start(SOCKET, "--program-version=1")
    Client(hosts.leader()).do(write("old.index"))
    update(hosts, host, f"sys.exit({code})", "--ignore=*.index", "--confirm-ignore=*.index")
    for run, expected in enumerate(stored):
        if run:
            host.wrapper = host.site.start("again", host.wrapper.child.args)
        assert host.wrapper.child.wait(PATIENCE_SECONDS) == code
        assert (schema(hosts), (hosts.export() / "old.index").exists()) == (expected, expected == "1")


@needs_root
def test_a_query_to_the_name_server_does_not_end_the_trial(start, site):
    hosts, host = start(SOCKET, "--program-version=1")
    (site.folder / "resolv.conf").write_text(f"nameserver {host.ip}\noptions attempts:1 timeout:1\n")
    prefix = ["unshare", "--mount", "sh", "-c", f'mount --bind {site.folder}/resolv.conf /etc/resolv.conf && exec "$@"', "-"]
    code = f"socket.socket(type=socket.SOCK_DGRAM).sendto(b'unconnected!', ({host.ip!r}, 53)); socket.getaddrinfo('db.test.', 1)"
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((host.ip, 53))
        server.settimeout(PATIENCE_SECONDS)
        update(hosts, host, code, prefix=prefix)
        assert server.recv(512) == b"unconnected!" and b"test" in server.recv(512)
    assert host.wrapper.child.wait(PATIENCE_SECONDS) == 1 and "gaierror" in host.wrapper.log() and schema(hosts) == "1"


@pytest.mark.parametrize("proof", ["time", "command", "stop"])
def test_a_new_version_that_works_is_stored_without_any_output(start, proof):
    hosts, host = start(SOCKET, "--program-version=1")
    update(hosts, host, "open('done', 'w').close(); import time; time.sleep(600)", f"--trial-seconds={1 if proof == 'time' else 600}")
    until("the migration", (host.directory / "done").exists)
    if proof != "time":
        holds("the earlier files", lambda: schema(hosts) == "1", 0.3)
    if proof == "command":
        subprocess.run([OUTRIGGER, "elect-hook", "guest", host.socket, "--", "true"], check=True, timeout=PATIENCE_SECONDS)
    if proof == "stop":
        stop(host)
    until("the migrated files", lambda: schema(hosts) == "2")


def test_an_import_in_a_pod_waits_for_the_cluster_and_a_refused_one_reads_its_input(start, site):
    hosts, host = start("--wait-for-import")
    (site.folder / "old").mkdir()
    (site.folder / "old/page").write_text("x")
    host.member.process.kill()
    command = [OUTRIGGER, f"--endpoint={host.ip}:2379", "files", "import", "--election=job", "--files-owner=uid/1"]
    importing = site.start("import", [*command, site.folder / "old"])
    until("the import to wait", lambda: "waiting up to" in importing.log())
    host.start()
    assert importing.child.wait(PATIENCE_SECONDS) == 0
    environment = os.environ | {"KUBERNETES_SERVICE_HOST": host.ip}
    with subprocess.Popen([*command, "-"], stdin=subprocess.PIPE, stderr=subprocess.PIPE, env=environment) as refused:
        refused.stdin.write(bytes(4 << 20))
        refused.stdin.close()
        assert refused.wait(PATIENCE_SECONDS) == 2 and b"has files already" in refused.stderr.read()
