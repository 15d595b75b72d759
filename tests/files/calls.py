"""A program that makes random file system calls, and knows no file format: calls.py DIRECTORY FOLDER SEED COUNT HOST PORT [ACTOR]

Each actor has a subdirectory and a region of one large file. Its calls depend only on the seed, so calls_model.py can repeat them. It
writes when each call began and ended to FOLDER/times-ACTOR. Without ACTOR, it runs two actors as threads and one as a process, which now
and then send the time through the gate, over a connection of their own, and over UDP. The seed also chooses one of the SCENARIOS.
"""

import contextlib
import ctypes
import errno
import hashlib
import json
import os
import random
import socket
import stat
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from attributes import ACCESS_ACL, DEFAULT_ACL, acl, attributes
from unseen import (
    MAPPED_BYTES,
    SLOTS,
    STORES,
    become_opaque,
    flip_slots,
    mapped_store,
    outlive_main_thread,
)

# While a file may be mapped, all output waits for a cut. The scenarios without a mapping test that it waits whenever it must.
#
# unseen.STORES: how the actor PROCESS writes through a mapping.
# opaque, main-exit, command: that actor is not dumpable, has no main thread, or runs under `elect-hook guest`.
# slots: a further process moves a job between the two ends of a large mapped file.
# link, splice: the actors also write through a hard link outside the directory, or with a `splice` that has to wait for its pipe.
# outbox: a change outside the directory is a further kind of output.
# gate-only: there is no filter, so the only output is that through the gate.
SCENARIOS = [
    ("gate-only", "mapping", "slots"),
    (),
    ("outbox", "link", "splice"),
    ("mapping",),
    ("mprotect-once",),
    ("mprotect-each", "main-exit"),
    ("remap", "link"),
    ("slots",),
    ("opaque", "mapping"),
    ("opaque", "remap", "link", "splice"),
    ("command", "mapping"),
    ("gate-only", "remap"),
]
ACTORS = 4
PROCESS = 2
# This one is not started by the program, so the filter does not see it.
OUTSIDER = 3
REGION_BYTES = 150_000
DIRECTORIES = ["", "d", "e", "d/deep"]
NAMES = ["f", "g-wal", "sp ace\n", os.fsdecode(b"\xff\xfe")]
SIZES = [1, 100, 4096, 5000, 70_000, 300_000]
MODES = [0o700, 0o755, 0o2755, 0o4711, 0o1770]
ATTRIBUTES = ["user.a", "user.b=%", ACCESS_ACL, DEFAULT_ACL]
# An actor sets times below this one. Any later time is the clock's, and differs when the calls are repeated.
MAX_SET_NANOS = 10**15
PUNCH_HOLE_KEEP_SIZE, RENAME_EXCHANGE, AT_FDCWD = 3, 2, -100
libc = ctypes.CDLL(None)


def scenario(seed: int) -> tuple[str, ...]:
    return SCENARIOS[seed % len(SCENARIOS)]


def prepare(root: Path, seed: int) -> None:
    for actor in range(ACTORS):
        (root / str(actor) / "d").mkdir(parents=True)
        (root / str(actor) / "mapped").write_bytes(bytes(MAPPED_BYTES))
        if "link" in scenario(seed):
            (root / str(actor) / "linked").write_bytes(bytes(40_000))
    if "slots" in scenario(seed):
        (root / "slots").write_bytes(SLOTS)
    (root / "shared").write_bytes(b"." * ACTORS * REGION_BYTES)


def digest(root: Path, actor: int) -> str:
    """Everything that an actor can change."""
    found = hashlib.sha256((root / "shared").read_bytes()[actor * REGION_BYTES :][:REGION_BYTES])
    for path in sorted((root / str(actor)).rglob("*")):
        status = path.lstat()
        # A name outside the directory is not stored.
        links = 0 if stat.S_ISDIR(status.st_mode) or path.name == "linked" else status.st_nlink
        # A write sets the time of a file or a FIFO in a step of its own.
        is_dated = stat.S_ISDIR(status.st_mode) or stat.S_ISLNK(status.st_mode)
        nanos = min(status.st_mtime_ns, MAX_SET_NANOS) if is_dated else 0
        found.update(repr((str(path.relative_to(root)), status.st_mode, links, nanos, attributes(path))).encode())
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
        self.scenario, self.outside = scenario(seed), root.with_name(f"{root.name}-link-{number}")
        kind = next((kind for kind in self.scenario if kind in STORES and number == PROCESS), None)
        self.store = mapped_store(self.home / "mapped", kind) if kind else None

    def path(self) -> Path:
        return self.home / self.rng.choice(DIRECTORIES[:2] * 3 + DIRECTORIES) / self.rng.choice(NAMES)

    def directory(self) -> Path:
        return self.home / self.rng.choice(DIRECTORIES[1:])

    def reopen(self, slot: int, path: Path, flags: int) -> None:
        with contextlib.suppress(OSError):
            os.close(self.open[slot])
        self.open[slot] = -1
        self.open[slot] = os.open(path, flags | os.O_RDWR | os.O_NOFOLLOW, 0o644)
        # It may be a FIFO, which nobody reads.
        os.set_blocking(self.open[slot], False)

    def write_outside(self, data: bytes, offset: int) -> None:
        with open(self.outside, "r+b", 0) as file:
            os.pwrite(file.fileno(), data, offset)

    def splice(self, data: bytes, offset: int) -> None:
        """The data fits into one buffer of the pipe. It falls back to a write as Go and Rust do."""
        source, sink = os.pipe()
        filler = threading.Timer(0.002, os.write, (sink, data))
        filler.start()
        try:
            os.splice(source, self.shared, len(data), offset_dst=offset)
        except OSError as error:
            assert error.errno == errno.EINVAL, error
            os.pwrite(self.shared, os.read(source, len(data)), offset)
        filler.join()
        os.close(source)
        os.close(sink)

    def next_call(self) -> Callable[[], object]:
        """Each changes the directory with at most one system call."""
        rng = self.rng
        slot, size, offset = rng.randrange(3), rng.choice(SIZES), rng.choice([0, rng.randrange(400_000)])
        file, start = self.open[slot], rng.randrange(max(SIZES))
        data = self.noise[start : start + size] if rng.random() < 0.9 else bytes(size)
        one, other, here, there = self.path(), self.path(), self.directory(), self.directory()
        flags, mode = rng.choice([0, os.O_CREAT, os.O_CREAT, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_APPEND]), rng.choice(MODES)
        in_region = self.number * REGION_BYTES + rng.randrange(REGION_BYTES - 9000)
        described, attribute, nanos = rng.choice([one, here]), rng.choice(ATTRIBUTES), rng.randrange(MAX_SET_NANOS)
        value = data[: start % 300] if attribute.startswith("user.") else acl(start)
        links = "link" in self.scenario and self.number != OUTSIDER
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
            (2, lambda: os.chmod(described, mode)),
            (1, lambda: os.mkfifo(one)),
            (3, lambda: os.setxattr(described, attribute, value, follow_symlinks=False)),
            (1, lambda: os.setxattr(file, attribute, value)),
            (1, lambda: os.removexattr(described, attribute, follow_symlinks=False)),
            (2, lambda: os.utime(described, ns=(0, nanos), follow_symlinks=False)),
            (6 if self.store else 0, lambda: self.store and self.store(start % MAPPED_BYTES, data[0])),
            (2 if "splice" in self.scenario else 0, lambda: self.splice(data[:4096], in_region)),
            (1 if links else 0, lambda: os.link(self.home / "linked", self.outside)),
            (2 if links else 0, lambda: self.write_outside(data[:4096], start % 30_000)),
            (1 if links else 0, lambda: os.unlink(self.outside)),
        ]
        return rng.choices([call for _, call in weighted], [weight for weight, _ in weighted])[0]


def act(root: Path, folder: Path, seed: int, count: int, number: int, send: Callable[[bytes], object] | None) -> None:
    actor, pauses, times = Actor(root, seed, number), random.Random(number), []
    # Without the filter, no call waits for a cut, so the calls would end within a few cuts.
    longest_pause = 1 / 30 if "gate-only" in actor.scenario else 1 / 150
    for _ in range(count):
        call, began = actor.next_call(), time.monotonic_ns()
        with contextlib.suppress(OSError):
            call()
        times.append((began, time.monotonic_ns()))
        if send and pauses.random() < 0.1:
            send(b"%020d" % time.monotonic_ns())
        if pauses.random() < (0.15 if send else 0.5):
            time.sleep(pauses.random() * longest_pause)
    (folder / f"times-{number}.partial").write_text(json.dumps(times))
    (folder / f"times-{number}.partial").rename(folder / f"times-{number}")


def post(outbox: Path, message: bytes) -> None:
    """Leaves the message outside the directory: as a name, or at the end of a journal."""
    kind = random.randrange(3)
    if kind == 0:
        journal = os.open(outbox / "journal", os.O_WRONLY | os.O_APPEND)
        os.write(journal, message)
        os.close(journal)
    else:
        (os.mkdir if kind == 1 else os.mknod)(outbox / message.decode())


def act_as_process(root: Path, folder: Path, seed: int, count: int, host: str, port: int) -> None:
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    send = None if "gate-only" in scenario(seed) else lambda message: datagrams.sendto(message, (host, port))
    if "opaque" in scenario(seed):
        become_opaque()
    if "main-exit" in scenario(seed):
        outlive_main_thread(lambda: act(root, folder, seed, count, PROCESS, send))
    act(root, folder, seed, count, PROCESS, send)


def fork(work: Callable[[], None]) -> int:
    if not (child := os.fork()):
        work()
        os._exit(0)
    return child


def main(root: Path, folder: Path, seed: int, count: int, host: str, port: int) -> None:
    """The model listens on `port` for TCP and UDP, and the gate leads to the port after it."""
    prepare(root, seed)
    gated = socket.create_server((host, port + 1)).accept()[0]
    gated.sendall(b"!")
    gated.recv(1)
    children = []
    if "command" not in scenario(seed):
        children.append(fork(lambda: act_as_process(root, folder, seed, count, host, port)))
    if "slots" in scenario(seed):
        children.append(fork(lambda: flip_slots(root / "slots", (folder / f"times-{PROCESS}").exists)))
    direct = socket.create_connection((host, port))

    def send(message: bytes) -> None:
        if "outbox" in scenario(seed) and random.random() < 0.7:
            post(folder / "outbox", message)
        else:
            direct.sendall(message)

    thread = threading.Thread(target=act, args=(root, folder, seed, count, 1, None if "gate-only" in scenario(seed) else send))
    thread.start()
    act(root, folder, seed, count, 0, gated.sendall)
    thread.join()
    for child in children:
        assert os.waitpid(child, 0)[1] == 0, "a process of the program has failed"
    gated.recv(1)
    gated.sendall(b"%020d" % time.monotonic_ns())
    gated.recv(1)


if __name__ == "__main__":
    common = (Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4]))
    if sys.argv[7:] == [str(OUTSIDER)]:
        act(*common, OUTSIDER, None)
    else:
        (act_as_process if sys.argv[7:] else main)(*common, sys.argv[5], int(sys.argv[6]))
