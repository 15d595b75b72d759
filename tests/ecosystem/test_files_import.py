"""What `outrigger files import` makes of the archives and databases that people bring."""

import contextlib
import gzip
import io
import lzma
import os
import random
import shutil
import sqlite3
import subprocess
import tarfile
import zipfile

import pytest
from attributes import ACCESS_ACL, DEFAULT_ACL, acl, attributes, properties
from election import needs_root
from processes import PATIENCE_SECONDS, run
from puppets import Client, forge, puppet
from servers import OUTRIGGER, b64
from singleton_files import Hosts

pytestmark = pytest.mark.gate
APPLE_DOUBLE = b"\0\5\x16\7\0\2\0\0Mac OS X"


@pytest.fixture(name="hosts")
def hosts_fixture(site):
    """One member, and no candidate."""
    return Hosts(site, puppet, "--ttl=60", size=1)


@pytest.fixture(name="source")
def source_fixture(site):
    (site.folder / "old").mkdir()
    return site.folder / "old"


def archive(entries, kind=tarfile.PAX_FORMAT, **fields):
    """An entry without contents is a directory."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w", format=kind) as tar:
        for name, contents in entries.items():
            member = tarfile.TarInfo(name)
            member.type, member.size = (tarfile.DIRTYPE, 0) if contents is None else (tarfile.REGTYPE, len(contents))
            member.mode = 0o755
            for field, value in fields.items():
                setattr(member, field, value)
            tar.addfile(member, io.BytesIO(contents or b""))
    return data.getvalue()


def store(hosts, data, *flags, **options):
    return hosts.files("import", "-", "--replace", *flags, input=data, **options)


def contents(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize("flags", ["--format=gnu", *(f"--format=pax --sparse-version={version}" for version in ("0.0", "0.1", "1.0"))])
def test_sparse_files_keep_their_names_and_bytes(hosts, source, flags):
    name = f"sub/{'long' * 30}"
    (source / "sub").mkdir()
    with open(source / name, "wb") as regions, open(source / "hole", "wb") as hole, open(source / "huge", "wb") as huge:
        for number in range(1, 70):
            regions.seek(number << 16)
            regions.write(os.urandom(100))
        hole.truncate(1 << 20)
        huge.write(b"head")
        huge.truncate(5 << 30)
    os.link(source / name, source / "link")
    data = subprocess.check_output(["tar", "c", "--sparse", *flags.split(), "-C", source, "."])
    for _ in "from tar", "from an export":
        store(hosts, data)
        export, data = hosts.export(), hosts.files("export", "-").stdout
        with open(export / "huge", "rb") as huge:
            assert (huge.read(5), huge.seek(0, os.SEEK_END)) == (b"head\0", 5 << 30)
        (export / "huge").unlink()
        assert contents(export) == {path: (source / path).read_bytes() for path in (name, "link", "hole")}
        assert (export / name).samefile(export / "link")


@needs_root
def test_owners_modes_and_times_pass_through_a_user_who_is_not_root(hosts, site):
    work = site.folder / "work"
    work.mkdir()
    shutil.copy(OUTRIGGER, work / "outrigger")

    def files(*words, data=None):
        command = ["./outrigger", "files", *words, "--election=job", f"--endpoints={hosts.members[0].host}:2379"]
        # That user may not enter the test's folder by its path.
        user = {"user": 65532, "group": 65532, "extra_groups": [], "cwd": work, "env": {"TMPDIR": "/tmp"}}
        return subprocess.check_output(command, input=data, timeout=PATIENCE_SECONDS, **user)

    data = archive({"sub": None, "sub/a": b"a", "implied/b": b"b"}, uid=33, gid=3_000_000, mode=0o2550, pax_headers={"mtime": "1700000000.123456789"})
    for _ in "from tar", "from an export":
        files("import", "-", "--replace", data=data)
        export, data = hosts.export(), files("export", "-")
        found = {name: (export / name).stat() for name in ("sub", "sub/a", "implied")}
        assert {(it.st_uid, it.st_gid) for it in found.values()} == {(33, 3_000_000)}
        assert [it.st_mode & 0o7777 for it in found.values()] == [0o2550, 0o2550, 0o755]
        assert found["sub/a"].st_mtime_ns == found["sub"].st_mtime_ns == 1700000000_123456789


@pytest.mark.parametrize("flags", [None, "--xattrs", "--xattrs --acls --numeric-owner"], ids=["directory", "xattrs", "acls"])
def test_attributes_fifos_set_id_bits_and_times_pass_through_an_import_and_an_export(hosts, site, source, flags):
    (source / "sub").mkdir()
    (source / "sub/tool").write_bytes(b"a")
    os.link(source / "sub/tool", source / "second")
    os.mkfifo(source / "control")
    (source / "link").symlink_to("sub")
    for name, value in {"user.a=%3D": b"1\n\n\0\xff", "user.empty": b"", ACCESS_ACL: acl(54_321, 0o550)}.items():
        os.setxattr(source / "sub/tool", name, value)
    (source / "sub/tool").chmod(0o6550)
    os.setxattr(source / "sub", DEFAULT_ACL, acl(54_321))
    os.setxattr(source, "user.volume", b"1")
    for number, name in enumerate([".", "sub", "link", "control"]):
        os.utime(source / name, ns=(0, 1_000_000_001 * (number + 1)), follow_symlinks=False)
    if flags:
        store(hosts, subprocess.check_output(["tar", "c", *flags.split(), "-C", source, "."]))
    else:
        hosts.files("import", source)
    for _ in "from the source", "from an export":
        export, data = hosts.export(), hosts.files("export", "-").stdout
        assert properties(export) == properties(source)
        assert (export.stat().st_mtime_ns, attributes(export)) == (1_000_000_001, {"user.volume": b"1"})
        store(hosts, data)
    (site.folder / "unpacked").mkdir()
    subprocess.run(["tar", "xp", "--xattrs", "--xattrs-include=*", "-C", site.folder / "unpacked"], input=data, check=True)
    assert properties(site.folder / "unpacked") == properties(source)


def test_the_attributes_of_bsdtar_are_read_and_what_no_node_could_keep_is_refused(hosts):
    text = "user::rwx,group::---,other::---,user:ada:r--:12,mask::r-x"
    store(hosts, archive({"a": b"a"}, pax_headers={"SCHILY.acl.access": text, "LIBARCHIVE.xattr.user.a%20b": "AQoC", "SCHILY.xattr.security.selinux": "x"}))
    assert properties(hosts.export())["a"][::4] == ("-rwxr-x---", {ACCESS_ACL: acl(12), "user.a b": b"\1\n\2"})
    for fields, problem in [
        ({"type": tarfile.CHRTYPE}, '"a" is a device'),
        ({"pax_headers": {"SCHILY.acl.access": text.replace(":12", "")}}, '"ada" without a number'),
        ({"pax_headers": {"SCHILY.acl.access": text.replace(",mask::r-x", "")}}, "ACL is invalid"),
        ({"pax_headers": {"SCHILY.acl.ace": "owner@:rw::allow"}}, "NFSv4"),
        ({"pax_headers": {"SCHILY.xattr.user.a": "1"}, "type": tarfile.FIFOTYPE}, "does not allow its extended attribute user.a"),
        ({"pax_headers": {f"SCHILY.xattr.user.{name}": "x" * 60_000 for name in "abc"}}, "over the limit"),
        ({"pax_headers": {"SCHILY.xattr.user.a": "\n10 path=b\n"}}, "newline"),
    ]:
        assert problem in store(hosts, archive({"a": b""}, **fields), code=1).error
    with tarfile.open(fileobj=(data := io.BytesIO(archive({"b": b"b"}))), mode="a") as tar:
        tar.add("/dev/null", "null")
    store(hosts, data.getvalue(), "--ignore=null")
    assert list(properties(hosts.export())) == ["b"]


def test_the_top_directory_of_an_archive_does_not_lock_the_program_out(hosts):
    (host,) = hosts.all
    host.directory.mkdir(0o755)
    before = host.directory.stat()
    store(hosts, archive({".": None, "a": b"a"}, mode=0o700, uid=501, mtime=7))
    host.start()
    Client(hosts.leader()).do("")
    after = host.directory.stat()
    assert (after.st_mode, after.st_uid, after.st_mtime) == (before.st_mode, before.st_uid, 7)


def test_a_leading_folder_is_refused_until_the_user_says_what_it_is(hosts):
    finder = {"._data": APPLE_DOUBLE, "data": None, "data/a": b"a", ".DS_Store": b"", "__MACOSX/data/._a": APPLE_DOUBLE}
    for entries, folder, expected in [
        ({"data": None, "data/a": b"a"}, "data", {"a": b"a"}),
        ({"./data/a": b"a"}, "data", {"a": b"a"}),
        ({"/var/lib/app": None, "/var/lib/app/db": None, "/var/lib/app/db/a": b"a"}, "var/lib/app", {"db/a": b"a"}),
        (finder, "data", {"a": b"a"}),
    ]:
        assert f'--root "{folder}"' in store(hosts, archive(entries), code=2).error
        store(hosts, archive(entries), f"--root={folder}")
        assert contents(hosts.export()) == expected
    for entries, flags in ({"data/a": b"a"}, ["--root=."]), ({".": None, "./data/a": b"a"}, []):
        store(hosts, archive(entries), *flags)
        assert contents(hosts.export()) == {"data/a": b"a"}
    for root in "typo", "..", "data/a":
        assert "is no directory in the source" in store(hosts, archive({"data/a": b"a"}), f"--root={root}", code=2).error


def test_only_the_entries_that_the_tar_of_macos_has_added_are_left_out(hosts):
    kept = {"a": b"a", "._alone": APPLE_DOUBLE, "._b": b"the program's", "b": b"b"}
    entries = {"./._.": APPLE_DOUBLE, ".": None, "._a": APPLE_DOUBLE} | kept
    store(hosts, archive(entries, pax_headers={"LIBARCHIVE.xattr.com.apple.x": "AQoC", "SCHILY.xattr.com.apple.x": "\1\n\2"}))
    assert contents(hosts.export()) == kept
    store(hosts, archive({"._a": APPLE_DOUBLE, "a": b"a"}, tarfile.GNU_FORMAT))
    assert contents(hosts.export()) == {"._a": APPLE_DOUBLE, "a": b"a"}


def test_an_archive_that_cannot_be_read_exactly_is_refused_by_name(hosts):
    files = {"BZh": b"a" * 700, "b": b"line\n"}
    good, zipped = archive(files), io.BytesIO()
    with zipfile.ZipFile(zipped, "w") as it:
        it.writestr("a", "a")
    store(hosts, good)
    for data, problem in [
        (lzma.compress(good), "xz -dc"),
        (b"\x28\xb5\x2f\xfd" + bytes(20), "zstd -dc"),
        (zipped.getvalue(), "a zip archive"),
        (gzip.compress(b"SQLite format 3\0" + bytes(5000)), "pass the directory"),
        (good + archive({"c": b"c"}), "goes on after its end"),
        (good.replace(b"\n", b"\r\n"), "do not pass -t"),
        (archive({"a": b""}, type=b"M"), "type 'M'"),
        (archive({".": None, "a": b"a"}, pax_headers={"GNU.dumpdir": "Na\0Nb\0\0"}), "incremental"),
        (archive({"long" * 30 + "\n": b""}), "newline"),
        (gzip.compress(good)[:-4], "cut off"),
        *((good[:length], "cut off") for length in (300, 512, 1000, 1536, 2048, 2560, 3072)),
    ]:
        assert problem in store(hosts, data, code=1).error
    assert contents(hosts.export()) == files


def test_data_behind_a_link_is_not_left_out_silently(hosts, source):
    (source / "sub").mkdir()
    (source / "a").write_bytes(b"a")
    (source / "sub/inside").symlink_to("../sub/../a")
    hosts.files("import", source)
    for target in "/mnt/uploads", "../../uploads", "../sub/../../old/a":
        (source / "sub/link").symlink_to(target)
        assert target in hosts.files("import", source, "--replace", code=1).error
        hosts.files("import", source, "--replace", "--ignore=link")
        hosts.files("import", source, "--replace", "--allow-outside-links")
        assert os.readlink(hosts.export() / "sub/link") == target
        (source / "sub/link").unlink()
    assert "--allow-outside-links" in store(hosts, archive({"data": b""}, type=tarfile.SYMTYPE, linkname="/srv/data"), code=1).error
    assert "--root" in store(hosts, archive({"data/a": b"a", "lost+found": None}), code=2).error


@needs_root
def test_a_volume_within_a_directory_is_not_left_out_silently(hosts, source):
    (source / "a").write_bytes(b"a")
    (source / "sub/uploads").mkdir(parents=True)
    script = 'mount -t tmpfs none "$0/sub/uploads" && echo data >"$0/sub/uploads/b" && exec "$@"'
    prefix = ["unshare", "--mount", "sh", "-c", script, source]
    assert 'mounted at "sub/uploads"' in hosts.files("import", source, code=1, prefix=prefix).error
    hosts.files("import", source, "--ignore=sub/", prefix=prefix)
    assert contents(hosts.export()) == {"a": b"a"}


@needs_root
def test_a_former_mount_point_gives_way_to_the_mount_but_data_does_not(hosts, site):
    (host,) = hosts.all
    (site.folder / "map").write_text("mounted")
    script = 'mkdir -p "$0/certs" && touch "$0/config" && mount --bind "$0/../map" "$0/config" && mount -t tmpfs -o ro none "$0/certs" && exec "$@"'
    prefix = ["unshare", "--mount", "sh", "-c", script, host.directory]
    for config, flags in (b"", []), (b"data", ["--ignore=config"]):
        store(hosts, archive({"a": b"a", "config": config, "certs": None}, uid=33))
        if config:
            host.start(prefix)
            assert host.wrapper.child.wait(PATIENCE_SECONDS) and "a pattern of ignore" in host.wrapper.log()
        host.flags += flags
        host.start(prefix)
        Client(hosts.leader()).do("assert open('config').read() + open('a').read() == 'mounteda'")
        assert ("drops" in host.wrapper.log()) == bool(config) and (site.folder / "map").stat().st_uid == 0
        host.wrapper.child.terminate()
        host.wrapper.child.wait()


def connect(path, *statements):
    db = sqlite3.connect(path, isolation_level=None)
    for statement in statements:
        db.execute(statement).fetchall()
    return db


def rows(table, count):
    return f"INSERT INTO {table} WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count}) SELECT randomblob(3000) FROM n"


def test_a_damaged_database_or_a_foreign_wal_is_refused(hosts, source):
    def files_of(*statements):
        """The database and its WAL, as a crash would leave them."""
        with contextlib.closing(connect(source / "a.db", *statements)):
            found = contents(source)
        (source / "a.db").unlink()
        return found["a.db"], found.get("a.db-wal")

    in_wal, table, checkpoint = "PRAGMA journal_mode=WAL", "CREATE TABLE t(v)", "PRAGMA wal_checkpoint(TRUNCATE)"
    plain, _ = files_of(table, rows("t", 20))
    own, wal = files_of(in_wal, table, rows("t", 20), checkpoint, rows("t", 1))
    later, _ = files_of(in_wal, table, rows("t", 20), checkpoint, rows("t", 1), "CREATE TABLE u(v)", checkpoint)
    for database, journal, problem in [
        (plain[:50], None, "cut off"),
        (plain[:-1], None, "cut off"),
        (plain[:-4096], None, "cut off"),
        (own[:-4096], wal, "cut off"),
        (plain[:8192].ljust(len(plain), b"\0"), None, "is damaged"),
        (b"", wal, "missing or empty"),
        (None, wal, "missing or empty"),
        (plain, wal, "another database"),
        (later, wal, "another time"),
        (own, files_of(in_wal, table, rows("t", 30))[1], "another database"),
        (own, files_of("PRAGMA page_size=1024", in_wal, table)[1], "another database"),
        (own, files_of(in_wal, "CREATE TABLE u(v)", rows("u", 20), checkpoint, rows("u", 1))[1], "another database"),
        (own, files_of(in_wal, table, rows("t", 40), checkpoint, "UPDATE t SET v = 1 WHERE rowid = 2")[1], "another database"),
    ]:
        files = {name: data for name, data in {"a.db": database, "a.db-wal": journal}.items() if data is not None}
        error = store(hosts, archive(files), code=1).error
        assert problem in error and "--allow-damaged" in error
    with contextlib.closing(connect(source / "a.db", in_wal, table, checkpoint, rows("t", 1))):
        without_wal = {name: data for name, data in contents(source).items() if name != "a.db-wal"}
    assert "a.db-wal" in store(hosts, archive(without_wal), code=1).error
    with contextlib.closing(connect(source / "b.db")) as db:
        db.create_collation("backwards", lambda one, other: (one < other) - (one > other))
        db.executescript(f"CREATE TABLE t(v TEXT COLLATE backwards UNIQUE); INSERT INTO t VALUES ('a'), ('b'); {rows('t', 20)}")
    collated = (source / "b.db").read_bytes()
    store(hosts, archive({"b.db": collated}))
    assert "is damaged" in store(hosts, archive({"b.db": collated[:8192].ljust(len(collated), b"\0")}), code=1).error
    store(hosts, archive({"a.db": plain[:-1]}), "--allow-damaged")
    assert contents(hosts.export()) == {"a.db": plain[:-1]}


@pytest.mark.parametrize("journal", ["WAL", "DELETE", "PERSIST"])
def test_every_state_of_a_running_database_is_accepted_and_left_as_it_is(hosts, site, source, journal):
    draw, live = random.Random(1), site.folder / "live"
    live.mkdir()
    for number in range(9):
        setup = [f"PRAGMA page_size={draw.choice([512, 4096, 65536])}", f"PRAGMA auto_vacuum={number % 3}", f"PRAGMA journal_mode={journal}"]
        pair = [connect(live / f"{number}.db", *setup, "PRAGMA cache_size=2", "PRAGMA synchronous=OFF", "PRAGMA busy_timeout=0") for _ in range(2)]
        pair[0].create_collation("own", lambda one, other: 0)
        pair[0].executescript("CREATE TABLE t(v);" + "CREATE TABLE c(v COLLATE own UNIQUE);" * (number == 0))
        for step in range(40):
            statement = draw.choice(
                [
                    *[rows("t", draw.choice([1, 20]))] * 4,
                    *["DELETE FROM t WHERE rowid % 2", "UPDATE t SET v = 1", f"CREATE TABLE t{step}(v)", f"PRAGMA user_version={step}"],
                    *["PRAGMA wal_checkpoint"] * 2,
                    *["VACUUM", "PRAGMA incremental_vacuum", "BEGIN", "SELECT count(*) FROM t", "COMMIT", "ROLLBACK"],
                ]
            )
            with contextlib.suppress(sqlite3.OperationalError):
                draw.choice(pair).execute(statement).fetchall()
            # Closing a file in this process would release SQLite's locks.
            run(["sh", "-c", f'mkdir "$0" && cp "$1"/{number}.db* "$0"', source / f"{number} ?#%{step}", live])
        for db in pair:
            db.close()
    before = contents(source)
    hosts.files("import", source)
    assert contents(source) == before


def test_the_files_of_an_unfinished_adoption_stay_blocked_until_an_import_succeeds(site):
    hosts = Hosts(site, puppet, "--ttl=60", size=1, member_flags=["--quota-bytes=32MiB"])
    key, large = "outrigger.dev/files/job/import", archive({"a": random.Random(1).randbytes(16 << 20)})
    forge(hosts.members[0], b64(key), b64("copying another-cluster/1"))
    # The other election's share of the quota makes this import fail after it has begun.
    hosts.outrigger("files", "import", "-", "--election=other", input=large)
    assert "other elections have" in store(hosts, large, code=1).error
    assert key.encode() in hosts.outrigger("get", key).stdout
    store(hosts, archive({"a": b"a"}))
    assert key.encode() not in hosts.outrigger("get", key, code=None).stdout
