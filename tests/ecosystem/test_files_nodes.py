"""A candidate leads only while its node can serve the files. What a node lacks is named, and costs no data."""

import contextlib
import os
import stat
import sys
import tempfile
from pathlib import Path

import pytest
import singleton_files
from attributes import ACCESS_ACL, DEFAULT_ACL, acl, attributes
from election import needs_root
from nodes import (
    failing_disk,
    refusing,
    set_watches,
    with_capabilities,
    with_disk,
    with_watches,
)
from processes import ROOT, holds, run, until
from puppets import SOCKET, Client, blocked, puppet, stop, write
from singleton_files import INNER, Hosts

pytestmark = needs_root
# A leader bears a fault for 15 s. The lease lasts 60 s, so its end explains no takeover within these times.
BEARS_SECONDS, TAKEOVER_SECONDS = 20, 35
FEW, PLENTY = 8, 1000
DIRECTORIES = "for number in range(20): os.mkdir(str(number))"
USER = 999
WITHOUT_OVERRIDE = with_capabilities("chown", "setuid", "setgid")
# What an entrypoint does as root, unless the directory is the user's already. chown fails on what root cannot enter, and goes on.
ENTRYPOINTS = {
    "open": "chmod 777 $0",
    "given": f"chmod 700 $0; chown -R {USER}:{USER} $0",
    "given-without-contents": f"chmod 700 $0; chown {USER}:{USER} $0",
}
# The user may be unable to read Python's own files, so they are loaded first.
AS_USER = f"""
import encodings.idna, json, mmap, os, socketserver, sqlite3, ssl, subprocess, sys, time
source, entrypoint = open(sys.argv.pop(1)).read(), sys.argv.pop(1)
if os.stat(sys.argv[1]).st_uid == 0:
    subprocess.call(["sh", "-c", entrypoint, sys.argv[1]])
os.setgroups([]); os.setgid({USER}); os.setuid({USER}); os.umask(0o77)
exec(source)
"""


@pytest.fixture
def new_hosts(site):
    """Makes hosts whose wrappers have not started."""
    with contextlib.ExitStack() as stack:
        yield lambda command=puppet, **options: stack.enter_context(contextlib.closing(Hosts(site, command, "--ttl=60", SOCKET, **options)))


@pytest.fixture
def shared_folder():
    """Unlike pytest's folders, every user can enter it."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)


def lead(hosts, prefix=()):
    hosts.all[0].start(prefix)
    return hosts.all[0], Client(hosts.leader())


def is_candidate(hosts, host):
    return any(ip == host.ip for _, ip, _ in hosts.candidates())


def join(hosts, prefix=()):
    standby = hosts.all[1]
    standby.start(prefix)
    until("the standby to be a candidate", lambda: is_candidate(hosts, standby))
    return standby


def await_takeover(hosts, standby):
    until("the leader to give way", lambda: hosts.election()[1] == standby.ip and standby.is_serving(), TAKEOVER_SECONDS)
    return Client(standby)


def has_response(client):
    with contextlib.suppress(ConnectionError):
        return not client.is_waiting() and client.socket.recv(3) == b"ok\n"
    return False


def check_that_an_unfit_standby_stays_out(hosts):
    lead(hosts)[1].do(DIRECTORIES)
    standby = hosts.all[1]
    standby.start(with_watches(FEW))
    until("the standby to decide", lambda: standby.report().get("unfit") or is_candidate(hosts, standby))
    holds("the unfit standby to stay out", lambda: not is_candidate(hosts, standby), 1)
    assert "max_user_watches" in standby.report()["unfit"]
    return standby


def check_that_a_leader_without_watches_gives_way(hosts):
    leader, client = lead(hosts, with_watches(PLENTY))
    client.do(write("acknowledged"))
    standby = join(hosts)
    set_watches(leader.wrapper_pid(), 1)
    client.send(DIRECTORIES)
    assert "max_user_watches" in blocked(leader)
    await_takeover(hosts, standby).do("assert open('acknowledged').read() == 'x'").do("os.mkdir('later')")
    assert not has_response(client)


@pytest.mark.gate
def test_a_standby_without_enough_watches_says_so_and_joins_once_it_has_them(new_hosts):
    hosts = new_hosts()
    standby = check_that_an_unfit_standby_stays_out(hosts)
    set_watches(standby.wrapper_pid(), PLENTY)
    until("the standby to join", lambda: is_candidate(hosts, standby))
    assert not standby.report().get("unfit")
    stop(hosts.all[0])
    await_takeover(hosts, standby).do(write("19/a"))


def test_a_standby_that_runs_out_of_watches_leaves_the_election(new_hosts):
    hosts = new_hosts()
    _, client = lead(hosts)
    standby = join(hosts, with_watches(FEW))
    client.do(DIRECTORIES)
    until("the standby to leave", lambda: not is_candidate(hosts, standby), TAKEOVER_SECONDS)
    assert "max_user_watches" in standby.report()["unfit"] and standby.wrapper.is_running()


def test_a_leader_without_watches_gives_way(new_hosts):
    check_that_a_leader_without_watches_gives_way(new_hosts())


@pytest.mark.parametrize(
    ("mutant", "check", "finding"),
    [
        ("unfit-campaigns", check_that_an_unfit_standby_stays_out, "the unfit standby to stay out"),
        ("never-gives-way", check_that_a_leader_without_watches_gives_way, "the leader to give way"),
    ],
    ids=["unfit-campaigns", "never-gives-way"],
)
def test_a_planted_bug_is_found(new_hosts, monkeypatch, mutant, check, finding):
    # A release has no planted bugs.
    binary = Path(run(["bash", "tests/build.sh", "--quiet"], env={"PROFILE": "dev"}), "outrigger")
    monkeypatch.setattr(singleton_files, "OUTRIGGER", binary)
    monkeypatch.setenv("OUTRIGGER_TEST_MUTANT", mutant)
    with pytest.raises(AssertionError, match=finding):
        check(new_hosts())


def lead_on_disk(hosts, kind):
    run(["bash", "tests/deps.sh", "mkfs"])
    point = hosts.site.folder / "disk"
    hosts.all[0].directory = point / "files"
    return *lead(hosts, with_disk(point, kind)), point


@pytest.mark.parametrize(("kind", "fault"), [("ext4", "shut-down"), ("xfs", "shut-down"), ("ext4", "read-only"), ("ext4", "frozen")])
def test_a_leader_whose_disk_fails_gives_way_with_every_acknowledged_write(new_hosts, kind, fault):
    hosts = new_hosts()
    leader, client, point = lead_on_disk(hosts, kind)
    standby = join(hosts)
    for number in range(10):
        client.do(write(f"acknowledged-{number}", repr(str(number))))
    with failing_disk(leader.wrapper_pid(), point, fault):
        client.send(write("late"))
        successor = await_takeover(hosts, standby)
        successor.do("for number in range(10): assert open(f'acknowledged-{number}').read() == str(number)").do(write("later"))
    assert not has_response(client)


@pytest.mark.parametrize("how", ["unmounted", "moved"])
def test_a_leader_whose_directory_vanishes_gives_way_with_every_acknowledged_write(new_hosts, how):
    hosts = new_hosts()
    mounted = ["unshare", "--mount", "sh", "-c", 'mkdir "$0" && mount -t tmpfs none "$0" && exec "$@"', hosts.all[0].directory]
    leader, client = lead(hosts, mounted if how == "unmounted" else [])
    client.do(write("acknowledged"))
    standby = join(hosts)
    if how == "moved":
        leader.directory.rename(leader.directory.with_name("moved"))
    else:
        run(["nsenter", f"--target={leader.wrapper_pid()}", "--mount", "umount", "--lazy", leader.directory])
    client.send("")
    await_takeover(hosts, standby).do("assert open('acknowledged').read() == 'x'")
    assert not has_response(client)


def test_a_leader_without_watches_and_without_a_standby_stays_and_goes_on(new_hosts):
    hosts = new_hosts(size=1)
    leader, client = lead(hosts, with_watches(FEW))
    election = hosts.election()
    client.send(DIRECTORIES)
    assert "max_user_watches" in blocked(leader)
    holds("the leader to stay", lambda: hosts.election() == election and client.is_waiting(), BEARS_SECONDS)
    set_watches(leader.wrapper_pid(), PLENTY)
    assert client.socket.recv(3) == b"ok\n" and (hosts.export() / "19").is_dir()
    until("no reason to wait", lambda: not leader.report()["blocked"])
    assert hosts.election() == election


def test_a_leader_whose_disk_hangs_without_a_standby_stays_and_goes_on(new_hosts):
    hosts = new_hosts(size=1)
    leader, client, point = lead_on_disk(hosts, "ext4")
    election = hosts.election()
    with failing_disk(leader.wrapper_pid(), point, "frozen"):
        client.send(write("late"))
        assert "check the node's disk" in blocked(leader)
        holds("the leader to stay", lambda: hosts.election() == election and client.is_waiting(), 2)
    assert client.socket.recv(3) == b"ok\n" and (hosts.export() / "late").read_text() == "x"
    until("no reason to wait", lambda: not leader.report()["blocked"])
    assert hosts.election() == election


@pytest.mark.parametrize(
    ("change", "reason"),
    [("os.close(os.open('bad', os.O_CREAT | os.O_WRONLY, 0))", "cannot be copied"), (write("bad", "'x' * (30 << 20)"), "quota of 32 MiB")],
    ids=["unreadable", "quota"],
)
def test_a_leader_stays_through_a_fault_that_any_node_would_have(new_hosts, change, reason):
    hosts = new_hosts(member_flags=["--quota-bytes=32MiB"])
    leader, client = lead(hosts, WITHOUT_OVERRIDE)
    join(hosts)
    election = hosts.election()
    client.send(change)
    assert reason in blocked(leader)
    holds("the leader to stay", lambda: hosts.election() == election and not leader.report().get("unfit"), BEARS_SECONDS)
    Client(leader, INNER).do("os.remove('bad')")
    assert client.socket.recv(3) == b"ok\n"


@pytest.mark.gate
def test_optional_watches_make_way_for_a_directory(new_hosts):
    hosts = new_hosts(size=1)
    _, client = lead(hosts, with_watches(50))
    client.do("for number in range(100):\n with open(f'{number}.json', 'w') as file: file.write('x')")
    client.do(DIRECTORIES).do(write("19/a"))
    export = hosts.export()
    assert (export / "19/a").read_text() == "x" and len(list(export.glob("*.json"))) == 100


@pytest.mark.gate
def test_a_kernel_that_cannot_continue_a_call_is_refused_at_the_start(new_hosts):
    hosts = new_hosts(size=1)
    (host,) = hosts.all
    host.start(refusing("continue"))
    until("the wrapper to exit", lambda: not host.wrapper.is_running())
    assert host.wrapper.child.returncode != 0 and "cannot be filtered" in host.wrapper.log() and not hosts.candidates()


@pytest.mark.parametrize("lacking", ["ptrace", "sock_diag"])
def test_what_a_node_lacks_is_named_and_loses_nothing(new_hosts, lacking):
    hosts = new_hosts()
    leader, client = lead(hosts, refusing(lacking))
    standby = join(hosts)
    named = [text for text in leader.report()["limitations"] if lacking in text]
    assert named and not set(named) & set(standby.report().get("limitations", []))
    client.do(write("db", "'-' * 100_000"))
    for number in range(20):
        client.do(f"with open('db', 'r+b') as file: os.pwritev(file.fileno(), [b'a', b'b'], {number * 5000})")
    # Nothing can be stored after the last response.
    key = hosts.leadership()[2]
    leader.kill()
    hosts.outrigger("del", key)
    await_takeover(hosts, standby).do("assert open('db').read() == ('ab' + '-' * 4998) * 20")


def contents(root):
    """All that is stored about each path."""
    found = {}
    for path in root.rglob("*"):
        name, status = str(path.relative_to(root)), path.lstat()
        if not name.startswith(".outrigger"):
            data = (path.read_bytes(), status.st_mtime_ns, status.st_nlink) if stat.S_ISREG(status.st_mode) else path.is_symlink() and path.readlink()
            found[name] = (oct(status.st_mode), status.st_uid, status.st_gid, data, status.st_mtime_ns, attributes(path))
    return found


def hosts_of_user(new_hosts, folder, entrypoint):
    hosts = new_hosts(lambda *arguments: [sys.executable, "-B", "-c", AS_USER, ROOT / "tests/files/puppet.py", entrypoint, *arguments])
    for host in hosts.all:
        host.directory = folder / host.ip
    return hosts


def change_everything(client, top):
    """Yields after each kind of change that a standby must follow."""
    for change in [
        f"os.makedirs('{top}/inner/deep')",
        write(f"{top}/inner/db", "'a' * 10_000"),
        f"with open('{top}/inner/db', 'r+') as file: file.write('changed')",
        f"os.link('{top}/inner/db', '{top}/link'); os.symlink('inner/db', '{top}/symlink')",
        f"os.chmod('{top}/link', 0o400); os.utime('{top}/link', (1, 1_000_000_000.5))",
        f"os.rename('{top}/inner', '{top}-moved'); os.chmod('{top}-moved/deep', 0o2750)",
        write(f"{top}-moved/deep/file") + f"\nos.chmod('{top}-moved/deep', 0o500)",
        f"os.mkfifo('{top}/fifo'); os.link('{top}/fifo', '{top}/also'); os.setxattr('{top}', {DEFAULT_ACL!r}, {acl(12)})",
        write(f"{top}/tool") + f"\nos.setxattr('{top}/tool', 'user.a', b'1'); os.setxattr('{top}/tool', {ACCESS_ACL!r}, {acl(34)})",
        f"os.setxattr('{top}/tool', 'user.a', b'2'); os.chmod('{top}/tool', 0o6550)",
        f"os.mkdir('{top}/gone')\n" + write(f"{top}/gone/file"),
        f"os.remove('{top}/gone/file'); os.rmdir('{top}/gone')",
    ]:
        yield client.do(change)


@pytest.mark.parametrize("entrypoint", ENTRYPOINTS)
def test_root_without_dac_override_keeps_the_files_of_another_user(shared_folder, new_hosts, entrypoint):
    hosts = hosts_of_user(new_hosts, shared_folder, ENTRYPOINTS[entrypoint])
    first, client = lead(hosts, WITHOUT_OVERRIDE)
    second = join(hosts, WITHOUT_OVERRIDE)

    def follow(leader, standby, client, top):
        for _ in change_everything(client, top):
            until("the standby to follow", lambda: contents(standby.directory) == contents(leader.directory))
        return contents(leader.directory)

    expected = follow(first, second, client, "first")
    assert expected["first/link"][:4] == ("0o100400", USER, USER, (b"changed" + b"a" * 9993, 1_000_000_000_500_000_000, 2))
    stop(first)
    client = await_takeover(hosts, second)
    assert contents(second.directory) == expected
    # This directory has been through the entrypoint, and lacks a change.
    client.do(write("first/missed"))
    first.start(WITHOUT_OVERRIDE)
    until("the former leader to join", lambda: is_candidate(hosts, first))
    expected = follow(second, first, client, "second")
    stop(first)
    stop(second)
    second.start(WITHOUT_OVERRIDE)
    Client(hosts.leader()).do("assert open('second/link').read(7) == 'changed'")
    assert contents(second.directory) == expected == contents(hosts.export())
    for host in (first, second):
        assert "checked again" not in host.wrapper.log() and "another process has changed" not in host.wrapper.log()


@pytest.mark.parametrize(("capabilities", "missing"), [(["chown"], "DAC_OVERRIDE"), (["setuid", "setgid"], "CHOWN")])
def test_a_standby_that_cannot_give_the_files_to_their_user_names_the_capability(shared_folder, new_hosts, capabilities, missing):
    hosts = hosts_of_user(new_hosts, shared_folder, ENTRYPOINTS["given"])
    lead(hosts)[1].do("os.mkdir('private')").do(write("private/db"))
    standby = hosts.all[1]
    standby.start(with_capabilities(*capabilities))
    until("the wrapper to exit", lambda: not standby.wrapper.is_running())
    assert missing in standby.wrapper.log() and not is_candidate(hosts, standby)


@pytest.mark.parametrize("name", [".outrigger", ".outrigger/position"])
def test_a_link_in_place_of_a_mark_is_not_written_through(new_hosts, name):
    hosts = new_hosts(size=1)
    host, client = lead(hosts)
    client.do(write("a"))
    stop(host)
    outside = hosts.site.folder / "outside"
    (outside / "tmp").mkdir(parents=True)
    (outside / "position").write_text("untouched")
    (outside / "origin").write_bytes((host.directory / ".outrigger/origin").read_bytes())
    before = contents(outside)
    (host.directory / name).rename(hosts.site.folder / "former")
    (host.directory / name).symlink_to(outside / Path(name).relative_to(".outrigger"))
    host.start()
    until("the wrapper to exit", lambda: not host.wrapper.is_running())
    assert "cannot be written" in host.wrapper.log() and contents(outside) == before
