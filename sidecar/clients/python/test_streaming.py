"""Machines with both kinds of save and load methods: python -m unittest"""

from __future__ import annotations

import csv
import json
import logging
import unittest
from typing import Any
from unittest import mock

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


def import_text(self, reader):
    import_rows(self, csv.reader(reader))


def raises(self, *arguments):
    raise NotImplementedError(arguments)


def does_nothing(self, *arguments):
    pass


def only_logs(self, state):
    logging.debug("unused")


def returns_nothing(self):
    self.is_flushed = True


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

    def test_a_single_streaming_method_beside_save_and_load_is_not_called(self) -> None:
        called = []
        for extra in {"save_to": lambda self, writer: called.append(writer)}, {"load_from": lambda self, reader: called.append(reader)}:
            self.check(machine(save=save, load=load, **extra))
            self.check(subclass(machine(save=save, load=load), **extra))
            self.check(subclass(machine(**extra), save=save, load=load))
        self.assertEqual(called, [])

    def test_a_stub_is_not_used(self) -> None:
        # These formats differ, so a second save confirms nothing.
        for stub in raises, does_nothing, only_logs, lambda self: len(self.names):
            self.check(machine(save=save, load=stub, load_from=load_lines_from), given=LINES)
        for stub in raises, does_nothing, returns_nothing, lambda self: b"", lambda self, path: open(path):
            self.check(machine(save=stub, load=load, save_to=save_json_to))
            self.check(machine(save=stub, load=only_logs, save_to=save_json_to, load_from=load_json_from))

    def test_an_inherited_method_gives_way_to_the_subclasses_own_pair(self) -> None:
        base = machine(save=save_lines, load=load_lines)
        self.check(subclass(base, save=save, load_from=load_json_from))
        self.check(subclass(base, save_to=save_json_to, load=load))

    def test_an_unrelated_import_beside_an_inherited_load_is_corrected(self) -> None:
        self.check(subclass(machine(load=load), save=save, load_from=load_lines_from))

    def test_a_load_with_another_purpose_gives_way_to_load_from(self) -> None:
        self.check(machine(save=save, load=lambda self, path: open(path), load_from=load_json_from))

    def test_a_state_that_load_rejects_is_not_left_to_an_unrelated_import(self) -> None:
        replica = Replica(machine(save=save, load=load, load_from=load_lines_from))
        self.assertRaises(json.JSONDecodeError, replica.load, in_memory(Sessions().save(b"version 9")), 1, 1)

    def test_an_export_and_import_that_cannot_stream_are_not_used(self) -> None:
        for export, load_from in (export_rows, import_rows), (export_text, import_text):
            new = machine(save=save, load=load, save_to=export, load_from=load_from)
            self.check(new)
            self.check(new, given=b'[ "ann", "bob" ]')
            with mock.patch("outrigger.codec.MAX_COMPARED_BYTES", 1):
                self.check(new)

    def test_two_working_pairs_stream_and_load_the_states_of_both(self) -> None:
        pair = {"save_to": save_lines_to, "load_from": load_lines_from}
        for new in machine(save=save, load=load, **pair), subclass(machine(save=save, load=load), **pair):
            # The last state is in an older streamed format.
            for given in LINES, JSON, b"ann\nbob":
                self.check(new, given, saves=LINES)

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
