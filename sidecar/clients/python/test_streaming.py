"""Machines with both kinds of save and load methods: python -m unittest"""

from __future__ import annotations

import json
import logging
import unittest
from typing import Any

import outrigger
from outrigger.options import Options
from outrigger.replica import Replica
from outrigger.sessions import Sessions
from test_replica import (
    BY_SAVE,
    BY_SAVE_TO,
    BY_SAVE_VERSION,
    FORMAT_2,
    in_memory,
    machine,
    saved_bytes,
)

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


def does_nothing(self, *arguments):
    pass


def subclass(base: type, **methods: Any) -> type:
    return type("Subclass", (base,), methods)


class ChoiceTest(unittest.TestCase):
    def check(self, new: Any, given: bytes = JSON, saves: bytes = JSON, **options: Any) -> None:
        """The machine loads `given`, and then saves `saves`."""
        with self.subTest(methods={name: value.__name__ for name, value in vars(new).items() if callable(value)}, given=given):
            replica = Replica(new, Options(**options))
            replica.load(in_memory(Sessions().save(given)), 1, 1)
            self.assertEqual((replica.machine.names, Sessions.load(saved_bytes(replica).removeprefix(FORMAT_2))[1]), (NAMES, saves))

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

    def test_two_pairs_stream(self) -> None:
        pair = {"save_to": save_lines_to, "load_from": load_lines_from}
        for new in machine(save=save, load=load, **pair), subclass(machine(save=does_nothing, load=does_nothing), **pair):
            self.check(new, LINES, saves=LINES, unrecorded_method="save_to")

    def test_a_failure_of_a_streaming_pair_is_not_hidden(self) -> None:
        replica = Replica(machine(save=save, load=load, save_to=save_json_to, load_from=lambda self, reader: 1 / 0))
        self.assertRaises(ZeroDivisionError, replica.load, in_memory(BY_SAVE_TO + Sessions().save(JSON)), 1, 1)
        replica = Replica(machine(save=save, load=load, save_to=save_lines_to, load_from=load_lines_from, names=7))
        self.assertRaisesRegex(TypeError, "not iterable", replica.save)

    def test_a_durable_machine_needs_the_option_too(self) -> None:
        durable = {"records": lambda self: {}, "commit": does_nothing, "reset": does_nothing}
        new = type("OnDisk", (machine(save=save, load=load_lines, load_from=load_json_from, **durable), outrigger.Durable), {})
        self.assertRaisesRegex(TypeError, "streaming=True", Replica, new)
        self.check(new, streaming=True)

    def test_the_option_decides(self) -> None:
        both = machine(save=save, load=load, save_to=lambda self, out: save_lines_to(self, out), load_from=lambda self, file: load_lines_from(self, file))
        self.check(both, LINES, LINES, streaming=True, unrecorded_method="save_to")
        self.check(machine(save=save, load=load, save_to=save_lines_to, load_from=load_lines_from), streaming=False)
        self.assertRaisesRegex(TypeError, "streaming=False needs", Replica, machine(save_to=save_json_to, load=load), Options(streaming=False))


BASIC, STREAMED = machine(save=save, load=load), machine(save_to=save_lines_to, load_from=load_lines_from)
BOTH = machine(save=save, load=load, save_to=save_lines_to, load_from=load_lines_from)


def loaded(new: Any, record: bytes, data: bytes, **options: Any) -> Replica:
    replica = Replica(new, Options(**options))
    replica.load(in_memory(record + Sessions().save(data)), 1, 1)
    return replica


class RecordTest(unittest.TestCase):
    def test_the_record_chooses_the_method_whatever_the_options_say(self) -> None:
        for options in {}, {"streaming": True}, {"streaming": False}, {"unrecorded_method": "save"}, {"unrecorded_method": "save_to"}:
            for record, data in (BY_SAVE, JSON), (BY_SAVE_TO, LINES), (FORMAT_2 + BY_SAVE, JSON), (FORMAT_2 + BY_SAVE_TO, LINES):
                self.assertEqual(loaded(BOTH, record, data, **options).machine.names, NAMES, (options, record))

    def test_a_state_without_its_method_is_refused(self) -> None:
        self.assertRaisesRegex(TypeError, "has no `load_from`", loaded, BASIC, BY_SAVE_TO, JSON)
        self.assertRaisesRegex(TypeError, "has no `load`", loaded, STREAMED, BY_SAVE, LINES)
        self.assertRaisesRegex(TypeError, "unknown method 9", loaded, BOTH, b"\x28\x09", LINES)

    def test_every_build_loads_the_layout_of_a_version_like_its_own(self) -> None:
        for new, data in (BASIC, JSON), (STREAMED, LINES), (BOTH, LINES):
            self.assertEqual(loaded(new, BY_SAVE_VERSION, data).machine.names, NAMES)

    def test_two_ways_to_load_need_the_option_for_a_state_without_a_record(self) -> None:
        for streaming in None, True:
            self.assertRaisesRegex(TypeError, "unrecorded_method=", loaded, BOTH, b"", JSON, streaming=streaming)
        for method, data in ("save", JSON), ("save_to", LINES):
            for streaming in None, False:
                self.assertEqual(loaded(BOTH, b"", data, streaming=streaming, unrecorded_method=method).machine.names, NAMES)
        self.assertRaisesRegex(ValueError, "`unrecorded_method` is 'load'", Options, unrecorded_method="load")

    def test_format_2_is_written_where_an_older_library_could_use_another_method(self) -> None:
        for new, options, record, data in [
            (BASIC, {}, BY_SAVE, JSON),
            (STREAMED, {}, BY_SAVE_TO, LINES),
            (BOTH, {}, FORMAT_2 + BY_SAVE_TO, LINES),
            (BOTH, {"unrecorded_method": "save"}, FORMAT_2 + BY_SAVE_TO, LINES),
            (BOTH, {"unrecorded_method": "save_to"}, BY_SAVE_TO, LINES),
            (BOTH, {"streaming": False}, BY_SAVE, JSON),
            (BOTH, {"streaming": False, "unrecorded_method": "save_to"}, FORMAT_2 + BY_SAVE, JSON),
        ]:
            self.assertEqual(saved_bytes(loaded(new, record, data, **options)), record + Sessions().save(data), options)
