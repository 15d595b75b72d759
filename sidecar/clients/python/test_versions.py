"""Application versions, leadership and waiting for changes: python -m unittest"""

from __future__ import annotations

import asyncio
import dataclasses
import unittest
from functools import partial
from typing import Any
from unittest import mock

import outrigger
from fake_member import PATIENCE_SECONDS
from outrigger.options import Options
from outrigger.replica import Replica
from outrigger.sessions import Sessions
from test_client import Counter, MemberTest, finish, value
from test_replica import OnDisk, apply, in_memory, machine, saved_bytes


class Versioned:
    """Its results, saved states and digests are the versions that it receives."""

    loaded = None

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        return b"%d" % context.version

    def save(self, version: int) -> bytes:
        return str(version).encode()

    def load(self, state: bytes, version: int) -> None:
        self.loaded = (state, version)

    def digest(self, version: int) -> bytes:
        return b"%d" % version


class VersionedOnDisk(OnDisk):
    def save_to(self, writer: Any, version: int) -> None:
        writer.write(b"%d" % version)

    def load_from(self, reader: Any, version: int) -> None:
        self.data = b"%s at %d" % (reader.read(), version)


def saved_at(new: Any, version: int, options: Options) -> bytes:
    replica = Replica(new, options)
    apply(replica, b"", version=version)
    return Sessions.load(saved_bytes(replica))[1]


class DeclarationTest(unittest.TestCase):
    def test_invalid_ranges_are_refused(self) -> None:
        for error, version in (TypeError, "2"), (TypeError, True), (ValueError, -1), (ValueError, 2**32):
            self.assertRaisesRegex(error, "`version` is .*integer", Options, version=version)
        self.assertRaisesRegex(ValueError, "`min_version` is 2, above `version`, which is 1", Options, version=1, min_version=2)

    def test_a_range_needs_methods_that_take_the_version(self) -> None:
        for new, remedy in [
            (Counter, r"save\(self, version\) and load\(self, state, version\)$"),
            (partial(OnDisk, {}), r"save_to\(self, writer, version\) and load_from\(self, reader, version\)$"),
            (machine(save=lambda self, indent=None: b"", load=Versioned.load), r"save\(self, version\)$"),
            (machine(save=Versioned.save, load=Versioned.load, save_to=OnDisk.save_to, load_from=OnDisk.load_from), "save_to.*load_from.*or pass streaming="),
        ]:
            self.assertRaisesRegex(TypeError, f"versions 0 to 2.*define {remedy}", Replica, new, Options(version=2))

    def test_with_a_single_version_the_parameter_is_optional(self) -> None:
        for save, saved in (lambda self: b"plain", b"plain"), (lambda self, v: b"%d" % v, b"3"):
            self.assertEqual(saved_at(machine(save=save), 3, Options(version=3, min_version=3)), saved)

    def test_a_parameter_name_switches_nothing_on(self) -> None:
        new = machine(save=lambda self, version=9: b"%d" % version, digest=Versioned.digest)
        self.assertEqual((saved_at(new, 0, Options()), Replica(new).methods.offers_digest), (b"9", False))

    def test_streaming_methods_receive_the_version_of_a_load(self) -> None:
        replica = Replica(partial(VersionedOnDisk, {}), Options(version=3))
        replica.load(in_memory(Sessions().save(b"state")), 5, 1, 2)
        self.assertEqual((replica.machine.data, Sessions.load(saved_bytes(replica))[1]), (b"state at 2", b"2"))

    def test_the_fencing_token_is_the_shifted_time_plus_the_number(self) -> None:
        self.assertEqual(outrigger.Context(2**20 + 5, 3, 0).fencing_token, 4 * 2**20 + 5)

    def test_a_stored_context_has_no_version(self) -> None:
        for convert in vars, dataclasses.asdict:
            self.assertEqual(convert(outrigger.Context(1, 2, 3)), {"number": 1, "time_millis": 2, "seed": 3})


class VersionTest(MemberTest):
    def setUp(self) -> None:
        super().setUp()
        pause = mock.patch("outrigger.feed.UNSUPPORTED_PAUSE_SECONDS", 0.05)
        pause.start()
        self.addCleanup(pause.stop)

    def saved(self) -> bytes:
        self.member.send(take_snapshot={"save": 1})
        return Sessions.load(self.member.until(lambda: self.member.saves).pop())[1]

    def test_the_version_follows_the_welcome_a_rise_and_a_load(self) -> None:
        self.member.version = 1
        application = self.start(Versioned, version=3, min_version=1)
        self.assertEqual((self.saved(), application.propose(b"")), (b"1", b"1"))
        self.assertEqual((self.member.hellos[0].min_version, self.member.hellos[0].version), (1, 3))
        self.member.raise_version(2)
        self.assertEqual((self.saved(), application.propose(b"")), (b"2", b"2"))
        self.member.version = 3
        self.member.load(Sessions().save(b"state"), 9)
        self.member.send(take_digest={})
        self.assertEqual(self.member.until(lambda: self.member.digests)[0].digest, b"3")
        self.assertEqual(application.read(lambda state: state.loaded), (b"state", 3))

    def test_a_restarted_durable_machine_saves_at_the_version_of_its_position(self) -> None:
        new = partial(VersionedOnDisk, {})
        first = self.start(new, version=3)
        first.wait_ready()
        self.member.raise_version(2)
        first.stop()
        self.start(new, outrigger.aio, version=3)
        self.member.until(lambda: len(self.member.hellos) == 2)
        self.assertEqual((self.member.hellos[1].position, self.saved()), (1, b"2"))

    def test_every_interface_reads_the_version_through_a_quorum(self) -> None:
        self.member.version = 2
        for interface in outrigger, outrigger.aio:
            for caller in self.start(Versioned, interface, version=3), self.connect(interface):
                self.member.has_quorum = True
                self.assertEqual(finish(caller.version, PATIENCE_SECONDS), 2)
                self.member.has_quorum = False
                self.assertRaises(TimeoutError, finish, caller.version, 0)

    def test_a_refused_replica_keeps_its_state_logs_once_and_returns(self) -> None:
        application = self.start(Counter)
        application.propose(b"5")
        self.member.unsupported, self.member.has_quorum = "deploy version 2", False
        with self.assertLogs("outrigger", "ERROR") as logs:
            self.member.disconnect()
            self.member.until(lambda: self.member.refusals >= 3)
        self.assertEqual(len(logs.output), 1)
        for call in application.wait_ready, application.version, partial(application.read, value), partial(application.propose, b"1"):
            self.assertRaisesRegex(TimeoutError, "deploy version 2", call, timeout=0)
        self.member.unsupported = ""
        application.wait_ready(None)
        self.assertEqual((self.member.hellos[-1].position, application.propose(b"1")), (1, b"6"))


class ChangeTest(MemberTest):
    def until_leader_is(self, application: Any, expected: bool) -> None:
        seen = application.wait_for_change()
        while application.is_leader() != expected:
            seen = application.wait_for_change(seen, PATIENCE_SECONDS)

    def test_a_replica_leads_while_its_member_does_and_it_is_connected(self) -> None:
        self.member.watches = []
        application = self.start(Counter)
        for leader in 1, 7, 1:
            self.member.until(lambda: self.member.watches)[0].put(leader)
            self.until_leader_is(application, leader == 1)
        self.member.unsupported = "too old"
        self.member.disconnect()
        self.until_leader_is(application, False)

    def test_a_replica_does_not_lead_until_it_has_replayed_after_a_reconnect(self) -> None:
        self.member.watches = []
        application = self.start(Counter)
        application.wait_ready()
        self.member.last = 9
        self.member.disconnect()
        self.member.until(lambda: len(self.member.hellos) == 2)
        application._feed.applier.changes.set_member_leads(True)
        self.assertFalse(application.is_leader())
        self.member.load(Sessions().save(b"5"), 9)
        self.assertTrue(application.is_leader())

    def test_a_change_between_two_waits_is_not_lost(self) -> None:
        application = self.start(Counter)
        seen = application.wait_for_change(0, 0)
        for change in partial(application.propose, b"1"), partial(self.member.load, Sessions().save(b"5"), 9):
            self.assertRaisesRegex(TimeoutError, "nothing changed", application.wait_for_change, seen, 0.01)
            change()
            seen = application.wait_for_change(seen, 0)

    def test_a_command_and_stop_wake_waiting_tasks(self) -> None:
        application = self.start(Counter, outrigger.aio)

        async def main() -> None:
            seen = await application.wait_for_change()
            first, second, _ = await asyncio.gather(*[application.wait_for_change(seen, None) for _ in range(2)], application.propose(b"1"))
            self.assertTrue(first == second != seen)
            asyncio.get_running_loop().call_soon(application.stop)
            with self.assertRaisesRegex(ValueError, "closed"):
                await application.wait_for_change(first, None)

        asyncio.run(asyncio.wait_for(main(), PATIENCE_SECONDS))

    def test_a_callback_cannot_wait(self) -> None:
        application = self.start(Counter)
        for call in application.wait_for_change, application.version:
            self.assertRaises(outrigger.ReentrantCall, application.read, lambda _, call=call: call())

    def test_a_pong_is_sent_under_the_lock_of_the_state(self) -> None:
        applier = self.start(Counter)._feed.applier
        self.member.send(ping={})
        self.member.until(lambda: self.member.pongs == 1)
        self.assertTrue(self.member.hellos[0].answers_pings)
        applier.pong(lambda _: self.assertTrue(applier.lock.locked()))
