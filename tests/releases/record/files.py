"""The singleton of the fixture `files`: `files.py DIRECTORY IP PORT`. Each connection takes one step, and gets a byte after it."""

import hashlib
import os
import signal
import socket
import sqlite3
import sys
from pathlib import Path

TIME_NANOS = 1_000_000_000_123_456_789
BLOCKS = hashlib.shake_256(b"blocks").digest(70_001)


def write(name: str, data: bytes, mode: int = 0o644) -> None:
    Path(name).write_bytes(data)
    os.chmod(name, mode)
    os.utime(name, ns=(TIME_NANOS, TIME_NANOS + len(data) * 1_000_000_000))


def database(name: str, journal_mode: str, page_size: int) -> sqlite3.Connection:
    connection = sqlite3.connect(name, isolation_level=None)
    connection.executescript(f"PRAGMA page_size={page_size}; PRAGMA journal_mode={journal_mode}; CREATE TABLE notes(id INTEGER PRIMARY KEY, text)")
    return connection


def insert(connections: list[sqlite3.Connection], numbers: range) -> None:
    for connection in connections:
        connection.executemany("INSERT INTO notes VALUES (?, ?)", [(number, f"note {number} " * 40) for number in numbers])


def create() -> list[sqlite3.Connection]:
    os.makedirs("nested/deeper/vacant")
    os.chmod("nested/deeper", 0o750)
    write("empty", b"")
    write("large.bin", BLOCKS)
    write("zeros.bin", bytes(140_000) + b"end")
    write("nested/run.sh", b"#!/bin/sh\n", 0o755)
    write("nested/deeper/secret", b"a first and longer text\n", 0o600)
    write("nested/read-only", b"fixed\n", 0o444)
    write(os.fsdecode(b"caf\xe9 \xff.txt"), b"not UTF-8\n")
    write("removed", b"removed\n")
    write("old-name", b"renamed\n")
    os.symlink("nested/deeper/secret", "link")
    os.symlink("../missing", "nested/dangling")
    connections = [database("wal.db", "WAL", 4096), database("nested/journal.db", "DELETE", 1024)]
    insert(connections, range(20))
    return connections


def change(connections: list[sqlite3.Connection]) -> None:
    write("large.bin", BLOCKS[:-1] + b"a new end")
    write("nested/deeper/secret", b"shorter\n", 0o600)
    os.remove("removed")
    os.rename("old-name", "nested/new-name")
    insert(connections, range(20, 30))
    for connection in connections:
        connection.execute("DELETE FROM notes WHERE id < 5")


def main() -> None:
    os.umask(0o022)
    os.chdir(sys.argv[1])
    listener = socket.create_server((sys.argv[2], int(sys.argv[3])))
    connections: list[sqlite3.Connection] = []
    for step in [lambda: connections.extend(create()), lambda: change(connections)]:
        while True:
            with listener.accept()[0] as client:
                # The wrapper may connect to see whether the program listens.
                if client.recv(1):
                    step()
                    client.sendall(b".")
                    break
    # SIGTERM closes no database, so the last transactions stay in the WAL.
    signal.pause()


main()
