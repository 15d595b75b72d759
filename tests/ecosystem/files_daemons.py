"""Real programs that start as root, with a container's default capabilities, and serve from workers that have changed their user.

Linux makes such a worker non-dumpable, so a wrapper without CAP_SYS_PTRACE can read neither its descriptors nor its mappings.
"""

import contextlib
import functools
import json
import pwd
import shlex
import struct
import tempfile
from pathlib import Path

import pytest
from files_programs import SOURCES, Django, Program, check_sqlite, installed, python
from processes import run
from servers import Site
from wire_clients import Refused, Stream

KEEP_DUMPABLE = "--keep-dumpable"
USER = "www-data"
# What containerd and Docker give to a container's root, by name and as the mask of /proc/PID/status.
CAPABILITIES = "chown dac_override fsetid fowner mknod net_raw setgid setuid setfcap setpcap net_bind_service sys_chroot kill audit_write"
CAPABILITY_MASK = 0xA80425FB


@pytest.fixture(name="public_site")
def public_site_fixture():
    """A site that every user can enter, unlike pytest's own directories."""
    site = Site(Path(tempfile.mkdtemp(prefix="outrigger-daemons-")))
    site.folder.chmod(0o755)
    yield site
    site.close()


def root_container(**mounts):
    """The prefix of a container whose first process is root. It has each of `mounts` read-only below /run, under the keyword's name.

    The checkout, the cache and Python may be in a home directory that the workers cannot enter, so they use these paths instead.
    The container has its own session, because Apache signals its whole process group.
    """
    run(["bash", "tests/deps.sh", "daemons"])
    steps = ["mount -t tmpfs tmpfs /dev/shm", "mount -t tmpfs tmpfs /run"]
    steps += [f"mkdir /run/{name} && mount --bind -o ro {shlex.quote(str(source))} /run/{name}" for name, source in mounts.items()]
    bounds = ",".join(["-all", *(f"+{name}" for name in CAPABILITIES.split())])
    script = " && ".join([*steps, f'exec setsid setpriv --bounding-set={bounds} "$@"'])
    return "unshare", "--ipc", "--pid", "--mount-proc", "--kill-child", "sh", "-c", script, "container"


def debian():
    """The servers are only unpacked, because their packages would start services."""
    return installed("tests/debs.sh", "daemons", "apache2-bin", "libapache2-mod-php", "php-fpm", "php-sqlite3", "nginx")


def in_debian(pattern):
    """The path that a container sees for a file of those packages."""
    return Path("/run/debian", max(debian().glob(pattern)).relative_to(debian()))


@functools.cache
def python_mounts():
    home, packages = run([python(), "-c", "import site, sys; print(sys.base_prefix); print(site.getsitepackages()[0])"]).splitlines()
    return {"python": home, "packages": packages}


def status(process):
    """The fields of a process's `status` file, each as a list of words."""
    return {name: value.split() for name, _, value in (line.partition(":") for line in (process / "status").read_text().splitlines())}


def workers(main):
    """The directories in /proc of a process's children."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            found += [process] * (status(process)["PPid"] == [str(main)])
    return found


def is_dumpable(worker):
    """Linux gives the files of a non-dumpable process to root, whatever its user is (proc(5))."""
    return (worker / "fd").stat().st_uid != 0


class Daemon(Program):
    """The workers write below `data`. It is given to their user only once, so each later start depends on the stored owners."""

    keeps_owners = True
    makes_itself_dumpable = False

    @functools.cached_property
    def container(self):
        return root_container(programs=SOURCES, **self.mounts())

    def mounts(self):
        return {"debian": debian()}

    def environment(self, directory, address):
        return [f"ADDRESS={address}", f"DIRECTORY={directory}"]

    def setup(self):
        return f"mkdir data && (cd data && {self.create_data()}) && chown -R {USER}: data"

    def create_data(self):
        """A shell command, which runs as root in `data`."""
        return "true"

    def check_processes(self, main, flags):
        # The container's first process is the wrapper, if there is one.
        for process in Path(f"/proc/{main}/root/proc/1"), Path(f"/proc/{main}"):
            fields = status(process)
            assert fields["Uid"] == ["0"] * 4 and int(fields["CapEff"][0], 16) == CAPABILITY_MASK, fields
        found = {(*status(worker)["Uid"], is_dumpable(worker)) for worker in workers(main)}
        expected = (*[str(pwd.getpwnam(USER).pw_uid)] * 4, self.makes_itself_dumpable or KEEP_DUMPABLE in flags)
        # A new worker is root for a moment.
        if found != {expected}:
            raise OSError(f"the workers' user IDs and dumpability are {found}, not {expected}")


class Php(Daemon):
    journal_mode = "delete"

    def environment(self, directory, address):
        php = ["PHPRC=/run/programs", "PHP_INI_SCAN_DIR=", f"PHP_EXTENSIONS={in_debian('usr/lib/php/*/pdo.so').parent}"]
        return [*super().environment(directory, address), *php, f"LD_LIBRARY_PATH={in_debian('usr/lib/*-linux-gnu')}"]

    def create_data(self):
        return f"sqlite3 notes.db 'PRAGMA journal_mode={self.journal_mode}' 'CREATE TABLE notes (key PRIMARY KEY, value)' >/dev/null"

    def write(self, client, key, value, rng):
        if (reply := client.call("PUT", f"/notes/{key}", value.encode())) != b"stored":
            raise Refused(reply)
        return key, value

    def check_directory(self, directory):
        check_sqlite(directory / "data/notes.db")
        assert run(["sqlite3", directory / "data/notes.db", "PRAGMA journal_mode"]) == self.journal_mode


class Apache(Php):
    def environment(self, directory, address):
        return [*super().environment(directory, address), f"PHP_MODULE={in_debian('usr/lib/apache2/modules/libphp*.so')}"]

    def server(self, directory, ip, port):
        return [in_debian("usr/sbin/apache2"), "-d", "/run", "-f", "/run/programs/apache.conf", "-DFOREGROUND"]


class FastCgi(Stream):
    """A client of notes.php, in a web server's place. It keeps its connection, and so a worker, until it is closed."""

    BEGIN_REQUEST, END_REQUEST, PARAMS, STDIN, STDOUT, STDERR = 1, 3, 4, 5, 6, 7
    RESPONDER, KEEP_CONNECTION = 1, 1
    # The version, the type, the request's ID, the length of the content, and that of the padding.
    HEADER = struct.Struct("!BBHHBx")

    def call(self, method, path, body=b""):
        variables = {"SCRIPT_FILENAME": "/run/programs/notes.php", "REQUEST_METHOD": method, "REQUEST_URI": path, "CONTENT_LENGTH": str(len(body))}
        pairs = b"".join(bytes([len(name), len(value)]) + (name + value).encode() for name, value in variables.items())
        records = [(self.BEGIN_REQUEST, struct.pack("!HB5x", self.RESPONDER, self.KEEP_CONNECTION)), (self.PARAMS, pairs), (self.PARAMS, b"")]
        records += [(self.STDIN, body)] * bool(body) + [(self.STDIN, b"")]
        self.socket.sendall(b"".join(self.HEADER.pack(1, kind, 1, len(content), 0) + content for kind, content in records))
        streams = {self.STDOUT: b"", self.STDERR: b""}
        while True:
            _, kind, _, size, padding = self.HEADER.unpack(self.receive(self.HEADER.size))
            content = self.receive(size + padding)[:size]
            if kind == self.END_REQUEST:
                break
            streams[kind] += content
        headers, _, reply = streams[self.STDOUT].partition(b"\r\n\r\n")
        # PHP leaves out the status 200.
        if b"Status:" in headers:
            raise Refused(f"{method} {path}: {headers} {streams[self.STDERR][:300]}")
        return reply


class PhpFpm(Php):
    """In WAL mode, each request maps SQLite's index of the log, and the last one to end deletes both."""

    journal_mode = "wal"

    def server(self, directory, ip, port):
        return [in_debian("usr/sbin/php-fpm*"), "--nodaemonize", "--fpm-config", "/run/programs/php-fpm.conf"]

    def connect(self, ip, port):
        return FastCgi(ip, port)

    def read(self, client):
        return json.loads(client.call("GET", "/notes"))


class Nginx(Daemon):
    """A note is a file. Each worker calls prctl(PR_SET_DUMPABLE) after it has changed its user, whatever the configuration says."""

    makes_itself_dumpable = True
    # Reading the notes takes a request for each.
    pause_seconds = 0.4

    def server(self, directory, ip, port):
        configuration = self.site.folder / f"nginx-{ip}.conf"
        configuration.write_text((SOURCES / "nginx.conf").read_text().replace("${ADDRESS}", f"{ip}:{port}"))
        return [in_debian("usr/sbin/nginx"), "-p", directory, "-c", configuration]

    def read(self, client):
        # The name of an unfinished copy has a dot.
        keys = [file["name"] for file in client.json("GET", "/notes/") if "." not in file["name"]]
        return {key: client.call("GET", f"/notes/{key}").decode() for key in keys}


class PythonDaemon(Daemon):
    def mounts(self):
        return python_mounts()

    def environment(self, directory, address):
        return ["PYTHONHOME=/run/python", "PYTHONPATH=/run/packages:/run/programs"]


class Gunicorn(PythonDaemon):
    def create_data(self):
        return f"'{python()}' -B /run/programs/django_notes.py migrate --verbosity=0"

    def server(self, directory, ip, port):
        options = [f"--bind={ip}:{port}", "--workers=3", "--preload", "--no-control-socket", "--chdir=data", f"--user={USER}", f"--group={USER}"]
        return [python(), "-B", "-m", "gunicorn", *options, "django_notes:application"]

    def check_directory(self, directory):
        Django(self.site).check_directory(directory / "data")


class Gdbm(PythonDaemon):
    """The worker writes through a mapping, which causes no event."""

    def server(self, directory, ip, port):
        return [python(), "-B", "/run/programs/gdbm_notes.py", f"{ip}:{port}"]

    def check_processes(self, main, flags):
        super().check_processes(main, flags)
        maps = [line.split() for worker in workers(main) for line in (worker / "maps").read_text().splitlines()]
        if not any(fields[1] == "rw-s" and fields[-1].endswith("/notes.gdbm") for fields in maps):
            raise OSError("the worker has not mapped its database")


DAEMONS = {"apache": Apache, "php-fpm": PhpFpm, "nginx": Nginx, "gunicorn": Gunicorn, "gdbm": Gdbm}
