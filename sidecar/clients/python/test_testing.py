"""The test kit finds common mistakes: python -m unittest"""

from __future__ import annotations

import functools
import json
import os
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import outrigger
from outrigger.testing import Divergence, ReplicaFailed, check


class Seats:
    def __init__(self, mistake: str = "") -> None:
        self.mistake, self.free, self.booked, self.stamp = mistake, {f"seat-{number}" for number in range(1000)}, 0, 0

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        if command != b"book":
            return b"%d" % int(command)
        seat = next(iter(self.free)) if self.mistake == "set order" else context.random().choice(sorted(self.free))
        self.free.remove(seat)
        self.booked += 1
        self.stamp = time.monotonic_ns() if self.mistake == "clock" else context.time_millis
        return f"{self.booked} {seat}".encode()

    def save(self) -> bytes:
        # The order of the seats differs between processes, which is harmless.
        return json.dumps([list(self.free), 0 if self.mistake == "incomplete save" else self.booked, self.stamp]).encode()

    def load(self, state: bytes) -> None:
        free, self.booked, self.stamp = json.loads(state)
        self.free = set(free)


class DigestedSeats(Seats):
    def digest(self) -> bytes:
        return json.dumps([sorted(self.free), self.booked, self.stamp]).encode()


class Echo:
    def apply(self, command: bytes) -> bytes:
        return command


class Inbox:
    """Its last three methods only share their names with optional ones."""

    mail = b""

    def apply(self, command: bytes) -> bytes:
        self.mail += command
        return self.mail

    def save(self) -> bytes:
        return self.mail

    def load(self, state: bytes) -> None:
        self.mail = state

    def digest(self) -> bytes:
        summary, self.mail = self.mail, b""
        return summary

    def save_to(self, writer: object) -> None:
        raise OSError("no export is configured")

    def load_from(self, reader: object) -> None:
        raise OSError("no import is configured")


class Database(Inbox):
    def __init__(self) -> None:
        self.db = sqlite3.connect(":memory:")

    def apply(self, command: bytes) -> bytes:
        return self.db.execute("SELECT ?", (command,)).fetchone()[0]


class CheckTest(unittest.TestCase):
    def divergence(self, machine: type, mistake: str, **options: bool) -> Divergence:
        with self.assertRaises(Divergence) as caught:
            check(functools.partial(machine, mistake), [b"1", b"book", b"book"], seed=5, replicas=2, **options)
        return caught.exception

    def test_a_deterministic_machine_passes_and_a_seed_repeats_the_run(self) -> None:
        results = check(Seats, [b"book"] * 20, seed=1)
        self.assertEqual([int(result.split()[0]) for result in results], list(range(1, 21)))
        self.assertEqual(check(DigestedSeats, [b"book"] * 20, seed=1), results)

    def test_set_order_is_found(self) -> None:
        found = self.divergence(Seats, "set order")
        self.assertEqual((found.number, found.command, found.kind, found.replicas, found.seed), (2, b"book", "result", (0, 1), 5))
        self.assertRegex(str(found), r"(?s)replicas 0 and 1 .* command 2 \(b'book'\).*PYTHONHASHSEED.*OUTRIGGER_TEST_SEED=5")

    def test_an_incomplete_save_is_found_by_a_later_result(self) -> None:
        found = self.divergence(Seats, "incomplete save")
        self.assertEqual((found.number, found.kind), (3, "result"))

    def test_a_digest_finds_a_clock_that_no_result_shows(self) -> None:
        found = self.divergence(DigestedSeats, "clock")
        self.assertEqual((found.number, found.kind), (2, "state"))

    def test_saved_bytes_are_compared_on_request(self) -> None:
        self.assertEqual(self.divergence(Seats, "", compare_saves=True).kind, "state")

    def test_an_exception_names_its_command(self) -> None:
        with self.assertRaisesRegex(ReplicaFailed, r"(?s)at command 2 \(b'two'\).*ValueError"):
            check(Seats, [b"1", b"two"], replicas=2)

    def test_the_options_of_start_apply(self) -> None:
        run = functools.partial(check, commands=[b"a", b"b"], replicas=2, streaming=False)
        self.assertEqual([run(Inbox, digest=False), run(Inbox)], [[b"a", b"ab"], [b"a", b"b"]])
        self.assertRaisesRegex(ReplicaFailed, "no export", run, Inbox, streaming=None)
        self.assertRaisesRegex(ReplicaFailed, "SQLite objects created in a thread", run, Database, create_on_caller=True)

    def test_missing_methods_are_named(self) -> None:
        self.assertRaisesRegex(ReplicaFailed, "Echo has no method `save`.*`load`", check, Echo, [], replicas=2)

    def test_a_local_class_gets_a_remedy(self) -> None:
        class Local(Seats): ...

        self.assertRaisesRegex(TypeError, "module level", check, Local, [])

    def test_a_script_may_define_its_machine_and_needs_no_main_guard(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            script = Path(directory, "script.py")
            script.write_text("from test_testing import Seats, check\nclass Mine(Seats): ...\nprint(check(Mine, [b'4'], replicas=2))")
            ran = subprocess.run([sys.executable, script], env=dict(os.environ, PYTHONPATH=str(Path(__file__).parent)), capture_output=True, text=True)
        self.assertEqual(ran.stdout, "[b'4']\n", ran.stderr)
