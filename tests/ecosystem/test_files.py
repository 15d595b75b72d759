"""The gate of `outrigger elect --files`, its limits and refusals, and `outrigger files`."""

import io
import json
import os
import random
import signal
import socket
import sqlite3
import ssl
import subprocess
import sys
import tarfile

import pytest
from backup_store import Store
from election import needs_root
from processes import PATIENCE_SECONDS, holds, run, until
from puppets import PREFIX, SOCKET, Client, blocked, forge, restart, write
from servers import OUTRIGGER, b64
from singleton_files import INNER


def archive(*members, end=True):
    data = io.BytesIO()
    tar = tarfile.open(fileobj=data, mode="w")
    for name, link in members:
        member = tarfile.TarInfo(name)
        member.type, member.linkname = (tarfile.SYMTYPE, link) if link else (tarfile.REGTYPE, "")
        tar.addfile(member)
    if end:
        tar.close()
    return data.getvalue()


@pytest.mark.gate
def test_bytes_and_closes_wait_for_the_store_and_are_never_sent_without_it(start):
    hosts, host = start(is_linked=True)
    hosts.leader()
    reader, closer, writer = (Client(host).do("") for _ in range(3))
    host.link.requests.clear()
    # While nothing has changed, the cluster is not needed.
    reader.do("")
    writer.send(write("a"))
    until("the change", (host.directory / "a").exists)
    reader.send("")
    closer.send("client.shutdown(1)")
    holds("no response", lambda: all(client.is_waiting() for client in (reader, closer, writer)), 1)
    host.link.heal()
    assert [client.socket.recv(3) for client in (reader, closer, writer)] == [b"ok\n", b"", b"ok\n"]
    assert (hosts.export() / "a").read_text() == "x"

    host.link.requests.clear()
    writer.send(write("b"))
    until("the change", (host.directory / "b").exists)
    hosts.outrigger("del", "--prefix", "job/")
    host.link.heal()
    with pytest.raises(ConnectionResetError):
        writer.socket.recv(3)
    assert not (hosts.export() / "b").exists(), "a former leader has written"
    until("a new run without that file", lambda: not (host.directory / "b").exists() and host.is_serving())


@pytest.mark.gate
def test_a_killed_wrapper_resets_its_clients(start):
    hosts, host = start()
    client = Client(hosts.leader()).do("")
    host.wrapper.kill()
    with pytest.raises(ConnectionResetError):
        client.socket.recv(1)


def test_tls_a_half_close_and_bytes_that_the_program_sends_unasked_pass_the_gate(start, site):
    hosts, host = start()
    certificate, key = site.certificate()
    serve = f"""context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH); context.load_cert_chain({str(certificate)!r}, {str(key)!r})
client.sendall(b'!'); tls = context.wrap_socket(client.dup(), server_side=True)
for number in range(50):
    with open('pushed', 'w') as file: file.write(str(number))
    tls.sendall(bytes([number])); tls.recv(1)"""
    client = Client(hosts.leader()).send(serve)
    assert client.socket.recv(1) == b"!"
    tls = ssl.create_default_context(cafile=certificate).wrap_socket(client.socket, server_hostname=host.ip)
    for number in range(50):
        assert tls.recv(1) == bytes([number])
        assert number % 10 or (hosts.export() / "pushed").read_text() == str(number)
        tls.sendall(b".")
    client = Client(host).send("time.sleep(0.2); client.sendall(client.getsockname()[0].encode() + os.urandom(1) * 5_000_000)")
    client.socket.shutdown(socket.SHUT_WR)
    response = client.socket.makefile("rb").read()
    assert response.startswith(host.ip.encode()) and len(response) == len(host.ip) + 5_000_003


def test_clients_that_do_not_read_take_bounded_memory_and_delay_nobody(start):
    hosts, host = start()
    Client(hosts.leader()).do("global big; big = bytes(20 << 20)")
    before = host.wrapper.peak_bytes()
    slow = [Client(host).send("client.sendall(big)") for _ in range(600)]
    until("all responses to begin", lambda: not any(client.socket.recv(1, socket.MSG_PEEK) == b"" for client in slow))
    client = Client(host).do(write("a")).send("client.sendall(big[:1 << 20])")
    assert len(client.socket.makefile("rb").read(1 << 20)) == 1 << 20
    assert host.wrapper.peak_bytes() - before < 32 << 20


def test_the_program_keeps_its_limit_of_open_files_and_the_gate_gets_more(start):
    hosts, host = start()
    hosts.leader()
    host.wrapper.child.terminate()
    host.wrapper.child.wait()
    host.start(prefix=["prlimit", "--nofile=300:4096"])
    Client(hosts.leader()).do("import resource; assert resource.getrlimit(resource.RLIMIT_NOFILE) == (300, 4096)")
    assert len([Client(host).do("") for _ in range(250)]) == 250


@pytest.mark.gate
def test_what_a_program_writes_while_it_stops_is_stored(start):
    hosts, _ = start()
    host = hosts.leader()
    Client(host).do("global log; log = open('log', 'w'); log.write('open'); log.flush()")
    restart(hosts, host)
    assert (host.directory / "log").read_text() == "open"


def test_an_open_file_is_stored_and_a_databases_wal_cannot_be_ignored(start):
    hosts, host = start("--ignore=*.log", "--ignore=*-wal")
    code = "global a, b; a, b = open('state.bolt', 'w'), open('x.log', 'w'); print(1, file=a, flush=True); print(1, file=b, flush=True)"
    database = "global db; db = sqlite3.connect('a.db', isolation_level=None); db.executescript('PRAGMA journal_mode=WAL; CREATE TABLE t (a)')"
    Client(hosts.leader()).do(code).do(database)
    export = hosts.export()
    assert sorted(file.name for file in export.iterdir()) == ["a.db", "state.bolt"]
    assert run(["sqlite3", export / "a.db", ".tables"]) == "t" and (export / "state.bolt").read_text() == "1\n"
    restart(hosts, host)
    assert (host.directory / "x.log").read_text() == "1\n", "an ignored file stays"


@pytest.mark.parametrize(
    ("change", "remedy", "reason"),
    [
        (write("big", "'x' * (30 << 20)"), "os.remove('big')", "quota of 32 MiB"),
        ("with open('big', 'w') as file: file.truncate(2 << 40)", "os.remove('big')", '"big" is longer than 1 TiB'),
        ("os.rename(os.getcwd(), os.getcwd() + '.moved')", "os.mkdir(os.getcwd().removesuffix('.moved'))", "does not exist"),
    ],
    ids=["quota", "length", "directory"],
)
def test_what_cannot_be_stored_holds_responses_by_name_until_it_is_undone(start, change, remedy, reason):
    hosts, host = start(SOCKET, member_flags=["--quota-bytes=32MiB"])
    client = Client(hosts.leader()).send(change)
    assert reason in blocked(host) and client.is_waiting()
    hosts.members[0].put("the-quota-is-not-full")
    remedied = Client(host, INNER).send(remedy)
    assert [client.socket.recv(3), remedied.socket.recv(3)] == [b"ok\n"] * 2
    until("no reason to wait", lambda: not host.report()["blocked"])


def test_more_events_than_the_kernel_queues_lose_nothing(start):
    hosts, host = start()
    Client(hosts.leader()).do(write("old"))
    host.wrapper.child.send_signal(signal.SIGSTOP)
    count = min(int(open("/proc/sys/fs/inotify/max_queued_events").read()) // 2, 20_000)
    for number in range(count):
        (host.directory / str(number)).write_text(str(number))
    before = (host.directory / "old").stat()
    (host.directory / "old").write_text("y")
    os.utime(host.directory / "old", ns=(before.st_atime_ns, before.st_mtime_ns))
    host.wrapper.child.send_signal(signal.SIGCONT)
    Client(host).do("")
    assert {file.name: file.read_text() for file in hosts.export().iterdir()} == {"old": "y"} | {str(number): str(number) for number in range(count)}


def test_a_file_that_keeps_being_renamed_or_rewritten_is_always_whole_and_present(start):
    hosts, host = start()
    client = Client(hosts.leader()).do(write("0", "'kept'")).do(write("rewritten", "'0' * 99999"))
    loop = "for n in range(10**9):\n    os.rename(str(n), str(n + 1)); time.sleep(0.001)\n    "
    Client(host, INNER).send(loop + write("rewritten", "str(n % 10) * 99999") + "\n    time.sleep(0.002)")
    for _ in range(100):
        client.do("")
        files = {file.name: file.read_text() for file in hosts.export().iterdir()}
        rewritten = files.pop("rewritten")
        assert set(files.values()) == {"kept"} and rewritten == rewritten[:1] * 99999


def test_responses_pass_while_a_background_job_opens_a_large_database_for_each_write(start):
    hosts, host = start()
    create = "PRAGMA journal_mode=WAL; CREATE TABLE big AS SELECT randomblob(30000000); CREATE TABLE t (a)"
    client = Client(hosts.leader()).do(f"db = sqlite3.connect('a.db'); db.executescript({create!r}); db.close()")
    insert = "db = sqlite3.connect('a.db'); db.executescript('INSERT INTO t VALUES ({})'); db.close()"
    Client(host, INNER).send(f"while True: {insert.format(0)}; time.sleep(0.005)")
    for number in range(1, 6):
        client.do(insert.format(number))
        assert run(["sqlite3", hosts.export() / "a.db", "PRAGMA integrity_check", "SELECT max(a) FROM t"]).split() == ["ok", str(number)]


def test_a_program_with_a_rollback_journal_and_no_busy_timeout_is_not_disturbed(start):
    hosts, host = start()
    create = "global db; db = sqlite3.connect('a.db', timeout=0); db.executescript('CREATE TABLE t AS SELECT randomblob(1000000)')"
    client = Client(hosts.leader()).do(create)
    client.do("for _ in range(400): db.executescript('INSERT INTO t VALUES (1)'); time.sleep(0.005)")
    assert run(["sqlite3", hosts.export() / "a.db", "SELECT count(*) FROM t"]) == "401"


@pytest.mark.gate
def test_a_directory_is_replaced_only_if_its_files_are_stored(start, site):
    hosts, host = start()
    Client(hosts.leader()).do(write("a")).do(f"os.symlink({str(site.folder)!r}, 'link')")

    def refusal(*replacement):
        command = [str(word).replace(*replacement) for word in host.elect()]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        assert done.returncode == 1, done.stderr
        return done.stderr

    assert "cannot listen on port 8000" in refusal("", "")
    assert "in use by another outrigger elect" in refusal(":8000:", ":8001:")
    restart(hosts, host)
    assert (site.folder / f"wrapper-{host.ip}.log").exists(), "a link was followed"
    host.wrapper.child.terminate()
    host.wrapper.child.wait()
    assert "did not put there" in refusal(str(host.directory), str(site.folder))
    assert 'belongs to the election "job"' in refusal("job", "typo")
    hosts.files("remove", "--yes")
    host.flags.append(f"--set-aside={site.folder}/aside")
    host.start()
    until("the refusal", lambda: "the cluster no longer has them" in host.wrapper.log())
    assert (host.directory / "a").read_text() == "x" and not host.program_pid()
    hosts.files("import", "-", input=archive(("other", None)))
    hosts.leader()
    assert (host.directory / "other").exists() and not list(host.directory.rglob("a"))
    assert [file.read_text() for file in site.folder.glob("aside/replaced-*/a")] == ["x"]


@needs_root
def test_a_volume_below_the_directory_is_neither_stored_nor_removed_and_owners_are_kept(start, site):
    hosts, host = start()
    Client(hosts.leader()).do("os.makedirs('sub/a mount')").do(write("sub/own")).do("os.chown('sub/own', 12, 34); os.rmdir('sub/a mount')")
    host.wrapper.child.terminate()
    host.wrapper.child.wait()
    (site.folder / "volume").mkdir()
    (site.folder / "volume/theirs").touch()
    mount = f'mkdir "{host.directory}/sub/a mount" && mount --bind {site.folder}/volume "{host.directory}/sub/a mount" && exec "$@"'
    host.start(prefix=["unshare", "--mount", "sh", "-c", mount, "-"])
    Client(hosts.leader()).do(write("sub/a mount/new")).do("assert os.stat('sub/own').st_uid == 12")
    assert [file.name for file in (hosts.export() / "sub").iterdir()] == ["own"]
    assert sorted(file.name for file in (site.folder / "volume").iterdir()) == ["new", "theirs"]


@pytest.mark.parametrize("damage", ["value", "format"])
def test_a_program_does_not_start_on_damaged_or_newer_files(start, damage):
    hosts, host = start(SOCKET)
    Client(hosts.leader()).do(write("a"))
    host.wrapper.child.terminate()
    host.wrapper.child.wait()
    member = hosts.members[0]
    good = member.revision()
    if damage == "value":
        forge(member, member.keys()[-1]["key"])
    else:
        forge(member, b64(f"{PREFIX}head"), b64('{"format": 99}'))
    host.start()
    expected = "checksum is wrong" if damage == "value" else "format 99"
    assert expected in blocked(host) and not host.program_pid() and (host.directory / "a").read_text() == "x"
    export = next(hosts.exports)
    assert expected in hosts.files("export", export, code=1).error and not list(export.parent.glob(".outrigger-*")) and not export.exists()
    assert (hosts.export(f"--rev={good}") / "a").read_text() == "x"


@pytest.mark.gate
def test_a_crashed_programs_directory_is_imported_and_comes_back_from_a_backup(start, site):
    hosts, host = start(SOCKET, "--wait-for-import")
    assert "outrigger files import" in blocked(host) and not host.program_pid()
    source = site.folder / "old"
    source.mkdir()
    upload = b"SQLite format 3\0\x10\0" + random.randbytes(5000)
    (source / "upload.db").write_bytes(upload)
    script = "import sqlite3, sys; db = sqlite3.connect('a.db'); db.executescript('PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 7'); print(flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", script], cwd=source, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as old:
        old.stdout.readline()
        assert '"a.db" is in use' in hosts.files("import", source, code=1).error
        old.kill()
    before = {file: file.read_bytes() for file in source.iterdir()}
    hosts.files("import", source)
    assert {file: file.read_bytes() for file in source.iterdir()} == before and len(before) == 4
    client = Client(hosts.leader()).do("assert sqlite3.connect('a.db').execute('SELECT * FROM t').fetchall() == [(7,)]").do(write("later"))

    store, member = Store(site.folder), hosts.members[0]
    assert store.run("save", "--label=test", f"--members={member.host}:2380").returncode == 0
    saved = hosts.files("export", "-").stdout
    assert "pass --replace" in hosts.files("import", source, code=2).error
    assert b"has the files that were replaced" in hosts.files("import", source, "--replace").stdout
    with pytest.raises(ConnectionError):
        client.do(write("too-late"))
    until("a run on the imported files", lambda: not (host.directory / "later").exists() and host.is_serving())
    hosts.files("import", "-", "--replace", input=saved)
    until("a run on the exported files", lambda: (host.directory / "later").exists() and host.is_serving())

    extracted = store.run("extract-files", site.folder / "extracted", "--election=job")
    assert extracted.returncode == 0, extracted.stderr
    assert sorted(file.name for file in (site.folder / "extracted").iterdir()) == ["a.db", "later", "upload.db"]
    assert (site.folder / "extracted/upload.db").read_bytes() == upload
    assert sqlite3.connect(site.folder / "extracted/a.db").execute("SELECT * FROM t").fetchall() == [(7,)]


def test_hard_links_survive_an_archive(start):
    hosts, host = start()
    Client(hosts.leader()).do(write("a")).do("os.mkdir('sub'); os.link('a', 'sub/b')")
    hosts.files("import", "-", "--replace", input=hosts.files("export", "-").stdout)
    export = hosts.export()
    assert (export / "a").samefile(export / "sub/b") and (export / "a").read_text() == "x"


def test_a_bad_source_or_destination_changes_nothing(start, site):
    hosts, host = start()
    client = Client(hosts.leader()).do(write("a"))
    outside = site.folder / "outside"
    outside.mkdir()
    for data, problem in [
        (b"", "empty or cut off"),
        (archive(("b", None), end=False), "empty or cut off"),
        (archive(), "no files"),
        (os.urandom(5000), "tar archive"),
        (b"SQLite format 3\0" + bytes(5000), "pass the directory"),
        (archive(("../b", None)), "leads out of the directory"),
        (archive(("link", str(outside)), ("link/b", None)), "tar archive"),
    ]:
        refused = hosts.files("import", "-", "--replace", input=data, code=None)
        assert refused.returncode and problem in refused.error, refused.error
    assert "No such file" in hosts.files("import", site.folder / "typo", "--replace", code=1).error
    assert "exists already" in hosts.files("export", site.folder, code=2).error
    assert "redirect the output" in hosts.files("export", site.folder / "a.tar", code=2).error
    assert "in the future" in hosts.files("export", outside, "--rev=99999", code=2).error
    assert "check --election" in hosts.outrigger("files", "export", outside, code=1).error
    left = site.folder / ".outrigger-files-of-a-killed-command"
    left.mkdir()
    assert (hosts.export() / "a").exists() and not left.exists()
    client.do("")
    assert not list(outside.iterdir()) and json.loads(hosts.files("status", "-o", "json").stdout)["bytes"] == 1
    usage = subprocess.run([OUTRIGGER, "elect", "job", f"--files={outside}", "--gate-only", "--", "true"], capture_output=True, text=True)
    assert usage.returncode == 2 and "--gate" in usage.stderr
