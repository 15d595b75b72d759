"""A badly behaved program for `outrigger elect --files`: program.py DIRECTORY PORT LARGE_BYTES

For each seed that it receives, it makes random changes, and responds with a digest of all that it has committed. Two more processes write
to databases of their own all the time.
"""

import contextlib
import hashlib
import json
import os
import random
import shutil
import signal
import socket
import sqlite3
import stat
import subprocess
import sys
import tempfile
import time

DATABASES = ["a.db", "sub/b.sqlite", "c"]
BUSY = {"busy-wal.db": "WAL", "busy-journal.db": "DELETE"}
NAMES = ["f", "g.txt", "orphan-wal", "sp ace\n", os.fsdecode(b"\xff\xfe"), "..x"]
DIRECTORIES = ["files", "files/d", "files/e", "files/d/deep"]
SUFFIXES = ["", "-wal", "-shm", "-journal"]


def connect(path, timeout=60):
    return sqlite3.connect(path, isolation_level=None, timeout=timeout)


def digest_of_database(connection):
    digest = hashlib.sha256()
    for row in connection.execute("SELECT name, sql FROM sqlite_master ORDER BY name").fetchall():
        digest.update(repr(row).encode())
    for key, value in connection.execute("SELECT k, v FROM t ORDER BY k"):
        digest.update(b"%d" % key + value)
    return digest.hexdigest()


def digest_of_files(root):
    found = {}
    for parent, directories, files in os.walk(os.path.join(root, "files")):
        for path in (os.path.join(parent, name) for name in directories + files):
            status = os.lstat(path)
            if stat.S_ISREG(status.st_mode):
                with open(path, "rb") as file:
                    content = [hashlib.sha256(file.read()).hexdigest(), status.st_mtime_ns]
            else:
                content = os.readlink(path) if stat.S_ISLNK(status.st_mode) else None
            found[os.path.relpath(path, root)] = [status.st_mode, content]
    return found


def busy_counter(path):
    """The number of commits. Each adds one to all rows, which are on different pages, so a torn copy has unequal rows."""
    with contextlib.closing(connect(path)) as connection:
        low, high = connection.execute("SELECT min(n), max(n) FROM t").fetchone()
    assert low == high, f"{path} is not at a transaction boundary"
    return low


def stay_busy(path):
    connection = connect(path)
    connection.execute("PRAGMA synchronous=OFF")
    connection.execute("PRAGMA wal_autocheckpoint=50")
    while True:
        connection.execute("UPDATE t SET n = n + 1")
        if random.random() < 0.05:
            connection.execute(f"PRAGMA wal_checkpoint({random.choice(['PASSIVE', 'RESTART', 'TRUNCATE'])})").fetchall()
        time.sleep(random.random() / 100)


def write_rows(connection, rng, size):
    connection.execute("BEGIN IMMEDIATE")
    for _ in range(rng.randint(1, 5) + size // 20_000):
        value = rng.randbytes(20_000 if size else rng.choice([1, 100, 9000]))
        connection.execute("INSERT OR REPLACE INTO t VALUES (?, ?)", (rng.randrange(50 + size // 5000), value))


def die_in_transaction(path, seed):
    """Commits, prints the digest, and is killed while a second transaction has reached the disk."""
    rng = random.Random(seed)
    connection = connect(path)
    write_rows(connection, rng, 0)
    connection.execute("COMMIT")
    print(digest_of_database(connection), flush=True)
    connection.execute("PRAGMA cache_size=2")
    write_rows(connection, rng, 200_000)
    os.kill(os.getpid(), signal.SIGKILL)


class Program:
    def __init__(self, large):
        self.large, self.connections, self.digests = large, {}, {}
        for path in filter(os.path.exists, DATABASES):
            self.digests[path] = digest_of_database(self.open(path, random.Random(0)))

    def open(self, path, rng):
        if path not in self.connections:
            connection = self.connections[path] = connect(path)
            if path not in self.digests and not os.path.getsize(path):
                connection.execute(f"PRAGMA page_size={rng.choice([512, 4096, 4096, 65536])}")
                connection.execute(f"PRAGMA auto_vacuum={rng.randrange(2)}")
                connection.execute(f"PRAGMA journal_mode={rng.choice(['WAL', 'WAL', 'DELETE'])}")
                connection.execute("CREATE TABLE t (k INTEGER PRIMARY KEY, v BLOB)")
            connection.execute("PRAGMA synchronous=OFF")
            connection.execute(f"PRAGMA wal_autocheckpoint={rng.choice([1, 10, 1000])}")
            connection.execute(f"PRAGMA journal_size_limit={rng.choice([-1, 0, 20_000])}")
        connection = self.connections[path]
        if connection.in_transaction:
            connection.execute(rng.choice(["COMMIT", "ROLLBACK"]))
        # In WAL mode, the wrapper must never make a statement wait.
        connection.execute(f"PRAGMA busy_timeout={0 if self.uses_wal(connection) else 60_000}")
        return connection

    @staticmethod
    def uses_wal(connection):
        return connection.execute("PRAGMA journal_mode").fetchone()[0] == "wal"

    def close(self, path):
        self.connections.pop(path).close()

    def change_database(self, rng, is_only_change):
        path = rng.choice(DATABASES)
        connection = self.open(path, rng)
        actions = [self.write] * 8 + [self.checkpoint] * 3 + [self.write_much, self.roll_back, self.shrink, self.migrate, self.switch_mode]
        actions += [self.reopen, self.crash, self.replace, self.overwrite, self.remove, self.move_away_and_back, self.lock_exclusively, self.write_unlocked]
        # With a rollback journal, a commit that is not stored cannot be read behind an open transaction.
        is_stored = self.digests.get(path) == digest_of_database(connection) and is_only_change
        # With a journal in memory, an open transaction leaves a database that no crash would survive.
        survives = connection.execute("PRAGMA journal_mode").fetchone()[0] != "memory"
        actions += [self.leave_open] * 3 * (self.uses_wal(connection) or (is_stored and survives))
        action = rng.choice(actions)
        self.digests[path] = digest_of_database(connection)
        action(path, connection, rng)
        if path in self.connections and not self.connections[path].in_transaction:
            self.digests[path] = digest_of_database(self.connections[path])
        return f"{action.__name__} {path}"

    def write(self, _, connection, rng, size=0):
        write_rows(connection, rng, size)
        connection.execute("COMMIT")

    def write_much(self, path, connection, rng):
        self.write(path, connection, rng, self.large)

    def leave_open(self, _, connection, rng):
        connection.execute("PRAGMA cache_size=2")
        write_rows(connection, rng, 200_000)

    def roll_back(self, path, connection, rng):
        self.leave_open(path, connection, rng)
        connection.execute("ROLLBACK")

    def checkpoint(self, path, connection, rng):
        """Whole generations of the WAL may come and go between two responses."""
        for _ in range(rng.randint(1, 3)):
            self.write(path, connection, rng)
            connection.execute(f"PRAGMA wal_checkpoint({rng.choice(['PASSIVE', 'FULL', 'RESTART', 'TRUNCATE'])})").fetchall()
        if rng.random() < 0.5:
            self.write(path, connection, rng)

    def shrink(self, _, connection, rng):
        connection.execute("DELETE FROM t WHERE k > ?", (rng.randrange(40),))
        connection.execute(f"PRAGMA page_size={rng.choice([1024, 4096])}")
        if rng.random() < 0.7:
            connection.execute("VACUUM")

    def migrate(self, _, connection, rng):
        connection.execute(f"CREATE TABLE IF NOT EXISTS m{rng.randrange(9)} (a)")

    def switch_mode(self, _, connection, rng):
        connection.execute("PRAGMA busy_timeout=60000")
        connection.execute(f"PRAGMA journal_mode={rng.choice(['WAL', 'WAL', 'WAL', 'DELETE', 'TRUNCATE', 'PERSIST', 'MEMORY'])}")

    def reopen(self, path, connection, rng):
        for _ in range(rng.randint(1, 3)):
            connection = self.open(path, rng)
            self.write(path, connection, rng)
            self.digests[path] = digest_of_database(connection)
            self.close(path)
        assert not os.path.exists(f"{path}-wal"), "the last connection could not remove the WAL"

    def lock_exclusively(self, path, connection, rng):
        if self.uses_wal(connection):
            self.close(path)
            connection = connect(path)
            connection.execute("PRAGMA locking_mode=EXCLUSIVE")
            self.checkpoint(path, connection, rng)
            self.digests[path] = digest_of_database(connection)
            connection.close()

    def write_unlocked(self, path, connection, rng):
        """As programs do that run SQLite in WebAssembly."""
        if connection.execute("PRAGMA journal_mode").fetchone()[0] == "delete":
            self.close(path)
            with contextlib.closing(sqlite3.connect(f"file:{path}?nolock=1", uri=True, isolation_level=None)) as unlocked:
                self.leave_open(path, unlocked, rng)
                time.sleep(rng.random() / 5)
                unlocked.execute("COMMIT")
                self.digests[path] = digest_of_database(unlocked)

    def crash(self, path, _, rng):
        if rng.random() < 0.5:
            self.close(path)
        child = subprocess.run([sys.executable, __file__, "crash", path, str(rng.random())], stdout=subprocess.PIPE, text=True, check=False)
        self.digests[path] = child.stdout.strip()
        # Reading now would clean up after the child.
        self.connections.pop(path, connect(":memory:")).close()

    def copy(self, path, connection, rng):
        """Closes the database, and returns a changed copy of it outside the directory."""
        copy = os.path.join("..", f"copy-{os.getpid()}")
        # On a disk, each of these writes would wait for the busy databases' changes.
        with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
            connection.execute("VACUUM INTO ?", (draft := os.path.join(memory, "copy"),))
            self.close(path)
            with contextlib.closing(connect(draft)) as other:
                other.execute(f"PRAGMA journal_mode={rng.choice(['WAL', 'DELETE'])}")
                self.write(path, other, rng)
                self.digests[path] = digest_of_database(other)
            shutil.copyfile(draft, copy)
        return copy

    def replace(self, path, connection, rng):
        os.replace(self.copy(path, connection, rng), path)

    def overwrite(self, path, connection, rng):
        copy = self.copy(path, connection, rng)
        shutil.copyfile(copy, path)
        os.remove(copy)

    def remove(self, path, *_):
        self.close(path)
        del self.digests[path]
        for suffix in SUFFIXES:
            with contextlib.suppress(FileNotFoundError):
                os.remove(path + suffix)

    def move_away_and_back(self, path, connection, rng):
        self.write(path, connection, rng)
        os.rename("sub", "away")
        time.sleep(rng.random() / 5)
        os.rename("away", "sub")

    def change_files(self, rng):
        def path():
            return os.path.join(rng.choice(DIRECTORIES), rng.choice(NAMES))

        def write(name, mode):
            with open(name, mode) as file:
                file.write(rng.randbytes(rng.choice([0, 10, 65_536, 200_000, self.large // 2])))

        def write_atomically():
            write("files/tmp", "wb")
            os.replace("files/tmp", path())

        def link_into_place():
            write("files/tmp", "wb")
            try:
                os.link("files/tmp", path())
            finally:
                os.remove("files/tmp")

        def write_many():
            directory = rng.choice(DIRECTORIES[1:])
            os.makedirs(directory, exist_ok=True)
            for number in range(200):
                with open(f"{directory}/{number}", "w") as file:
                    file.write(str(rng.random()))

        actions = {
            "write": lambda: write(path(), rng.choice(["wb", "wb", "ab", "r+b"])),
            "write_atomically": write_atomically,
            "link_into_place": link_into_place,
            "write_many": write_many,
            "mkdir": lambda: os.makedirs(rng.choice(DIRECTORIES)),
            "rename": lambda: os.rename(path(), path()),
            "rename_directory": lambda: os.rename(rng.choice(DIRECTORIES[1:]), rng.choice([*DIRECTORIES[1:], path()])),
            "rmtree": lambda: shutil.rmtree(rng.choice(DIRECTORIES[1:])),
            "remove": lambda: os.remove(path()),
            "chmod": lambda: os.chmod(path(), rng.choice([0o700, 0o755])),
            "utime": lambda: os.utime(path(), (1, rng.randrange(1, 10**9))),
            "symlink": lambda: os.symlink(rng.choice(["/nonexistent/x", "../nowhere/y"]), path()),
        }
        name = rng.choice(list(actions))
        with contextlib.suppress(OSError):
            actions[name]()
        return name

    def step(self, seed):
        rng = random.Random(seed)
        count = rng.choice([1, 1, 1, 4])
        done = [self.change_database(rng, count == 1) if rng.random() < 0.6 else self.change_files(rng) for _ in range(count)]
        return {"done": done, "databases": self.digests, "files": digest_of_files("."), "busy": {path: busy_counter(path) for path in BUSY}}


def serve(directory, port, large):
    os.chdir(directory)
    for name in ("sub", "files"):
        os.makedirs(name, exist_ok=True)
    for path, mode in BUSY.items():
        with contextlib.closing(connect(path)) as connection:
            connection.execute(f"PRAGMA journal_mode={mode}")
            connection.execute("CREATE TABLE IF NOT EXISTS t AS SELECT 0 AS n, zeroblob(3000) AS pad FROM (VALUES (1), (2), (3), (4), (5))")
        subprocess.Popen([sys.executable, __file__, "busy", path])
    program = Program(large)
    host, port = port.rsplit(":", 1)
    with socket.create_server((host, int(port))) as server:
        while True:
            with server.accept()[0].makefile("rw") as stream:
                for line in stream:
                    print(json.dumps(program.step(line.strip())), file=stream, flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "busy":
        stay_busy(sys.argv[2])
    elif sys.argv[1] == "crash":
        die_in_transaction(sys.argv[2], sys.argv[3])
    else:
        serve(sys.argv[1], sys.argv[2], int(sys.argv[3]))
