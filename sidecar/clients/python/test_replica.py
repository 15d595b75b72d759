"""Optional methods, saved states and durable machines, without a network: python -m unittest"""

from __future__ import annotations

import errno
import functools
import gzip
import hashlib
import io
import pickle
import unittest
from typing import Any
from unittest import mock

import outrigger
from outrigger import snapshot
from outrigger.machine import Methods
from outrigger.options import Options
from outrigger.protocol import message
from outrigger.replica import Replica
from outrigger.sessions import SessionCommand, Sessions
from outrigger.snapshot import Spool

# What a saved state begins with.
BY_SAVE, BY_SAVE_TO, BY_SAVE_VERSION, FORMAT_2 = b"\x28\x01", b"\x28\x02", b"\x28\x03", b"\x17"


def machine(**methods: Any) -> Any:
    return type("Machine", (), {"apply": lambda self, command: command, **methods})


def apply(replica: Replica, data: bytes, key: bytes | None = None, **fields: int) -> bytes:
    number = replica.number + 1
    wrapped = SessionCommand(session=key or b"%d" % number, sequence=1, data=data).SerializeToString()
    return replica.apply(message("Command")(number=number, term=2, data=wrapped, **fields))[0].data


def saved_bytes(replica: Replica) -> bytes:
    saved = replica.save()
    try:
        return b"".join(saved.pieces())
    finally:
        saved.data.close()


def in_memory(data: bytes) -> Spool:
    return Spool(on_disk=False, data=data)


def decorated(method: Any, *extra: Any) -> Any:
    return functools.wraps(method)(lambda *arguments: method(*arguments, *extra))


class MethodsTest(unittest.TestCase):
    def test_only_an_apply_that_needs_a_context_gets_one(self) -> None:
        for takes_context, method in [
            (False, lambda self, command: command),
            (False, lambda self, command, extra=None: command),
            (False, lambda self, command, context=None: command),
            (False, lambda self, *arguments: arguments),
            (False, decorated(lambda self, command, transaction: command, "supplied")),
            (True, lambda self, command, anything: command),
            (True, staticmethod(lambda command, context: command)),
            (True, decorated(lambda self, command, context: command)),
        ]:
            self.assertEqual(Methods(machine(apply=method)()).takes_context, takes_context, method)

    def test_an_option_says_whether_apply_gets_a_context(self) -> None:
        supplying = machine(apply=decorated(lambda self, command, context: context, b"supplied"))
        self.assertEqual(apply(Replica(supplying, Options(context=False)), b""), b"supplied")
        optional = machine(apply=lambda self, command, context=None: b"%d" % context.number)
        self.assertEqual(apply(Replica(optional, Options(context=True)), b""), b"1")

    def test_a_getattr_may_raise_any_exception(self) -> None:
        self.assertEqual(apply(Replica(machine(__getattr__=lambda self, name: {}[name])), b"a"), b"a")

    def test_an_apply_that_cannot_be_called_is_refused(self) -> None:
        async def coroutine(self: Any, command: bytes) -> None: ...

        for method in coroutine, lambda self: b"", lambda self, a, b, c: b"":
            self.assertRaisesRegex(TypeError, "Machine.apply must", Methods, machine(apply=method)())

    def test_unrelated_members_with_the_new_names_are_ignored(self) -> None:
        for digest in hashlib.sha256(), lambda self, data: data:
            methods = Methods(machine(digest=digest, save=id, load=id, save_to=lambda self, path: 0, load_from=lambda self, path: 0)())
            self.assertEqual((methods.offers_digest, methods.streams_save, methods.streams_load, methods.missing), (False, False, False, []))

    def test_the_context_has_the_commands_values(self) -> None:
        seen = []
        replica = Replica(machine(apply=lambda self, command, context: seen.append(context) or b""))
        apply(replica, b"")
        apply(replica, b"", time_millis=1500, seed=9)
        self.assertEqual(seen, [outrigger.Context(1, 0, 1), outrigger.Context(2, 1500, 9)])
        self.assertEqual(seen[1].time.isoformat(), "1970-01-01T00:00:01.500000+00:00")
        self.assertNotEqual(seen[1].random().random(), seen[1].random().random())

    def test_a_long_digest_is_hashed(self) -> None:
        self.assertEqual(Replica(machine(digest=lambda self: bytes(1025))).digest(), hashlib.sha256(bytes(1025)).digest())


class Streaming:
    data = b""

    def apply(self, command: bytes) -> bytes:
        self.data += command
        return command[:10]

    def save_to(self, writer: Any) -> None:
        with writer:
            writer.write(self.data)

    def load_from(self, reader: Any) -> None:
        self.data = reader.read()


class FullDisk(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() >= 1000:
            raise OSError(errno.ENOSPC, "No space left on device")
        return super().write(data[:600])


class SnapshotTest(unittest.TestCase):
    def check_round_trip(self, size: int) -> None:
        replica, other, data = Replica(Streaming), Replica(Streaming), (bytes(range(251)) * (size // 251 + 1))[:size]
        apply(replica, data)
        saved = saved_bytes(replica)
        self.assertEqual(saved, BY_SAVE_TO + replica.sessions.save(data))
        other.load(in_memory(saved), 1, 2)
        self.assertEqual((other.machine.data, saved_bytes(other)), (data, saved))

    def test_a_streamed_state_has_the_bytes_that_protobuf_writes(self) -> None:
        self.assertEqual(saved_bytes(Replica(Streaming)), BY_SAVE_TO)
        for size in 0, 1, 127, 128, snapshot.PIECE_BYTES, 2 * snapshot.PIECE_BYTES + 1:
            self.check_round_trip(size)

    def test_memory_replaces_a_missing_or_full_directory(self) -> None:
        for failure in OSError(errno.EROFS, "Read-only file system"), lambda **_: FullDisk():
            with mock.patch("tempfile.TemporaryFile", side_effect=failure), self.assertLogs("outrigger", "WARNING"):
                self.check_round_trip(5000)

    def test_standard_modules_can_use_the_writer_and_the_reader(self) -> None:
        class Compressed(Streaming):
            def save_to(self, writer: Any) -> None:
                with gzip.open(writer, "wb") as file:
                    pickle.dump(self.data, file)

            def load_from(self, reader: Any) -> None:
                self.data = pickle.loads(gzip.open(reader).read())

        replica = Replica(Compressed)
        apply(replica, b"abc")
        replica.load(in_memory(saved_bytes(replica)), 1, 2)
        self.assertEqual(replica.machine.data, b"abc")

    def test_a_save_to_that_returns_the_state_fails(self) -> None:
        self.assertRaisesRegex(TypeError, "has to write", Replica(machine(save_to=lambda self, writer: b"state")).save)

    def test_a_mutable_saved_state_is_copied(self) -> None:
        state = bytearray(b"old")
        saved = Replica(machine(save=lambda self: state)).save()
        state[:] = b"new"
        self.assertEqual(Sessions.load(b"".join(saved.pieces()))[1], b"old")

    def test_unknown_fields_are_skipped_and_truncation_is_an_error(self) -> None:
        saved = Sessions().save(b"state")
        self.assertEqual(snapshot.parse(in_memory(b"\x79" + bytes(8) + b"\x7d" + bytes(4) + saved + b"\x7a\x01x"))[1], range(16, 21))
        for size in range(1, len(saved)):
            self.assertRaisesRegex(ValueError, "truncated", snapshot.parse, in_memory(saved[:size]))


class OnDisk(Streaming, outrigger.Durable):
    def __init__(self, disk: dict[str, Any]) -> None:
        self.disk, self.data = disk, disk.get("data", b"")

    def records(self) -> dict[bytes, bytes]:
        return self.disk.get("records", {})

    def commit(self, records: Any, is_new: bool) -> None:
        merged = {**({} if is_new else self.records()), **records}
        self.disk.update(data=self.data, records={key: value for key, value in merged.items() if value is not None})

    def reset(self) -> None:
        self.data = b""


class DurableTest(unittest.TestCase):
    def setUp(self) -> None:
        self.new = functools.partial(OnDisk, {})
        self.replica = Replica(self.new)
        self.replica.cluster = 7
        apply(self.replica, b"a", b"key")
        self.replica.commit()

    def test_a_restart_continues_at_the_last_commit_and_knows_its_keys(self) -> None:
        apply(self.replica, b"uncommitted")
        restarted = Replica(self.new)
        self.assertEqual((restarted.cluster, restarted.number, restarted.term), (7, 1, 2))
        self.assertEqual((apply(restarted, b"b", b"key"), restarted.machine.data), (b"a", b"a"))

    def test_a_load_replaces_the_state_and_all_records(self) -> None:
        other = Replica(Streaming)
        apply(other, b"b")
        self.replica.load(in_memory(saved_bytes(other)), 9, 3)
        restarted = Replica(self.new)
        self.assertEqual((restarted.number, saved_bytes(restarted)), (9, saved_bytes(other)))

    def test_a_reset_is_durable(self) -> None:
        self.replica.reset()
        restarted = Replica(self.new)
        self.assertEqual((restarted.cluster, restarted.number, saved_bytes(restarted)), (0, 0, BY_SAVE_TO))
