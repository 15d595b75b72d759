"""Warm standbys, and large changes of a singleton's files. tests/files/calls_model.py disturbs a standby at random."""

import contextlib
import mmap
import os
import sqlite3
from pathlib import Path

import pytest
from election import needs_root
from processes import holds, until
from puppets import Client, stop, write

pytestmark = pytest.mark.gate
LARGE_BYTES = 24 << 20


def written_bytes(host):
    return int(Path(f"/proc/{host.wrapper_pid()}/io").read_text().split()[3])


def join(hosts, host):
    host.start()
    until("the standby to be a candidate", lambda: any(ip == host.ip for _, ip, _ in hosts.candidates()))


def test_a_standby_has_the_files_when_it_joins_and_writes_only_the_difference_after_a_restart(start):
    hosts, leader = start(size=3)
    client, standby = Client(hosts.leader()).do(f"open('large', 'wb').write(os.urandom({LARGE_BYTES}))"), hosts.all[1]
    join(hosts, standby)
    assert (standby.directory / "large").read_bytes() == (leader.directory / "large").read_bytes()
    stop(standby)
    client.do("os.rename('large', 'moved')").do(write("small"))
    with (standby.directory / "large").open("r+b") as file:
        os.pwrite(file.fileno(), b"foreign", 5 << 20)
    join(hosts, standby)
    token = hosts.election()[0]
    stop(leader)
    assert hosts.leader(after=token) is standby and written_bytes(standby) < LARGE_BYTES // 10
    assert {path.name: path.read_bytes() for path in standby.directory.glob("[!.]*")} == {"small": b"x", "moved": (leader.directory / "moved").read_bytes()}


@needs_root
def test_a_standby_that_cannot_get_the_files_does_not_join(start):
    hosts, _ = start(size=3)
    Client(hosts.leader()).do("os.mkdir('config')").do(write("config/a"))
    standby = hosts.all[1]
    join(hosts, standby)
    stop(standby)
    mount = f'mount -t tmpfs none {standby.directory}/config && exec "$@"'
    standby.start(["unshare", "--mount", "sh", "-c", mount, "mount"])
    until("the wrapper to exit", lambda: not standby.wrapper.is_running())
    assert "another volume is mounted there" in standby.wrapper.log() and len(hosts.candidates()) == 1


def test_a_large_write_goes_no_faster_than_it_is_stored(start):
    hosts, host = start(is_linked=True)
    client, upload = Client(hosts.leader()).do(""), host.directory / "upload"
    host.link.requests.clear()
    client.send("with open('upload', 'wb') as file:\n for _ in range(40): file.write(os.urandom(1 << 20))")
    until("the program to be ahead", lambda: upload.stat().st_size >= 8 << 20)
    # One cut is in flight, and the next one is full.
    holds("the program to wait", lambda: upload.stat().st_size <= 18 << 20, 1)
    host.link.heal()
    assert client.socket.recv(3) == b"ok\n" and (hosts.export() / "upload").read_bytes() == upload.read_bytes()


def take_over(hosts, leader):
    token = hosts.election()[0]
    stop(leader)
    return Client(hosts.leader(after=token))


def test_a_database_shell_that_was_left_open_on_a_standby_deletes_no_commit(start):
    hosts, leader = start(size=3)
    commit = "db = sqlite3.connect('a.db', isolation_level=None); db.execute({!r}); db.close()".format
    Client(hosts.leader()).do(commit("PRAGMA journal_mode=WAL")).do(commit("CREATE TABLE notes AS SELECT 1"))
    standby = hosts.all[1]
    join(hosts, standby)
    with contextlib.closing(sqlite3.connect(standby.directory / "a.db")) as shell:
        assert shell.execute("SELECT count(*) FROM notes").fetchone() == (1,)
        until("the standby to remove the shell's WAL", lambda: not (standby.directory / "a.db-wal").exists())
        client = take_over(hosts, leader).do(commit("INSERT INTO notes VALUES (2)"))
    client.do("")
    with contextlib.closing(sqlite3.connect(hosts.export() / "a.db")) as stored:
        assert stored.execute("SELECT count(*) FROM notes").fetchone() == (2,)


@pytest.mark.parametrize("is_mapped", [False, True], ids=["descriptor", "mapping"])
def test_a_file_that_was_held_open_on_a_standby_changes_nothing_later(start, is_mapped):
    hosts, leader = start(size=3)
    Client(hosts.leader()).do(write("a", "'good'"))
    join(hosts, hosts.all[1])
    with (hosts.all[1].directory / "a").open("r+b", buffering=0) as file, mmap.mmap(file.fileno(), 0) if is_mapped else file as held:
        if is_mapped:
            held.write(b"ba")
        client = take_over(hosts, leader)
        held.write(b"d!")
    client.do("assert open('a').read() == 'good'")
    assert (hosts.export() / "a").read_text() == "good"
