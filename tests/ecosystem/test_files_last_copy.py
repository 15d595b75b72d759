"""No run destroys the last copy of the files, starts on less than was acknowledged, or takes what another candidate needs."""

import base64
import json
import shutil
import tarfile

import pytest
from processes import ROOT, until
from puppets import (
    PREFIX,
    SOCKET,
    Client,
    another,
    blocked,
    forge,
    restart,
    stop,
    write,
)
from servers import b64

RANDOM = "with open({!r}, 'wb') as file: file.write(os.urandom({} << 20))"


def head(hosts):
    return json.loads(json.loads(hosts.outrigger("get", f"{PREFIX}head", "-o", "json").stdout)["kvs"][0]["value"])


def keys_below(member, prefix):
    return [key for key in member.keys() if base64.b64decode(key["key"]).startswith(prefix.encode())]


def contents(directory):
    return {str(path.relative_to(directory)): path.read_bytes() if path.is_file() else None for path in directory.rglob("*")}


def unpack_format_1(site, *names):
    """Unpacks these parts of the files that release 0.4.0 has recorded."""
    with tarfile.open(ROOT / "tests/releases/7a70a7ce/data/files.tar.gz") as archive:
        archive.extractall(site.folder, [file for file in archive if file.name.startswith(names)], filter="tar")


@pytest.mark.gate
def test_only_their_own_command_removes_the_files_and_the_leader_keeps_its_directory(start):
    hosts, host = start(SOCKET)
    client = Client(hosts.leader()).do(write("a"))
    for words in ("del", "--prefix", ""), ("del", f"{PREFIX}head"), ("put", f"{PREFIX}head", "x"):
        assert "files remove" in hosts.outrigger(*words, code=1).error
    assert "--yes" in hosts.files("remove", code=2).error
    client.do(write("b"))
    revision = hosts.files("remove", "--yes").stdout.decode().split("revision ")[1].split()[0]
    until("the refusal", lambda: "the cluster no longer has them" in str(host.report()["blocked"]))
    assert not host.program_pid() and (host.directory / "b").exists() and not keys_below(hosts.members[0], PREFIX)
    assert sorted(contents(hosts.export(f"--rev={revision}"))) == ["a", "b"]
    assert "no files are stored" in hosts.files("remove", "--yes", code=1).error


@pytest.mark.gate
def test_a_new_candidate_does_not_start_empty_while_a_key_records_a_run(start):
    hosts, host = start(SOCKET)
    hosts.leader()
    stop(host)
    shutil.rmtree(host.directory)
    forge(hosts.members[0], b64(f"{PREFIX}head"))
    host.start()
    assert "records that files were stored" in blocked(host) and not host.program_pid()
    hosts.files("remove", "--yes")
    Client(hosts.leader()).do(write("a"))


@pytest.mark.gate
def test_a_standby_that_has_never_led_does_not_start_without_the_files_that_it_has_seen(start):
    hosts, host = start(SOCKET)
    Client(hosts.leader()).do(write("a"))
    standby = another(hosts)
    standby.start()
    until("the standby", lambda: len(hosts.candidates()) == 2)
    stop(standby)
    stop(host)
    hosts.files("remove", "--yes")
    standby.start()
    assert "the cluster no longer has them" in blocked(standby) and not standby.program_pid()
    hosts.files("import", host.directory)
    until("the standby to serve", standby.is_serving)
    assert (standby.directory / "a").read_text() == "x"


def test_a_directory_is_kept_if_the_cluster_has_less_than_it_has_acknowledged(start):
    hosts, host = start(SOCKET)
    member, client = hosts.members[0], Client(hosts.leader()).do(write("a"))
    earlier = [key for key in member.keys() if key["key"].startswith(b64(PREFIX)[:-4])]
    client.do(write("b"))
    stop(host)
    hosts.files("remove", "--yes")
    for key in earlier:
        forge(member, key["key"], key["value"])
    host.start()
    assert "was acknowledged" in blocked(host) and not host.program_pid() and (host.directory / "b").exists()


def test_a_program_may_empty_or_replace_its_directory(start):
    hosts, host = start()
    client = Client(hosts.leader()).do(write("old"))
    client.do("import shutil; path = os.getcwd(); shutil.rmtree(path); os.mkdir(path); os.chdir(path)").do("os.mkdir('new')")
    assert [file.name for file in hosts.export().iterdir()] == ["new"]
    inode = (host.directory / "new").stat().st_ino
    restart(hosts, host)
    assert (host.directory / "new").stat().st_ino == inode, "a subPath mount would show the removed directory"


@pytest.mark.gate
def test_a_new_pattern_drops_stored_files_only_once_it_is_confirmed(start):
    hosts, host = start(SOCKET, "--program-version=1")
    Client(hosts.leader()).do("os.makedirs('sub/cache')").do(write("sub/cache/a")).do(write("cache"))
    updated = another(hosts)
    updated.flags += ["--ignore=cache/", "--ignore=unused"]
    updated.start()
    assert 'would drop "sub/cache" from' in until("the refusal", lambda: updated.report()["unfit"])
    assert len(hosts.candidates()) == 1 and Client(host).do("")
    stop(updated)
    host.flags += ["--ignore=cache/", "--confirm-ignore=cache/"]
    restart(hosts, host)
    revision = host.report()["upgrades"][-1]["revision"]
    assert f'drops "sub/cache" from the stored files; `outrigger files export --rev {revision}`' in host.wrapper.log()
    assert (hosts.export(f"--rev={revision}") / "sub/cache/a").exists()
    assert sorted(str(path.name) for path in hosts.export().rglob("*")) == ["cache", "sub"]
    Client(host).do("os.rename('sub/cache', 'sub/kept')")
    assert (hosts.export() / "sub/kept/a").exists()


def test_two_elections_together_stay_within_the_quota(start):
    hosts, first = start(SOCKET, member_flags=["--quota-bytes=64MiB"])
    second = another(hosts, job="other")
    second.start()
    until("the second program", second.is_serving)
    one, two = Client(hosts.leader()).do(RANDOM.format("big", 35)), Client(second).send(RANDOM.format("big", 35))
    assert "other elections have 3" in blocked(second)
    one.do(write("small")).do("os.remove('big')")
    assert two.socket.recv(3) == b"ok\n" and not hosts.members[0].call("maintenance/alarm").get("alarms")


@pytest.mark.gate
def test_a_program_that_waits_for_an_import_starts_only_on_files_of_its_own_cluster(start, site):
    hosts, host = start(SOCKET, "--files-owner=rehearsal")
    Client(hosts.leader()).do(write("page", "'rehearsal'"))

    def recreate(owner):
        stop(host)
        shutil.rmtree(host.directory)
        host.flags = [SOCKET, "--ttl=60", "--wait-for-import", f"--files-owner={owner}"]
        host.start()

    recreate("real")
    assert "last changed less than 2m ago" in blocked(host) and not host.program_pid()
    (site.folder / "old").mkdir()
    (site.folder / "old/page").write_text("real")
    hosts.files("import", site.folder / "old", "--replace", "--files-owner=real")
    Client(hosts.leader()).do("assert open('page').read() == 'real'")

    recreate("reapplied")
    assert "outrigger files accept" in blocked(host) and not host.program_pid()
    assert "kubectl exec" in hosts.files("accept", code=2).error
    hosts.files("accept", "--files-owner=reapplied")
    Client(hosts.leader()).do("assert open('page').read() == 'real'")


@pytest.mark.gate
def test_files_that_are_added_to_a_cluster_again_wait_for_a_choice(start):
    hosts, host = start(SOCKET, "--files-owner=uid/1")
    Client(hosts.leader()).do(write("page"))
    stop(host)
    host.flags[-1] = "--files-owner=uid/5"
    host.start()
    assert "outrigger files accept" in blocked(host) and not host.program_pid()
    hosts.files("accept", "--files-owner=uid/5")
    Client(hosts.leader()).do("assert os.path.exists('page')")


@pytest.mark.gate
def test_the_first_run_converts_format_1_and_keeps_every_file(start, site):
    unpack_format_1(site, "backup.db", "directory")
    hosts, host = start(SOCKET, "--wait-for-import", member_flags=[f"--restore-from={site.folder / 'backup.db'}"])
    stop(host)
    # The recorded files belong to a RaftCluster's election, and the one here has another name.
    member, recorded = hosts.members[0], "outrigger.dev/files/_/"
    for key in keys_below(member, recorded):
        name = base64.b64decode(key["key"]).decode().replace(recorded, PREFIX)
        forge(member, b64(name), key.get("value", ""))
    before = contents(hosts.export())
    assert head(hosts)["format"] == 1 and len(before["large.bin"]) == 70009 and keys_below(member, f"{PREFIX}slots/")

    host.directory = site.folder / "directory"
    host.start()
    client = Client(hosts.leader())
    assert head(hosts)["format"] == 2 and not keys_below(member, f"{PREFIX}slots/")
    assert contents(hosts.export()) == before
    # The recorded program's last changes were only in the WAL.
    client.do("assert sqlite3.connect('wal.db').execute('SELECT min(id), max(id) FROM notes').fetchone() == (5, 29)").do(write("new"))
    assert (hosts.export() / "new").read_text() == "x"


@pytest.mark.gate
def test_a_directory_of_format_1_is_kept_if_the_cluster_has_no_files(start, site):
    hosts, host = start("--wait-for-import")
    stop(host)
    unpack_format_1(site, "directory")
    host.directory = site.folder / "directory"
    host.start()
    until("the refusal", lambda: "the cluster no longer has them" in host.wrapper.log())
