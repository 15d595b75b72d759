"""The library against a gRPC server that plays the member: python -m unittest"""

import itertools
import math
import queue
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import grpc
import outrigger
from outrigger.protocol import message
from outrigger.sessions import SessionCommand, SessionResult, Sessions

PATIENCE_SECONDS = 30


class Machine:
    def __init__(self):
        self.saves, self.may_go_on = threading.Event(), threading.Event()

    def apply(self, command):
        return bytes(int(command))

    def save(self):
        self.saves.set()
        self.may_go_on.wait(PATIENCE_SECONDS)
        return b""

    def load(self, state):
        raise AssertionError("no test here sends a saved state")


class ApplicationTest(unittest.TestCase):
    def setUp(self):
        self.given, self.streams, self.machine = queue.SimpleQueue(), queue.SimpleQueue(), Machine()

        def apply(requests, _):
            self.streams.put(requests)
            for given in iter(self.given.get, None):
                yield message("ApplyResponse")(**given).SerializeToString()

        def propose(request, _):
            """Returns the command's session as its result."""
            result = SessionResult(status=SessionResult.APPLIED, data=SessionCommand.FromString(request.command).session)
            return message("ProposeResponse")(result=result.SerializeToString()).SerializeToString()

        def watch(*_):
            """Names a leader, then ends the stream."""
            yield message("WatchResponse")(term=3, leader_id=7, members=[{"id": 7, "is_self": True}]).SerializeToString()

        methods = {
            "Watch": grpc.unary_stream_rpc_method_handler(watch),
            "Propose": grpc.unary_unary_rpc_method_handler(propose, message("ProposeRequest").FromString),
            "Apply": grpc.stream_stream_rpc_method_handler(apply, message("ApplyRequest").FromString),
            "ReadIndex": grpc.unary_unary_rpc_method_handler(lambda *_: b""),
        }
        server = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("outrigger.v1.Consensus", methods)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.application = outrigger.start(lambda: self.machine, f"127.0.0.1:{port}")
        self.addCleanup(lambda: server.stop(0).wait())
        self.addCleanup(self.given.put, None)
        self.addCleanup(self.machine.may_go_on.set)
        self.addCleanup(self.application.stop)
        self.requests = self.streams.get(timeout=PATIENCE_SECONDS)
        self.assertTrue(next(self.requests).HasField("hello"))

    def test_a_result_that_is_too_large_fits_into_a_message_and_stays_too_large(self):
        command = SessionCommand(session=b"a", sequence=1, data=b"3000000").SerializeToString()
        self.given.put({"commands": {"commands": [{"number": 1, "data": command}]}})
        size = len(next(self.requests).answers.answers[0].result)
        self.assertTrue(512 << 10 < size <= 1 << 20, size)

    def test_a_read_ends_in_time_while_the_state_is_saved(self):
        self.given.put({"take_snapshot": {"save": 1}})
        self.assertTrue(self.machine.saves.wait(PATIENCE_SECONDS))
        with self.assertRaises(TimeoutError):
            self.application.read(id, timeout=0.5)

    def test_a_call_may_have_no_deadline(self):
        for timeout in None, math.inf:
            self.assertIs(self.application.read(lambda state: state, timeout=timeout), self.machine)

    def test_commands_and_results_are_bytes(self):
        with self.assertRaisesRegex(TypeError, "a command is bytes"):
            self.application.propose(None)
        with self.assertRaisesRegex(TypeError, "has to return bytes"):
            Sessions().apply(SessionCommand(session=b"a", sequence=1), lambda _: None)

    def test_a_save_without_a_result_is_refused(self):
        with self.assertRaisesRegex(TypeError, "`save` has to return bytes"):
            Sessions().save(None)

    def test_a_forked_process_does_not_reuse_its_parents_session(self):
        self.given.put({"welcome": {}})
        parent = self.application.propose(b"1")
        self.assertEqual(self.application.propose(b"1"), parent)
        with mock.patch("os.getpid", return_value=-1):
            self.assertNotEqual(self.application.propose(b"1"), parent)

    def test_a_watch_names_no_leader_until_it_has_reconnected(self):
        seen = [(one.term, one.leader_id, len(one.members)) for one in itertools.islice(self.application.watch(), 3)]
        self.assertEqual(seen, [(3, 7, 1), (3, 0, 1), (3, 7, 1)])
