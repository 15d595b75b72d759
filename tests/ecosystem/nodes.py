"""Imitates what other nodes lack, for one wrapper and its children. As a program: nodes.py REFUSAL COMMAND..."""

import contextlib
import ctypes
import errno
import fcntl
import os
import platform
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

WATCHES = "/proc/sys/user/max_inotify_watches"
CALLS = {
    "x86_64": {"ioctl": 16, "socket": 41, "ptrace": 101, "process_vm_readv": 310},
    "aarch64": {"ioctl": 29, "socket": 198, "ptrace": 117, "process_vm_readv": 270},
}
SECCOMP_IOCTL_NOTIF_SEND = 0xC0182101
# The error of each refusal, and its calls with the values of their arguments by position.
REFUSALS: dict[str, tuple[int, dict[str, dict[int, int]]]] = {
    "continue": (errno.EINVAL, {"ioctl": {1: SECCOMP_IOCTL_NOTIF_SEND}}),
    "ptrace": (errno.EPERM, {"ptrace": {}, "process_vm_readv": {}}),
    "sock_diag": (errno.EACCES, {"socket": {0: socket.AF_NETLINK}}),
}
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
SECCOMP_RET_ERRNO, SECCOMP_RET_ALLOW = 0x50000, 0x7FFF0000
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
FIFREEZE, FITHAW, FS_IOC_SHUTDOWN, SHUTDOWN_NOLOGFLUSH = 0xC0045877, 0xC0045878, 0x8004587D, 2
LOOP_MAJOR = 7


def refusing(name: str) -> list[str]:
    """The prefix of a command whose kernel refuses these calls."""
    return [sys.executable, "-B", __file__, name]


def with_capabilities(*names: str) -> list[str]:
    return ["setpriv", "--bounding-set=-all" + "".join(f",+{name}" for name in names)]


def with_watches(count: int) -> list[str]:
    """The prefix of a command in a user namespace with its own limit of inotify watches."""
    return ["unshare", "--map-root-user", "sh", "-c", f'echo {count} >{WATCHES} && exec "$@"', "watches"]


def set_watches(pid: int, count: int) -> None:
    assert os.readlink(f"/proc/{pid}/ns/user") != os.readlink("/proc/self/ns/user"), "this would change the machine's limit"
    subprocess.run(["nsenter", f"--target={pid}", "--user", "--preserve-credentials", "sh", "-c", f"echo {count} >{WATCHES}"], check=True)


def with_disk(point: Path, kind: str) -> list[str]:
    """The prefix of a command that alone sees a new file system at this path."""
    point.mkdir()
    options = "loop,errors=remount-ro" if kind == "ext4" else "loop"
    script = f'truncate -s 400M "$0.image"; mkfs.{kind} -q "$0.image"; mount -o {options} "$0.image" "$0"; exec "$@"'
    return ["unshare", "--mount", "sh", "-ec", script, str(point)]


@contextlib.contextmanager
def failing_disk(pid: int, point: Path, fault: str) -> Iterator[None]:
    """Strikes the file system that `with_disk` has given to a process. Only `frozen` ends with the block."""
    with contextlib.ExitStack() as stack:
        handle = os.open(f"/proc/{pid}/root{point}", os.O_DIRECTORY)
        stack.callback(os.close, handle)
        device = os.fstat(handle).st_dev
        assert os.major(device) == LOOP_MAJOR and device != point.stat().st_dev, "this is not the test's own file system"
        if fault == "frozen":
            fcntl.ioctl(handle, FIFREEZE)
            stack.callback(fcntl.ioctl, handle, FITHAW)
        elif fault == "shut-down":
            fcntl.ioctl(handle, FS_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_NOLOGFLUSH))
        else:
            # A remount is refused while files are open for writing, so this takes the way of a real error.
            name = Path(f"/sys/dev/block/{LOOP_MAJOR}:{os.minor(device)}").resolve().name
            Path("/sys/fs/ext4", name, "trigger_fs_error").write_text("a test")
        yield


def refuse(name: str) -> None:
    """Installs a seccomp filter in this process, which must be root."""
    error, calls = REFUSALS[name]
    program = []
    for call, arguments in calls.items():
        # These are offsets in `seccomp_data`. A field that differs skips the rest of the call's block.
        fields = [(0, CALLS[platform.machine()][call]), *((16 + 8 * position, value) for position, value in arguments.items())]
        for index, (offset, value) in enumerate(fields):
            program += [(BPF_LOAD, 0, 0, offset), (BPF_JUMP_IF_EQUAL, 0, 2 * (len(fields) - index) - 1, value)]
        program.append((BPF_RETURN, 0, 0, SECCOMP_RET_ERRNO | error))
    program.append((BPF_RETURN, 0, 0, SECCOMP_RET_ALLOW))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), header) != 0:
        raise OSError(ctypes.get_errno(), "the filter cannot be installed")


if __name__ == "__main__":
    refuse(sys.argv[1])
    os.execvp(sys.argv[2], sys.argv[2:])
