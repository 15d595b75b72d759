"""The ways in which a program changes a file without an event, or hides from the wrapper."""

import ctypes
import mmap
import os
import platform
import threading
import time
from collections.abc import Callable
from pathlib import Path

# A mapping that is writable from the start, that is made so once, that is so only during each store, and that exists only during each.
STORES = ("mapping", "mprotect-once", "mprotect-each", "remap")
MAPPED_BYTES = 9000
JOB, EMPTY = b"J-"
# Reading from one slot to the other takes about as long as the job stays in one.
SLOTS = bytes([JOB]) + bytes([EMPTY]) * (1 << 20)
PR_GET_DUMPABLE, PR_SET_DUMPABLE = 3, 4
# It ends only the calling thread.
SYS_EXIT = 93 if platform.machine() == "aarch64" else 60
# A prefix for a wrapper that must not be able to examine a non-dumpable process, as with a container's default capabilities.
WITHOUT_PTRACE = ["setpriv", "--bounding-set=-sys_ptrace,-sys_admin"] if os.geteuid() == 0 else []
WRITABLE = mmap.PROT_READ | mmap.PROT_WRITE

libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_ssize_t
libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_int64]
libc.mprotect.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int]


def mapped_store(path: Path | str, kind: str) -> Callable[[int, int], None]:
    """Returns what sets the byte at an offset, in one of the ways of STORES."""
    file = os.open(path, os.O_RDWR)

    def remap(offset: int, byte: int) -> None:
        with mmap.mmap(file, MAPPED_BYTES) as view:
            view[offset] = byte

    if kind == "remap":
        return remap
    # Python's own mappings keep their first protection, and a descriptor.
    address = libc.mmap(None, MAPPED_BYTES, WRITABLE if kind == "mapping" else mmap.PROT_READ, mmap.MAP_SHARED, file, 0)
    assert address != -1
    os.close(file)

    def protect(if_kind: str, protection: int) -> None:
        assert kind != if_kind or libc.mprotect(address, MAPPED_BYTES, protection) == 0

    def store(offset: int, byte: int) -> None:
        protect("mprotect-each", WRITABLE)
        ctypes.c_ubyte.from_address(address + offset).value = byte
        protect("mprotect-each", mmap.PROT_READ)

    protect("mprotect-once", WRITABLE)
    return store


def flip_slots(path: Path, is_done: Callable[[], bool]) -> None:
    """Moves the job back and forth. It sets the new slot before it clears the old one, so no crash could lose the job."""
    view = mmap.mmap(os.open(path, os.O_RDWR), 0)
    old, new = 0, -1
    while not is_done():
        view[new] = JOB
        view[old] = EMPTY
        old, new = new, old
        time.sleep(0.0002)


def has_job(path: Path) -> bool:
    return JOB in path.read_bytes()


def become_opaque() -> None:
    """A change of the user has the same effect, but needs root."""
    assert libc.prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0


def exit_thread() -> None:
    libc.syscall(SYS_EXIT, 0)


def has_main_thread(process: int) -> bool:
    return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] != "Z"


def outlive_main_thread(work: Callable[[], None]) -> None:
    """Ends the main thread, does the work in another one, and then ends the process."""

    def survive() -> None:
        while has_main_thread(os.getpid()):
            time.sleep(0.001)
        work()
        os._exit(0)

    threading.Thread(target=survive).start()
    exit_thread()
