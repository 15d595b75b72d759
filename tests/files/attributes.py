"""Extended attributes and POSIX ACLs, for the tests that make and compare them."""

import os
import stat
import struct
from pathlib import Path

ACCESS_ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"
# `cap_net_bind_service=p`, as in linux/capability.h.
CAPABILITIES, MAY_BIND = "security.capability", struct.pack("<5I", 0x02000000, 1 << 10, 0, 0, 0)


def acl(user: int, mode: int = 0o750) -> bytes:
    """An ACL that lets one more user read, as the kernel encodes it."""
    grants = [(0x01, mode >> 6, -1), (0x02, 4, user), (0x04, 0, -1), (0x10, mode >> 3 & 7, -1), (0x20, mode & 7, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *grant) for grant in grants)


def attributes(path: Path) -> dict[str, bytes]:
    names = sorted(set(os.listxattr(path, follow_symlinks=False)) - {"security.selinux"})
    return {name: os.getxattr(path, name, follow_symlinks=False) for name in names}


def properties(root: Path) -> dict[str, tuple[str, int, int, int, dict[str, bytes]]]:
    """What is stored about each path below the root, beside its contents."""
    found = ((path, path.lstat()) for path in root.rglob("*") if ".outrigger" not in path.parts)
    return {str(path.relative_to(root)): (stat.filemode(it.st_mode), it.st_uid, it.st_gid, it.st_mtime_ns, attributes(path)) for path, it in found}
