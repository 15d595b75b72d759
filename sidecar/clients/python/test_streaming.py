"""Machines with both kinds of save and load methods: python -m unittest"""

from __future__ import annotations

import csv
import json
import logging
import unittest
from typing import Any

import outrigger
from outrigger.options import Options
from outrigger.replica import Replica
from outrigger.sessions import Sessions
from test_replica import in_memory, machine, saved_bytes

logging.getLogger("outrigger").addHandler(logging.NullHandler())

NAMES, JSON, LINES = ["ann", "bob"], b'["ann", "bob"]', b"ann\nbob\n"


def save(self):
    return json.dumps(self.names).encode()


def load(self, state):
    self.names = json.loads(state)


def save_json_to(self, writer):
    writer.write(save(self))


def load_json_from(self, reader):
    self.names = json.load(reader)


def save_lines(self):
    return "".join(f"{name}\n" for name in self.names).encode()


def load_lines(self, state):
    self.names = state.decode().splitlines()


def save_lines_to(self, writer):
    writer.write(save_lines(self))


def load_lines_from(self, reader):
    load_lines(self, reader.read())


def export_rows(self, writer):
    writer.writerows([name] for name in self.names)


def import_rows(self, reader):
    self.names = [row[0] for row in reader]


def export_text(self, writer):
    csv.writer(writer).writerows([name] for name in self.names)


def does_nothing(self, *arguments):
    pass


def subclass(base: type, **methods: Any) -> type:
    return type("Subclass", (base,), methods)


class ChoiceTest(unittest.TestCase):
    def check(self, new: Any, given: bytes = JSON, saves: bytes = JSON, **options: bool) -> None:
        """The machine loads `given`, and then saves `saves`."""
        with self.subTest(methods={name: value.__name__ for name, value in vars(new).items() if callable(value)}, given=given):
            replica = Replica(new, Options(**options))
            replica.load(in_memory(Sessions().save(given)), 1, 1)
            self.assertEqual((replica.machine.names, Sessions.load(saved_bytes(replica))[1]), (NAMES, saves))

    def test_one_method_of_each_kind_is_used(self) -> None:
        for saver in {"save": save}, {"save_to": save_json_to}:
            for loader in {"load": load}, {"load_from": load_json_from}:
                self.check(machine(**saver, **loader))

    def test_a_single_streaming_method_beside_save_and_load_needs_the_option(self) -> None:
        for name, method in ("save_to", save_lines_to), ("load_from", load_lines_from):
            new = machine(save=save, load=load, **{name: method})
            self.assertRaisesRegex(TypeError, f"streaming=False.*streaming=True to use `{name}`", Replica, new)
            self.check(new, streaming=False)
        self.check(machine(save=does_nothing, load=load, save_to=save_json_to), streaming=True)
        self.check(machine(save=save, load=does_nothing, load_from=load_lines_from), given=LINES, streaming=True)

    def test_a_state_is_not_left_to_an_import_whose_export_cannot_stream(self) -> None:
        for export in export_rows, export_text:
            new = machine(save=save, load=load, save_to=export, load_from=import_rows)
            self.assertRaisesRegex(TypeError, "pass streaming=False", Replica(new).load, in_memory(Sessions().save(JSON)), 1, 1)
            self.check(new, streaming=False)

    def test_two_pairs_stream(self) -> None:
        pair = {"save_to": save_lines_to, "load_from": load_lines_from}
        for new in machine(save=save, load=load, **pair), subclass(machine(save=does_nothing, load=does_nothing), **pair):
            self.check(new, LINES, saves=LINES)

    def test_a_failing_save_does_not_fail_a_load(self) -> None:
        replica = Replica(machine(save=save, load=load, save_to=lambda self, writer: 1 / 0, load_from=load_json_from))
        replica.load(in_memory(Sessions().save(JSON)), 1, 1)
        self.assertEqual(replica.machine.names, NAMES)

    def test_a_failure_of_a_streaming_pair_is_not_hidden(self) -> None:
        replica = Replica(machine(save=save, load=load, save_to=save_json_to, load_from=lambda self, reader: 1 / 0))
        self.assertRaises(ZeroDivisionError, replica.load, in_memory(Sessions().save(JSON)), 1, 1)
        replica = Replica(machine(save=save, load=load, save_to=save_lines_to, load_from=load_lines_from, names=7))
        self.assertRaisesRegex(TypeError, "not iterable", replica.save)

    def test_a_durable_machine_streams_with_a_single_method(self) -> None:
        durable = {"records": lambda self: {}, "commit": does_nothing, "reset": does_nothing}
        self.check(type("OnDisk", (machine(save=save, load=load_lines, load_from=load_json_from, **durable), outrigger.Durable), {}))

    def test_the_option_decides(self) -> None:
        both = machine(save=save, load=load, save_to=lambda self, out: save_lines_to(self, out), load_from=lambda self, file: load_lines_from(self, file))
        self.check(both, LINES, LINES, streaming=True)
        self.check(machine(save=save, load=load, save_to=save_lines_to, load_from=load_lines_from), streaming=False)
        self.assertRaisesRegex(TypeError, "streaming=False needs", Replica, machine(save_to=save_json_to, load=load), Options(streaming=False))
