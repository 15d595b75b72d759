"""A folder as a backup store: the `outrigger backup` commands on it, and what can happen to its files."""

import base64
import hashlib
import json
import os
import re
import subprocess
import tarfile
from datetime import UTC, datetime, timedelta

from processes import PATIENCE_SECONDS, ROOT
from servers import OUTRIGGER

NAME = "shop/orders"
DAY_SECONDS = 86_400
STAMP = "%Y%m%dT%H%M%SZ"
# In the recorded store of each release, the cluster ID whose files are not encrypted. It ran at the site `main`.
RELEASED = {"d33a03ca": "38430d493ce36663", "a75ce7b6": "6b9b59c4fdb7d42d"}
# What a segment has before its batches: its magic, its format number and its cluster ID.
SEGMENT_HEAD_BYTES = 17


def rfc3339(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


class Store:
    def __init__(self, folder):
        self.root, self.work = folder / "store", folder / "work"
        self.home = self.root / NAME
        self.home.mkdir(parents=True)
        self.work.mkdir()
        self.env = {"OUTRIGGER_FOLDER": str(self.root), "OUTRIGGER_CLUSTER": NAME, "OUTRIGGER_WORK_DIR": str(self.work)}

    def run(self, *arguments, env=None):
        command = [OUTRIGGER, "backup", *map(str, arguments)]
        return subprocess.run(command, env={**os.environ, **self.env, **(env or {})}, capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS)

    def extract(self, *flags):
        """The result has `revision` and `keys`, which are None after a refusal."""
        done = self.run("extract", "--prefix=", *flags)
        done.revision, done.keys = None, None
        if done.returncode == 0:
            head, *rows = map(json.loads, done.stdout.splitlines())
            done.revision, done.keys = head["revision"], {field(row, "key"): field(row, "value") for row in rows}
        return done

    def files(self, cluster_id="*", kinds=("scheduled", "requested", "base", "log")):
        return sorted(file for kind in kinds for file in self.home.glob(f"{cluster_id}/{kind}/*") if file.suffix != ".part")

    def named_revision(self, cluster_id, kinds=("base", "log", "positions")):
        """The highest revision that the name of one of its files refers to."""
        return max((int(file.name.split("-")[1 if file.suffix == ".position" else 2]) for file in self.files(cluster_id, kinds)), default=0)

    def unpack(self, release):
        with tarfile.open(ROOT / "tests/releases" / release / "data/store.tar.gz") as archive:
            archive.extractall(self.root.parent, [file for file in archive if RELEASED[release] in file.name], filter="data")
        return RELEASED[release]

    def move_back(self, days):
        """Rewrites every time in the store, as if the files had been written this many days earlier. No archiver may be running."""
        for file in self.files(kinds=("scheduled", "requested", "base", "log", "history")):
            modified = file.stat().st_mtime - days * DAY_SECONDS
            move = {".db": backup_moved_back, ".base": base_moved_back, ".log": segment_moved_back, ".json": record_moved_back}[file.suffix]
            name, content = move(file, days * DAY_SECONDS)
            file.unlink()
            file.with_name(name).write_bytes(content)
            os.utime(file.with_name(name), (modified, modified))


def field(row, name):
    return row[name].encode() if name in row else base64.b64decode(row[f"{name}_base64"])


def md5(content):
    return hashlib.md5(content).hexdigest()


def backup_moved_back(file, seconds):
    stamp, rest = file.name.split("-", 1)
    name = f"{datetime.strptime(stamp, STAMP).replace(tzinfo=UTC) - timedelta(seconds=seconds):{STAMP}}-{rest}"
    before, after = (md5(f"{file.parent.name}/{it}".encode()) for it in (file.name, name))
    for position in file.parents[1].glob(f"positions/*-{before}.position"):
        position.rename(position.with_name(position.name.replace(before, after)))
    return name, file.read_bytes()


def base_moved_back(file, seconds):
    return re.sub(r"\d+(?=\.sha256)", lambda millis: str(int(millis[0]) - seconds * 1000), file.name), file.read_bytes()


def record_moved_back(file, seconds):
    record = json.loads(file.read_bytes())
    record["written_millis"] -= seconds * 1000
    for replaced in record["replaces"]:
        replaced["seen"]["backup_seconds"] = max(0, replaced["seen"]["backup_seconds"] - seconds)
    content = json.dumps(record).encode()
    return f"{md5(content)}.json", content


def segment_moved_back(file, seconds):
    stored, fields = file.read_bytes(), file.name.split(".")[0].split("-")
    content = stored[:SEGMENT_HEAD_BYTES]
    for _, batch in decode(stored[SEGMENT_HEAD_BYTES:]):
        # The fields 3 and 4 of a batch are its times.
        content += encode(2, b"".join(encode(key >> 3, value - seconds * 1000 if key >> 3 in (3, 4) else value) for key, value in decode(batch)))
    fields[3] = str(int(fields[3]) - seconds * 1000)
    return f"{'-'.join(fields)}.sha256-{hashlib.sha256(content).hexdigest()[:32]}.log", content


def decode(message):
    """The keys and values of a protobuf message that has only numbers and byte strings."""
    rest = iter(message)

    def number(byte):
        return byte if byte < 128 else byte - 128 + (number(next(rest)) << 7)

    for byte in rest:
        key, value = number(byte), number(next(rest))
        yield key, bytes(next(rest) for _ in range(value)) if key & 7 == 2 else value


def encode(tag, value):
    def number(rest):
        return bytes([rest]) if rest < 128 else bytes([rest % 128 + 128]) + number(rest >> 7)

    return number(tag << 3) + number(value) if isinstance(value, int) else number(tag << 3 | 2) + number(len(value)) + value
