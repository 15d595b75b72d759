"""Replicas and clients against a member with a log: python -m unittest"""

from __future__ import annotations

import asyncio
import logging
import socket
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import weakref
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import outrigger
from fake_member import PATIENCE_SECONDS, FakeMember
from outrigger.sessions import MAX_SESSIONS, SessionCommand, Sessions, SessionState
from outrigger.steps import PAUSE_SECONDS

logging.getLogger("outrigger").addHandler(logging.NullHandler())


class Counter:
    value = 0

    def apply(self, command: bytes) -> bytes:
        self.value += int(command)
        return self.save()

    def save(self) -> bytes:
        return b"%d" % self.value

    def load(self, state: bytes) -> None:
        self.value = int(state)


class Table(Counter):
    def __init__(self) -> None:
        self.db = sqlite3.connect(":memory:")

    def apply(self, command: bytes) -> bytes:
        return repr(self.db.execute(command.decode()).fetchall()).encode()


def value(counter: Counter) -> int:
    return counter.value


def finish(call: Any, timeout: float | None) -> Any:
    """Makes a call of either interface."""
    result = call(timeout=timeout)
    return asyncio.run(result) if asyncio.iscoroutine(result) else result


def time_is_over_after_a_retry() -> Any:
    """Stands for a short timeout, which a slow machine could spend within one try."""
    return mock.patch("outrigger.steps.Deadline.allows_retry", side_effect=[True, False])


class MemberTest(unittest.TestCase):
    def setUp(self) -> None:
        self.member = FakeMember(self)

    def start(self, new: Any, interface: Any = outrigger, **options: Any) -> Any:
        application = interface.start(new, self.member.address, **options)
        self.addCleanup(application.stop)
        return application

    def connect(self, interface: Any = outrigger) -> Any:
        client = interface.connect(self.member.address)
        self.addCleanup(client.close)
        return client

    def run_program(self, text: str) -> subprocess.CompletedProcess[str]:
        program = f"import os, outrigger\nfrom test_client import Counter\naddress = {self.member.address!r}\n{text}"
        return subprocess.run([sys.executable, "-c", program], cwd=Path(__file__).parent, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


class StartTest(MemberTest):
    def test_start_raises_the_error_of_init(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            self.start(lambda: 1 / 0)

    def test_a_missing_apply_is_an_exception(self) -> None:
        with self.assertRaisesRegex(TypeError, "object has no method `apply`"):
            self.start(object)

    def test_missing_save_and_load_are_logged_and_the_machine_runs(self) -> None:
        with self.assertLogs("outrigger", "ERROR") as logs:
            application = self.start(type("Echo", (), {"apply": lambda _, command: command}))
        self.assertRegex(logs.output[0], "Echo has no method `save`.*`load`")
        self.assertEqual(application.propose(b"a"), b"a")


class OptionsTest(MemberTest):
    def for_both_interfaces(self) -> Any:
        for interface in outrigger, outrigger.aio:
            self.member = FakeMember(self)
            yield interface

    def test_a_digest_that_is_turned_off_is_not_offered(self) -> None:
        for interface in self.for_both_interfaces():
            self.start(type("Digested", (Counter,), {"digest": Counter.save}), interface, digest=False)
            self.assertFalse(self.member.until(lambda: self.member.hellos)[0].offers_digest)

    def test_streaming_can_be_turned_off(self) -> None:
        methods = {"save_to": lambda self, writer: writer.write(b"export"), "load_from": lambda self, reader: reader.read()}
        for interface in self.for_both_interfaces():
            self.start(type("Exporting", (Counter,), methods), interface, streaming=False)
            self.member.load(Sessions().save(b"7"), 4)
            self.member.send(take_snapshot={"save": 1})
            self.assertEqual(Sessions.load(self.member.until(lambda: self.member.saves)[0])[1], b"7")

    def test_two_ways_to_load_are_logged(self) -> None:
        methods = {"save_to": lambda self, writer: writer.write(b"export"), "load_from": lambda self, reader: reader.read()}
        with self.assertLogs("outrigger", "WARNING") as logs:
            self.start(type("Exporting", (Counter,), methods))
        self.assertRegex(logs.output[0], "`save_to` is used.*streaming=")

    def test_the_machine_is_created_on_the_callers_thread_on_request(self) -> None:
        threads = []

        def new() -> Counter:
            threads.append(threading.current_thread())
            return Counter()

        for interface in self.for_both_interfaces():
            self.start(new, interface).stop()
            self.start(new, interface, create_on_caller=True)
        self.assertEqual([thread is threading.current_thread() for thread in threads], [False, True] * 2)
        self.assertEqual(self.connect().propose(b"5"), b"5")

    def test_an_option_overrides_the_attribute_thread_bound(self) -> None:
        for is_bound in False, True:
            self.member = FakeMember(self)
            application = self.start(type("Bound", (Counter,), {"thread_bound": not is_bound}), thread_bound=is_bound)
            self.assertEqual(application.read(lambda _: threading.current_thread()) is not threading.current_thread(), is_bound)

    def test_an_option_that_cannot_work_is_refused(self) -> None:
        for interface in outrigger, outrigger.aio:
            for name in "streaming", "digest", "context":
                self.assertRaisesRegex(TypeError, f"{name}=True.* Counter", self.start, Counter, interface, **{name: True})
            self.assertRaisesRegex(TypeError, "`digest` is 'no'", self.start, Counter, interface, digest="no")


class ImportAndStopTest(MemberTest):
    def test_a_module_may_start_a_machine_that_imports_it(self) -> None:
        module = f"""
import pickle, outrigger, test_client
class Row: pass
class Rows(test_client.Counter):
    def __init__(self): self.empty = pickle.dumps(Row())
print(outrigger.start(Rows, {self.member.address!r}).propose(b"5"))
"""
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "service.py").write_text(module)
            ran = self.run_program(f"import sys; sys.path.append({folder!r}); import service")
        self.assertEqual(ran.stdout, "b'5'\n", ran.stderr)

    def test_stop_returns_after_a_durable_machine_has_committed_its_batch(self) -> None:
        applying, committed, started = threading.Event(), [], []

        class Ledger(Counter, outrigger.Durable):
            def apply(self, command: bytes) -> bytes:
                applying.set()
                while not started[0]._feed._connection.is_closed:
                    time.sleep(0.01)
                return super().apply(command)

            def records(self) -> dict[bytes, bytes]:
                return {}

            def commit(self, records: Any, is_new: bool) -> None:
                committed.append(self.value)

            def reset(self) -> None:
                self.value = 0

        started.append(self.start(Ledger))
        wrapped = [SessionCommand(session=b"s", sequence=number, data=b"1").SerializeToString() for number in (1, 2)]
        self.member.send(commands={"commands": [{"number": number, "term": 1, "data": data} for number, data in enumerate(wrapped, 1)]})
        self.assertTrue(applying.wait(PATIENCE_SECONDS))
        started[0].stop()
        self.assertEqual(committed[-1:], [2])


class ReadTest(MemberTest):
    def test_a_callback_runs_on_the_callers_thread_and_its_errors_pass_through(self) -> None:
        application = self.start(Counter)
        self.assertIs(application.read(lambda _: threading.current_thread()), threading.current_thread())
        with self.assertRaises(StopIteration):
            application.read(lambda _: next(iter(())))

    def test_a_callback_can_use_the_machines_sqlite_connection(self) -> None:
        application = self.start(Table)
        application.propose(b"CREATE TABLE t AS SELECT 5")
        for read in application.read, application.read_local:
            self.assertEqual(read(lambda table: table.db.execute("SELECT * FROM t").fetchall()), [(5,)])

    def test_a_thread_bound_machine_is_read_on_the_thread_that_created_it(self) -> None:
        class Bound(Counter):
            thread_bound = True

            def __init__(self) -> None:
                self.thread = threading.current_thread()

        self.assertTrue(self.start(Bound).read(lambda bound: bound.thread is threading.current_thread()))

    def test_only_a_local_read_works_without_a_quorum(self) -> None:
        application = self.start(Counter)
        application.propose(b"5")
        self.member.has_quorum = False
        self.assertEqual(application.read_local(value), 5)
        with time_is_over_after_a_retry(), self.assertRaisesRegex(TimeoutError, "no quorum"):
            application.read(value)

    def test_a_local_read_waits_for_the_first_replay(self) -> None:
        self.member.last = 4
        application = self.start(Counter)
        with self.assertRaisesRegex(TimeoutError, "has not sent the state"):
            application.read_local(value, timeout=0.2)
        self.member.load(Sessions().save(b"7"), 4)
        self.assertEqual(application.read_local(value), 7)

    def test_a_read_does_not_keep_the_old_state_alive_during_a_load(self) -> None:
        class Streaming(Table):
            def load_from(self, reader: Any) -> None:
                self.was_freed = old() is None

        application = self.start(Streaming, streaming=True)
        old = application.read(lambda table: table.db.cursor() and weakref.ref(table))
        self.member.load(Sessions().save(b"7"), 4)
        self.assertTrue(application.read(lambda table: table.was_freed))

    def test_calls_from_callbacks_fail_at_once(self) -> None:
        class Nested(Counter):
            def apply(self, command: bytes) -> bytes:
                try:
                    return calls[int(command)]()
                except outrigger.ReentrantCall as error:
                    return str(error).encode()

        application, client = self.start(Nested), self.connect()
        calls = [lambda: application.propose(b"1"), lambda: client.propose(b"1"), lambda: application.read(value), lambda: application.read_local(value)]
        for index, call in enumerate(calls):
            self.assertIn(b"from inside `apply`", application.propose(b"%d" % index))
            with self.assertRaisesRegex(outrigger.ReentrantCall, "from inside a read callback"):
                application.read(lambda _, call=call: call())


class ProposeTest(MemberTest):
    def forget_sessions(self) -> None:
        self.start(Counter)
        self.member.load(SessionState(data=b"0", begun=MAX_SESSIONS).SerializeToString(), 1)

    def test_a_lost_response_is_retried_and_applied_once(self) -> None:
        self.start(Counter)
        self.member.lost_responses = 2
        self.assertEqual(self.connect().propose(b"5", shrinks=True), b"5")
        self.assertEqual([proposal.shrinks for proposal in self.member.proposals], [True] * 3)

    def test_a_proposal_that_never_reached_the_member_is_a_timeout(self) -> None:
        with socket.socket() as not_listening:
            not_listening.bind(("127.0.0.1", 0))
            with outrigger.connect(f"127.0.0.1:{not_listening.getsockname()[1]}") as client, time_is_over_after_a_retry():
                self.assertRaisesRegex(TimeoutError, "nothing was proposed", client.propose, b"5")

    def test_a_reused_key_is_refused(self) -> None:
        application = self.start(Counter)
        self.assertEqual([application.propose(b"5", "key") for _ in range(2)], [b"5", b"5"])
        for options in {}, {"check_key": True}, {"check_key": False}:
            self.assertRaises(outrigger.KeyReused, application.propose, b"6", "key", **options)

    def test_a_client_learns_how_many_sessions_have_begun(self) -> None:
        self.forget_sessions()
        client = self.connect()
        self.assertEqual([client.propose(b"5", "a"), client.propose(b"5")], [b"5", b"10"])
        self.assertEqual(len(self.member.proposals), 3)

    def test_a_client_does_not_start_over_if_the_command_may_have_been_applied(self) -> None:
        self.forget_sessions()
        self.member.lost_responses = 1
        with self.assertRaises(outrigger.OutcomeUnknown):
            self.connect().propose(b"5")
        self.assertEqual(len({proposal.command for proposal in self.member.proposals}), 1)

    def test_a_client_names_a_replica_that_reports_no_session_count(self) -> None:
        self.forget_sessions()
        self.member.passes_sessions_begun = False
        with self.assertRaisesRegex(outrigger.Unsupported, "session count"):
            self.connect().propose(b"5")


@mock.patch("outrigger.feed.REFUSAL_GRACE_SECONDS", 0.1)
class SecondMachineTest(MemberTest):
    def setUp(self) -> None:
        super().setUp()
        self.first = self.start(Counter)
        self.first.propose(b"1")

    def calls(self, second: Any) -> list[Any]:
        return [second.wait_ready, partial(second.read, value), partial(second.read_local, value), partial(second.propose, b"1")]

    def start_refused(self, new: Any, interface: Any = outrigger) -> Any:
        """Returns once the refusal has outlasted its grace period."""
        second = self.start(new, interface)
        with self.assertRaises(outrigger.AlreadyConnected):
            finish(second.wait_ready, None)
        return second

    def test_it_is_logged_and_proposes_through_the_first(self) -> None:
        with self.assertLogs("outrigger", "ERROR") as logs:
            second = self.start_refused(Counter)
        self.assertIn(self.member.hellos[0].instance, logs.output[0])
        self.assertEqual(second.propose(b"1"), b"2")
        self.first.stop()
        self.assertEqual(second.read(value, timeout=None), 2)

    def test_it_is_told_when_its_time_is_over(self) -> None:
        for interface in outrigger, outrigger.aio:
            for call in self.calls(self.start_refused(Table, interface)):
                began = time.monotonic()
                with self.assertRaisesRegex(outrigger.AlreadyConnected, "outrigger.connect") as caught:
                    finish(call, 0.2)
                self.assertIsInstance(caught.exception, TimeoutError)
                self.assertGreaterEqual(time.monotonic() - began, 0.2 - PAUSE_SECONDS)
        self.assertEqual(len(self.member.proposals), 1)

    def test_its_calls_wait_for_the_takeover(self) -> None:
        previous = self.first
        for count, interface in enumerate([outrigger, outrigger.aio], 2):
            second = self.start_refused(type(f"Counter{count}", (Counter,), {}), interface)
            with ThreadPoolExecutor(4) as pool:
                pending = [pool.submit(finish, call, PATIENCE_SECONDS) for call in self.calls(second)]
                self.assertRaises(outrigger.AlreadyConnected, finish, second.wait_ready, 0.2)
                previous.stop()
                ready, read, read_local, proposed = (call.result() for call in pending)
            self.assertEqual((ready, proposed), (None, b"%d" % count))
            self.assertLessEqual({read, read_local}, {count - 1, count})
            previous = second


class FailureTest(MemberTest):
    def test_a_failing_save_or_digest_is_reported_and_the_replica_keeps_serving(self) -> None:
        application = self.start(type("Broken", (Table,), {"save": lambda _: None, "digest": lambda _: 1 / 0}))
        self.member.send(take_snapshot={"save": 1})
        self.assertRegex(self.member.until(lambda: self.member.failures)[0].error, "`save` has to return bytes, not None")
        self.member.send(take_digest={})
        self.assertRegex(self.member.until(lambda: self.member.failures[1:])[0].error, r"ZeroDivisionError.*test_client.py:\d+")
        self.assertEqual(application.propose(b"SELECT 1"), b"[(1,)]")
        self.assertEqual(([digest.digest for digest in self.member.digests], self.member.saves), ([b""], []))

    def test_a_save_and_a_digest_describe_the_last_command(self) -> None:
        self.start(type("Digested", (Counter,), {"digest": Counter.save})).propose(b"5")
        self.member.send(take_snapshot={"save": 1})
        self.member.send(take_digest={})
        self.assertEqual(Sessions.load(self.member.until(lambda: self.member.saves)[0])[1], b"5")
        digest = self.member.until(lambda: self.member.digests)[0]
        self.assertEqual((self.member.hellos[0].offers_digest, digest.number, digest.digest), (True, 1, b"5"))

    def test_a_failing_apply_is_reported_and_ends_the_process(self) -> None:
        ran = self.run_program("outrigger.start(Counter, address).propose(b'five')")
        (failure,) = self.member.failures
        self.assertEqual((ran.returncode, failure.operation, failure.number), (1, failure.APPLY, 1))
        self.assertRegex(failure.error, "ValueError.*five")

    def test_a_grpc_error_from_apply_ends_the_process_and_the_command_is_not_reapplied(self) -> None:
        ran = self.run_program("""
import grpc
class Caller(Counter):
    def apply(self, command):
        if super().apply(command) != b"1":
            print("reapplied", flush=True)
            os._exit(1)
        return grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]).unary_unary("/unknown.Service/Call")(command)
outrigger.start(Caller, address).propose(b"1", timeout=None)
""")
        self.assertEqual((ran.returncode, ran.stdout), (1, ""), ran.stderr)
        (failure,) = self.member.failures
        self.assertEqual((failure.operation, failure.number), (failure.APPLY, 1))
        self.assertIn("UNIMPLEMENTED", failure.error)


class ForkTest(MemberTest):
    CHILDREN = """
children = []
for _ in range(3):
    if (child := os.fork()) == 0:
        for _ in range(5):
            proposer.propose(b"1")
        in_child()
        os._exit(0)
    children.append(child)
assert [os.waitpid(child, 0)[1] for child in children] == [0] * 3
print(proposer.propose(b"1").decode())
"""

    def test_children_share_a_client_that_the_parent_has_used(self) -> None:
        self.start(Counter)
        ran = self.run_program("proposer = outrigger.connect(address); proposer.propose(b'1'); in_child = proposer.close" + self.CHILDREN)
        self.assertEqual(ran.stdout, "17\n", ran.stderr)

    # The replica's stream is open during the fork, so gRPC is unusable in the child, and its fork handlers may crash there.
    @mock.patch.dict("os.environ", GRPC_ENABLE_FORK_SUPPORT="0")
    def test_a_child_can_neither_read_nor_stop_its_parents_replica(self) -> None:
        program = """
import unittest
replica = outrigger.start(Counter, address)
replica.propose(b"1")
if (child := os.fork()) == 0:
    unittest.TestCase().assertRaisesRegex(outrigger.AlreadyConnected, "forked", replica.read, id)
    replica.stop()
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
print(replica.propose(b"1").decode())
"""
        ran = self.run_program(program)
        self.assertEqual(ran.stdout, "2\n", ran.stderr)


class AsyncioTest(MemberTest):
    def test_concurrent_proposals_are_applied_once_each(self) -> None:
        application, client = self.start(Counter, outrigger.aio), self.connect(outrigger.aio)
        self.member.lost_responses = 5

        async def main() -> None:
            await application.wait_ready()
            results = await asyncio.gather(*[proposer.propose(b"1") for proposer in [application, client] * 20])
            self.assertEqual(sorted(map(int, results)), list(range(1, 41)))
            self.assertEqual([await application.read(value), await application.read_local(value)], [40, 40])

        asyncio.run(main())

    def test_a_busy_machine_blocks_neither_the_loop_nor_a_cancellation(self) -> None:
        applying, may_return = threading.Event(), threading.Event()

        class Slow(Counter):
            def apply(self, command: bytes) -> bytes:
                applying.set()
                may_return.wait(PATIENCE_SECONDS)
                return command

        application = self.start(Slow, outrigger.aio)

        async def main() -> None:
            began, proposal = time.monotonic(), asyncio.create_task(application.propose(b"first", timeout=None))
            self.assertTrue(await asyncio.to_thread(applying.wait, PATIENCE_SECONDS))
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(application.read(value, timeout=None), 0.1)
            with self.assertRaisesRegex(TimeoutError, "busy"):
                await application.read_local(value, timeout=0.1)
            proposal.cancel()
            await asyncio.wait([proposal])
            self.assertLess(time.monotonic() - began, PATIENCE_SECONDS)
            may_return.set()
            self.assertEqual(await application.propose(b"second"), b"second")

        asyncio.run(main())

    def test_a_watch_yields_changes_and_ends_with_its_client(self) -> None:
        client = self.connect(outrigger.aio)

        async def main() -> list[int]:
            leaders = []
            async for change in client.watch():
                leaders.append(change.leader_id)
                client.close()
            return leaders

        self.assertEqual(asyncio.run(main())[:2], [7, 0])
