"""Real programs with their default settings, each behind the same few methods. A note is a key and a value that is written once."""

import base64
import contextlib
import functools
import hashlib
import itertools
import json
import re
import sqlite3
import uuid
from pathlib import Path

from processes import run, until
from singleton_files import INNER, NOTES, note_form, pocketbase
from wire_clients import TIMEOUT_SECONDS, Http, Refused, Resp, Sql

SOURCES = Path(__file__).with_name("programs")
# As in a pod, the program is not root, and has its own processes and shared memory. Outside, its files belong to the caller.
CONTAINER = (
    *("unshare", "--map-root-user", "--ipc", "--pid", "--mount-proc", "--kill-child"),
    *("sh", "-c", 'mount -t tmpfs tmpfs /dev/shm && exec unshare --map-user=65534 --map-group=65534 "$@"', "container"),
)


@functools.cache
def installed(*script):
    return Path(run(["bash", *script]))


def python():
    return installed("tests/clients/build.sh", "programs")


def redis(name):
    return installed("tests/conda.sh", "redis-server=8.8.0") / name


@functools.cache
def postgres(name):
    run(["bash", "tests/deps.sh", "consumers"])
    return max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).with_name(name)


def check_sqlite(database):
    assert database.is_file()
    assert run(["sqlite3", database, "PRAGMA integrity_check", "PRAGMA foreign_key_check"]) == "ok"


class Program:
    """The methods that take a client raise OSError if the program refuses or does not answer."""

    container = CONTAINER
    has_port = True
    # Whether the container's users are those of the machine, so that a copy of the directory already has the right owners.
    keeps_owners = False
    # The pause of each writer, while no fault is near.
    pause_seconds = 0.1

    def __init__(self, site):
        self.site = site

    def command(self, directory, address):
        """As an image's entrypoint does, it sets up a new directory and then starts the server in it."""
        script = f'cd "$0" && {{ [ -e ready ] || {{ rm -rf ./* && {self.setup()} && : >ready; }}; }} && exec "$@"'
        return ["env", *self.environment(directory, address), "sh", "-c", script, directory, *self.server(directory, *address.split(":"))]

    def environment(self, directory, address):
        return []

    def setup(self):
        """A shell command."""
        return "true"

    def server(self, directory, ip, port):
        raise NotImplementedError

    def connect(self, ip, port):
        return Http(ip, port)

    def prepare(self, client):
        """The setup that needs a running server. It is repeated until it succeeds."""

    def write(self, client, key, value, rng):
        """Returns the acknowledged note, in the form in which `read` gives it."""
        client.call("PUT", f"/notes/{key}", value.encode())
        return key, value

    def read(self, client):
        """All notes."""
        return client.json("GET", "/notes")

    def check_processes(self, main, flags):
        """Raises OSError while the processes below `main` are not in the state that the test is about. `flags` are the wrapper's."""

    def check_server(self, client, ip):
        """The program's own check, if it needs a running server."""

    def check_directory(self, directory):
        """The program's own check, if it needs a stopped server."""


class PocketBase(Program):
    # The wrapper must also work among foreign processes, and as root.
    container = ()

    def server(self, directory, ip, port):
        return pocketbase(directory, f"{ip}:{port}")

    def write(self, client, key, value, rng):
        upload = rng.randbytes(rng.choice([100, 100, 5000, 150_000])) if rng.random() < 0.03 else b""
        record = json.loads(client.call("POST", NOTES, *note_form(value, upload)))
        return record["id"], (value, hashlib.sha256(upload).hexdigest())

    def read(self, client):
        notes = {}
        for page in itertools.count(1):
            records = client.json("GET", f"{NOTES}?perPage=1000&skipTotal=1&sort=@rowid&page={page}")["items"]
            notes |= {record["id"]: (record["text"], hashlib.sha256(self.upload(client, record)).hexdigest()) for record in records}
            if len(records) < 1000:
                return notes

    @staticmethod
    def upload(client, record):
        with contextlib.suppress(Refused):
            return record["upload"] and client.call("GET", f"/api/files/notes/{record['id']}/{record['upload']}") or b""
        return b"missing"

    def check_directory(self, directory):
        check_sqlite(directory / "data.db")
        check_sqlite(directory / "auxiliary.db")


class Django(Program):
    def setup(self):
        return f"'{python()}' -B '{SOURCES}/django_notes.py' migrate --verbosity=0"

    def server(self, directory, ip, port):
        options = [f"--bind={ip}:{port}", "--workers=3", "--preload", "--no-control-socket", f"--pythonpath={SOURCES}"]
        return [python(), "-B", "-m", "gunicorn", *options, "django_notes:application"]

    def check_directory(self, directory):
        check_sqlite(directory / "db.sqlite3")
        run([python(), "-B", SOURCES / "django_notes.py", "migrate", "--check"], directory)


class Gitea(Program):
    """A note is an issue, or a file that is committed through the API."""

    pause_seconds = 1
    REPOSITORY = "/api/v1/repos/tester/notes"

    def __init__(self, site):
        super().__init__(site)
        self.bin = installed("tests/conda.sh", "gitea=1.25.5")
        self.authorization = "Basic " + base64.b64encode(b"tester:only-for-this-test").decode()

    def environment(self, directory, address):
        """The configuration is outside the directory, as a ConfigMap would be."""
        ip, port = address.split(":")
        home = directory.with_name(f"home-{directory.name}-{ip}")
        if not home.exists():
            (home / "custom/conf").mkdir(parents=True)
            (home / "custom/conf/app.ini").write_text((SOURCES / "gitea.ini").read_text().format(directory=directory, ip=ip, port=port))
        return [f"GITEA_WORK_DIR={home}", f"HOME={home}", "USER=nobody", f"PATH={self.bin}:/usr/bin:/bin"]

    def setup(self):
        user = "--username=tester --password=only-for-this-test --email=tester@example.com --must-change-password=false"
        return f"gitea migrate >/dev/null && gitea admin user create {user}"

    def server(self, directory, ip, port):
        return ["gitea", "web"]

    def connect(self, ip, port):
        return Http(ip, port, {"Authorization": self.authorization})

    def prepare(self, client):
        if not client.json("GET", "/api/v1/user/repos"):
            client.json("POST", "/api/v1/user/repos", {"name": "notes", "auto_init": True})
        # Gitea would hash a password for each request.
        self.authorization = "token " + client.json("POST", "/api/v1/users/tester/tokens", {"name": uuid.uuid4().hex, "scopes": ["all"]})["sha1"]

    def write(self, client, key, value, rng):
        # Concurrent commits to one branch conflict, so only the first writer commits.
        if key.startswith("0-"):
            file = client.json("POST", f"{self.REPOSITORY}/contents/{key}", {"content": base64.b64encode(value.encode()).decode()})
            return key, file["content"]["sha"]
        client.json("POST", f"{self.REPOSITORY}/issues", {"title": key, "body": value})
        return key, value

    def read(self, client):
        notes = {}
        for page in itertools.count(1):
            if not (files := client.json("GET", f"{self.REPOSITORY}/git/trees/main?page={page}")["tree"]):
                break
            notes |= {file["path"]: file["sha"] for file in files}
        for page in itertools.count(1):
            issues = client.json("GET", f"{self.REPOSITORY}/issues?limit=50&page={page}")
            notes |= {issue["title"]: issue["body"] for issue in issues}
            if len(issues) < 50:
                return notes

    def check_server(self, client, ip):
        word = uuid.uuid4().hex
        client.json("POST", f"{self.REPOSITORY}/issues", {"title": word})
        until("the index to find a new issue", lambda: client.json("GET", f"{self.REPOSITORY}/issues?q={word}"))

    def check_directory(self, directory):
        check_sqlite(directory / "gitea.db")
        run([self.bin / "git", "--git-dir", directory / "gitea-repositories/tester/notes.git", "fsck", "--strict"])
        doctor = ["gitea", "doctor", "check", "--color=false", "--run=check-db-version", "--run=check-db-consistency"]
        report = run([*CONTAINER, "env", *self.environment(directory, f"127.0.0.1:{INNER}"), *doctor])
        assert report.count("\nOK") == 2 and not re.search(r"\[[WEC]\]", report), report


class Redis(Program):
    """By default Redis responds before it writes while a sync of its log is running, so it depends on a sync that returns at once."""

    options = ()

    def server(self, directory, ip, port):
        # The official image turns off the protected mode too.
        return [redis("redis-server"), "--bind", ip, "--port", port, "--protected-mode", "no", "--appendonly", "yes", *self.options]

    def connect(self, ip, port):
        return Resp(ip, port)

    def write(self, client, key, value, rng):
        # Redis would rewrite its log only after 64 MiB.
        if rng.random() < 0.02:
            with contextlib.suppress(Refused):
                client.call("BGREWRITEAOF")
        client.call("HSET", "notes", key, value)
        return key, value

    def read(self, client):
        words = client.call("HGETALL", "notes")
        return dict(zip(words[::2], words[1::2], strict=True))

    def prepare(self, client):
        client.call("BGREWRITEAOF")
        until("a rewrite of the log", lambda: re.search("aof_rewrite_in_progress:0", client.call("INFO", "persistence")))

    def check_directory(self, directory):
        manifest = directory / "appendonlydir/appendonly.aof.manifest"
        assert "All AOF files and manifest are valid" in run([redis("redis-check-aof"), manifest])
        assert int(re.search(r"seq (\d+) type b", manifest.read_text())[1]) > 1, "the log was never rewritten"


class RedisAlways(Redis):
    """With this setting Redis always writes before it responds."""

    options = ("--appendfsync", "always")


class SqlProgram(Program):
    def prepare(self, client):
        client.call("CREATE TABLE IF NOT EXISTS notes (name varchar PRIMARY KEY, body varchar)")

    def write(self, client, key, value, rng):
        client.call(f"INSERT INTO notes VALUES ('{key}', '{value}')")
        return key, value

    def read(self, client):
        return dict(client.call("SELECT name, body FROM notes"))


class PostgreSQL(SqlProgram):
    def setup(self):
        return f"{postgres('initdb')} --pgdata=data --username=postgres --auth=trust --no-locale >/dev/null"

    def server(self, directory, ip, port):
        return [postgres("postgres"), "-D", "data", "-h", ip, "-p", port, "-k", "", "-c", f"hba_file={SOURCES}/pg_hba.conf"]

    def connect(self, ip, port):
        return Sql(ip, port, "postgres", "postgres")

    def write(self, client, key, value, rng):
        # By default these would run only every few minutes.
        if rng.random() < 0.01:
            client.call(rng.choice(["CHECKPOINT", "VACUUM notes", "UPDATE notes SET body = body WHERE random() < 0.01"]))
        return super().write(client, key, value, rng)

    def check_server(self, client, ip):
        run([postgres("pg_amcheck"), "--install-missing", "--heapallindexed", "--parent-check", f"host={ip} port={INNER} user=postgres dbname=postgres"])


class H2(SqlProgram):
    """By default H2 responds before it writes, which WRITE_DELAY=0 turns off."""

    # Each commit takes several blocks, which H2 reuses only after 45 seconds.
    pause_seconds = 0.3

    @staticmethod
    def java(*words):
        return ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", installed("tests/clients/build.sh", "h2") / "*", *words]

    def server(self, directory, ip, port):
        return self.java(f"-Dh2.bindAddress={ip}", "org.h2.tools.Server", "-pg", "-pgPort", port, "-baseDir", directory, "-ifNotExists")

    def connect(self, ip, port):
        return Sql(ip, port, "sa", "notes;WRITE_DELAY=0;DB_CLOSE_DELAY=-1")

    def check_directory(self, directory):
        """H2 has no checker. Its dump reads every row, and its compaction copies every page."""
        dump = self.site.folder / "dump.sql"
        url = f"jdbc:h2:{directory}/notes;IFEXISTS=TRUE;MODE=PostgreSQL;DATABASE_TO_LOWER=TRUE;DEFRAG_ALWAYS=TRUE"
        run(self.java("org.h2.tools.Script", "-url", url, "-user", "sa", "-password", "only-for-this-test", "-script", dump))
        assert 'INSERT INTO "public"."notes"' in dump.read_text()


class LevelDB(Program):
    def server(self, directory, ip, port):
        return [python(), "-B", SOURCES / "leveldb_notes.py", f"{ip}:{port}"]

    def check_directory(self, directory):
        assert int(run([python(), "-B", SOURCES / "leveldb_notes.py", "check"], directory))


class Consumer(Program):
    """The queue is a Redis stream outside the wrapper. A note is acknowledged when the queue has the result of its job."""

    has_port = False

    def __init__(self, site):
        super().__init__(site)
        self.queue = next(site.hosts)
        site.start("queue", [redis("redis-server"), "--bind", self.queue, "--port", str(INNER), "--protected-mode", "no", "--save", "", "--dir", site.folder])
        with contextlib.closing(until("the queue", lambda: Resp(self.queue, INNER))) as client:
            client.call("XGROUP", "CREATE", "jobs", "workers", "0", "MKSTREAM")

    def server(self, directory, ip, port):
        return [python(), "-B", SOURCES / "consumer.py", f"{self.queue}:{INNER}"]

    def connect(self, ip, port):
        return Resp(self.queue, INNER)

    @staticmethod
    def submit(client, key, *fields):
        client.call("XADD", "jobs", "*", "key", key, *fields)
        if not (result := client.call("BLPOP", key, str(TIMEOUT_SECONDS - 1))):
            raise TimeoutError("no worker has finished the job")
        return json.loads(result[1])

    def write(self, client, key, value, rng):
        self.submit(client, key, "value", value)
        return key, value

    def read(self, client):
        return self.submit(client, uuid.uuid4().hex)

    def read_directory(self, directory):
        """A second worker on a copy would take the leader's jobs, so the copy is read directly."""
        with contextlib.closing(sqlite3.connect(directory / "notes.db")) as database:
            return dict(database.execute("SELECT key, value FROM notes"))

    def check_directory(self, directory):
        check_sqlite(directory / "notes.db")


PROGRAMS = {
    "pocketbase": PocketBase,
    "django": Django,
    "gitea": Gitea,
    "redis": Redis,
    "redis-always": RedisAlways,
    "postgresql": PostgreSQL,
    "leveldb": LevelDB,
    "h2": H2,
    "consumer": Consumer,
}
