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
# Three chunks of 128 KiB and a part of one. It compresses, so that a cut stays below the recording's request limit.
CHUNKS = b"".join(b"%07d" % number + b"." * 1017 for number in range(400))


def write(name: str, data: bytes, mode: int = 0o644) -> None:
    Path(name).write_bytes(data)
    os.chmod(name, mode)
    os.utime(name, ns=(TIME_NANOS, TIME_NANOS + len(data) * 1_000_000_000))


def write_at(name: str, offset: int, data: bytes) -> None:
    with open(name, "r+b") as file:
        file.seek(offset)
        file.write(data)


def database(name: str, journal_mode: str, page_size: int) -> sqlite3.Connection:
    connection = sqlite3.connect(name, isolation_level=None)
    connection.executescript(f"PRAGMA page_size={page_size}; PRAGMA journal_mode={journal_mode}; CREATE TABLE notes(id INTEGER PRIMARY KEY, text)")
    return connection


def insert(connections: list[sqlite3.Connection], numbers: range) -> None:
    for connection in connections:
        connection.executemany("INSERT INTO notes VALUES (?, ?)", [(number, f"note {number} " * 40) for number in numbers])


def create(log: int) -> list[sqlite3.Connection]:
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
    write("chunks.bin", CHUNKS)
    write("sparse.bin", b"start")
    write_at("sparse.bin", 3 << 20, b"middle")
    os.truncate("sparse.bin", 8 << 20)
    write("first-name", b"three names\n")
    os.link("first-name", "nested/second-name")
    os.link("first-name", "third-name")
    os.write(log, b"first step\n")
    connections = [database("wal.db", "WAL", 4096), database("nested/journal.db", "DELETE", 1024)]
    insert(connections, range(20))
    return connections


def change(connections: list[sqlite3.Connection], log: int) -> None:
    write("large.bin", BLOCKS[:-1] + b"a new end")
    write("nested/deeper/secret", b"shorter\n", 0o600)
    os.remove("removed")
    os.rename("old-name", "nested/new-name")
    # The log of format 2 gets a patch for a stored chunk, the removal of another, and a shorter list of names.
    write_at("chunks.bin", 140_000, b"patched")
    os.truncate("chunks.bin", 250_000)
    write_at("sparse.bin", 5 << 20, b"in a hole")
    os.remove("third-name")
    os.write(log, b"second step\n")
    insert(connections, range(20, 30))
    for connection in connections:
        connection.execute("DELETE FROM notes WHERE id < 5")


def main() -> None:
    os.umask(0o022)
    os.chdir(sys.argv[1])
    listener = socket.create_server((sys.argv[2], int(sys.argv[3])))
    connections: list[sqlite3.Connection] = []
    # This file is never closed.
    log = os.open("open.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    for step in [lambda: connections.extend(create(log)), lambda: change(connections, log)]:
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
