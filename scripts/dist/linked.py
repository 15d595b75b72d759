"""Finds what is linked into a release binary.

A stripped Rust binary has no list of its crates, so they come from Cargo: the binary must be built from this checkout.
The versions of glibc and of Rust's standard library are read from the binary, which another machine may have built.
"""

import functools
import re
import subprocess
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from packageurl import PackageURL

ROOT = Path(__file__).resolve().parents[2]
PACKAGE_OF_PROGRAM = {
    "outrigger": "outrigger-sidecar",
    "outrigger-local": "outrigger-local",
    "outrigger-operator": "outrigger-operator",
    "kubectl-outrigger": "outrigger-operator",
}
# The magic number and the CPU type in an ELF or Mach-O header.
TARGET_OF_HEADER = {
    rb"\x7fELF.{14}\x3e\x00": "x86_64-unknown-linux-gnu",
    rb"\x7fELF.{14}\xb7\x00": "aarch64-unknown-linux-gnu",
    rb"\xcf\xfa\xed\xfe\x07\x00\x00\x01": "x86_64-apple-darwin",
    rb"\xcf\xfa\xed\xfe\x0c\x00\x00\x01": "aarch64-apple-darwin",
}


@dataclass
class Library:
    purl: PackageURL
    license: str
    sha256: str | None = None
    cpe: str | None = None
    dependencies: list["Library"] = field(default_factory=list)


def target_of(binary: bytes) -> str | None:
    return next((target for header, target in TARGET_OF_HEADER.items() if re.match(header, binary, re.DOTALL)), None)


def libraries(program: str, binary: bytes) -> list[Library]:
    """Returns the program's own crate, the standard library and, if it is linked statically, glibc."""
    target = target_of(binary)
    # A Mach-O file only names the compiler's commit.
    rust = re.search(rb"rustc version ([\d.]+)", binary) or re.search(rb"/rustc/([0-9a-f]{40})/", binary)
    if not target or not rust:
        raise ValueError(f"{program} is not a Rust program for Linux or macOS on amd64 or arm64: build it again")
    found = [
        _workspace_crates(target, _built_with(program, target))[PACKAGE_OF_PROGRAM[program]],
        Library(PackageURL("github", "rust-lang", "rust", rust[1].decode(), subpath="library"), "MIT OR Apache-2.0"),
    ]
    if banner := re.search(rb"GNU C Library \((?:(\w+) GLIBC ([^)]+)|[^)]*)\) \w+ release version (\d+\.\d+)", binary):
        vendor, revision, upstream = (group.decode() for group in banner.groups(b""))
        # The distribution's revision tells a scanner which fixes were backported.
        purl = PackageURL("deb" if vendor else "generic", vendor.lower() or None, "glibc", revision or upstream)
        found.append(Library(purl, "LGPL-2.1-or-later", cpe=f"cpe:2.3:a:gnu:glibc:{upstream}:*:*:*:*:*:*:*"))
    return found


def _built_with(program: str, target: str) -> tuple[str, ...]:
    """Returns the packages of the build that made a program (tests/release.sh). Cargo unifies their features."""
    if program == "outrigger" or target.endswith("darwin"):
        return (PACKAGE_OF_PROGRAM[program],)
    return ("outrigger-local", "outrigger-operator")


@functools.cache
def _workspace_crates(target: str, packages: tuple[str, ...]) -> dict[str, Library]:
    # `cargo metadata` would add the features and crates that only the tests enable.
    command = ["cargo", "tree", "--quiet", "--locked", "--color=never", f"--target={target}"]
    command += ["--edges=normal,no-proc-macro", "--prefix=depth", "--format=|{l}|{p}"]
    tree = subprocess.check_output(command + [f"--package={name}" for name in packages], cwd=ROOT, text=True)
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(package["name"], package["version"]): package.get("checksum") for package in locked}
    crates: dict[PackageURL, Library] = {}
    ancestors: list[Library] = []
    for depth, license, name, version in re.findall(r"^(\d+)\|(.*?)\|(\S+) v(\S+)", tree, re.MULTILINE):
        checksum = checksums[name, version]
        # The workspace's crates are not on crates.io, where their names could belong to someone else.
        purl = PackageURL("cargo" if checksum else "generic", name=name, version=version)
        crate = crates.setdefault(purl, Library(purl, re.sub(r" */ *", " OR ", license), checksum))
        del ancestors[int(depth) :]
        if ancestors:
            ancestors[-1].dependencies.append(crate)
        ancestors.append(crate)
    return {purl.name: crate for purl, crate in crates.items() if not crate.sha256}
