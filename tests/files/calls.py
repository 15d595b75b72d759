"""A program that makes random file system calls, and knows no file format: calls.py DIRECTORY FOLDER SEED COUNT HOST PORT [ACTOR]

Each actor has a subdirectory and a region of one large file. Its calls depend only on the seed, so calls_model.py can repeat them. It
writes when each call began and ended to FOLDER/times-ACTOR. Without ACTOR, it runs two actors as threads and one as a process, which now
and then send the time through the gate, over a connection of their own, and over UDP.
"""

import contextlib
import ctypes
import hashlib
import json
import mmap
import os
import random
import socket
import stat
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

ACTORS = 4
# This one is not started by the program, so the filter does not see it.
OUTSIDER = 3
REGION_BYTES = 150_000
DIRECTORIES = ["", "d", "e", "d/deep"]
NAMES = ["f", "g-wal", "sp ace\n", os.fsdecode(b"\xff\xfe")]
SIZES = [1, 100, 4096, 5000, 70_000, 300_000]
PUNCH_HOLE_KEEP_SIZE, RENAME_EXCHANGE, AT_FDCWD = 3, 2, -100
libc = ctypes.CDLL(None)


def prepare(root: Path) -> None:
    for actor in range(ACTORS):
        (root / str(actor) / "d").mkdir(parents=True)
        (root / str(actor) / "mapped").write_bytes(bytes(9000))
    (root / "shared").write_bytes(b"." * ACTORS * REGION_BYTES)


def digest(root: Path, actor: int) -> str:
    """Everything that an actor can change."""
    found = hashlib.sha256((root / "shared").read_bytes()[actor * REGION_BYTES :][:REGION_BYTES])
    for path in sorted((root / str(actor)).rglob("*")):
        status = path.lstat()
        links = 0 if stat.S_ISDIR(status.st_mode) else status.st_nlink
        found.update(repr((str(path.relative_to(root)), status.st_mode, links)).encode())
        if stat.S_ISREG(status.st_mode):
            found.update(hashlib.sha256(path.read_bytes()).digest())
        elif stat.S_ISLNK(status.st_mode):
            found.update(os.fsencode(os.readlink(path)))
    return found.hexdigest()


class Actor:
    def __init__(self, root: Path, seed: int, number: int) -> None:
        self.rng, self.number, self.home = random.Random(f"{seed}/{number}"), number, root / str(number)
        self.shared, self.open = os.open(root / "shared", os.O_RDWR), [-1] * 3
        self.noise, self.source = self.rng.randbytes(2 * max(SIZES)), os.memfd_create("source")
        os.write(self.source, self.noise)
        # While a file is mapped, all output waits for a cut. The other seeds test that it waits whenever it must.
        self.mapping = None
        if seed % 3 == 0 and number == 0:
            with open(self.home / "mapped", "r+b") as file:
                self.mapping = mmap.mmap(file.fileno(), 0)

    def path(self) -> Path:
        return self.home / self.rng.choice(DIRECTORIES[:2] * 3 + DIRECTORIES) / self.rng.choice(NAMES)

    def directory(self) -> Path:
        return self.home / self.rng.choice(DIRECTORIES[1:])

    def reopen(self, slot: int, path: Path, flags: int) -> None:
        with contextlib.suppress(OSError):
            os.close(self.open[slot])
        self.open[slot] = -1
        self.open[slot] = os.open(path, flags | os.O_RDWR | os.O_NOFOLLOW, 0o644)

    def next_call(self) -> Callable[[], object]:
        """Each changes the directory with at most one system call."""
        rng = self.rng
        slot, size, offset = rng.randrange(3), rng.choice(SIZES), rng.choice([0, rng.randrange(400_000)])
        file, start = self.open[slot], rng.randrange(max(SIZES))
        data = self.noise[start : start + size] if rng.random() < 0.9 else bytes(size)
        one, other, here, there = self.path(), self.path(), self.directory(), self.directory()
        flags, mode = rng.choice([0, os.O_CREAT, os.O_CREAT, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_APPEND]), rng.choice([0o700, 0o755])
        in_region = self.number * REGION_BYTES + rng.randrange(REGION_BYTES - 9000)
        weighted = [
            (6, lambda: self.reopen(slot, one, flags)),
            (8, lambda: os.pwrite(self.shared, data[:9000], in_region)),
            (4, lambda: os.write(file, data)),
            (4, lambda: os.pwrite(file, data, offset)),
            (1, lambda: os.writev(file, [data[:9], data])),
            (1, lambda: os.pwritev(file, [data[:9], data], offset)),
            (1, lambda: os.sendfile(file, self.source, start, min(size, 60_000))),
            (1, lambda: os.lseek(file, offset, os.SEEK_SET)),
            (2, lambda: os.ftruncate(file, offset)),
            (1, lambda: os.truncate(one, offset)),
            (1, lambda: libc.fallocate(file, PUNCH_HOLE_KEEP_SIZE * (start % 2), ctypes.c_int64(offset), ctypes.c_int64(size))),
            (1, lambda: libc.fsync(file)),
            (3, lambda: os.rename(one, other)),
            (1, lambda: libc.renameat2(AT_FDCWD, bytes(one), AT_FDCWD, bytes(other if start % 2 else here), RENAME_EXCHANGE)),
            (1, lambda: os.link(one, other, follow_symlinks=False)),
            (1, lambda: os.symlink("/nonexistent/target", one)),
            (2, lambda: os.unlink(one)),
            (2, lambda: os.mkdir(here)),
            (1, lambda: os.rmdir(here)),
            (1, lambda: os.rename(here, there)),
            (1, lambda: os.chmod(one, mode)),
            (3, lambda: self.mapping is not None and self.mapping.__setitem__(start % 9000, data[0])),
        ]
        return rng.choices([call for _, call in weighted], [weight for weight, _ in weighted])[0]


def act(root: Path, folder: Path, seed: int, count: int, number: int, send: Callable[[bytes], object] | None) -> None:
    actor, pauses, times = Actor(root, seed, number), random.Random(number), []
    for _ in range(count):
        call, began = actor.next_call(), time.monotonic_ns()
        with contextlib.suppress(OSError):
            call()
        times.append((began, time.monotonic_ns()))
        if send and pauses.random() < 0.1:
            send(b"%020d" % time.monotonic_ns())
        if pauses.random() < (0.15 if send else 0.5):
            time.sleep(pauses.random() / 150)
    (folder / f"times-{number}.partial").write_text(json.dumps(times))
    (folder / f"times-{number}.partial").rename(folder / f"times-{number}")


def main(root: Path, folder: Path, seed: int, count: int, host: str, port: int) -> None:
    """The model listens on `port` for TCP and UDP, and the gate leads to the port after it."""
    prepare(root)
    gated = socket.create_server((host, port + 1)).accept()[0]
    gated.sendall(b"!")
    gated.recv(1)
    if not os.fork():
        datagrams = socket.socket(type=socket.SOCK_DGRAM)
        act(root, folder, seed, count, 2, lambda message: datagrams.sendto(message, (host, port)))
        os._exit(0)
    direct = socket.create_connection((host, port))
    thread = threading.Thread(target=act, args=(root, folder, seed, count, 1, direct.sendall))
    thread.start()
    act(root, folder, seed, count, 0, gated.sendall)
    thread.join()
    os.wait()
    gated.recv(1)
    gated.sendall(b"%020d" % time.monotonic_ns())
    gated.recv(1)


if __name__ == "__main__":
    common = (Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4]))
    if sys.argv[7:]:
        act(*common, int(sys.argv[7]), None)
    else:
        main(*common, sys.argv[5], int(sys.argv[6]))
