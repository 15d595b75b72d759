"""Sessions as `sidecar/clients/sessions.json` has them: python -m unittest"""

import json
import resource
import unittest
from pathlib import Path

from outrigger.sessions import SessionCommand, SessionResult, Sessions, command_digest

VECTORS = json.loads((Path(__file__).parent.parent / "sessions.json").read_text())
STEPS = VECTORS["steps"]


class SessionsTest(unittest.TestCase):
    def test_every_step(self):
        sessions, applied, others, records = Sessions(), [], 0, {}

        def apply(data):
            applied.append(data)
            return data

        for step in STEPS:
            data = b"x" * step["length"] if "length" in step else step["data"].encode()
            for _ in range(step.get("others", 0)):
                others += 1
                other = SessionCommand(session=b"other %d" % others, sequence=1, data=data, begun=sessions.begun)
                sessions.apply(other, apply)
            if "session" in step:
                applied.clear()
                command = SessionCommand(session=step["session"].encode(), sequence=step["sequence"], data=data)
                command.begun = sessions.begun - step.get("ago", 0)
                result = sessions.apply(command, apply)
                self.assertEqual(SessionResult.Status.Name(result.status), step["status"], step["says"])
                self.assertEqual(result.data, data if step["status"] == "APPLIED" else b"", step["says"])
                self.assertEqual(bool(applied), step["applied"], step["says"])
            saved = sessions.save(b"own")
            records = {key: value for key, value in {**records, **sessions.take_records(False)}.items() if value is not None}
            sessions, own = Sessions.load(saved)
            self.assertEqual(own, b"own")
            self.assertEqual(sessions.save(own), saved, step["says"])
            sessions = Sessions.from_records(records)
            self.assertEqual(sessions.save(own), saved, step["says"])

    def test_every_key_step(self) -> None:
        for vector in VECTORS["digests"]:
            self.assertEqual(command_digest(vector["data"].encode()), int(vector["digest"]))
        sessions = Sessions()
        for step in VECTORS["key_steps"]:
            name, data, before = step["session"].encode(), step["data"].encode(), sessions.to_message().applied
            command = SessionCommand(session=name, sequence=step["sequence"], data=data, digest=command_digest(data) if step["check"] else 0)
            self.assertEqual(sessions.is_key_reused(command), step["key_reused"], step["says"])
            result = sessions.apply(command, bytes)
            self.assertEqual((SessionResult.Status.Name(result.status), result.data.decode()), (step["status"], step["result"]), step["says"])
            sessions, _ = Sessions.load(sessions.save(b""))
            state = sessions.to_message()
            self.assertEqual(state.applied - before, step["applied"], step["says"])
            (kept,) = [session.digest for session in state.sessions if session.session == name]
            self.assertEqual(kept, 0 if step["kept"] is None else command_digest(step["kept"].encode()), step["says"])

    def test_a_session_keeps_one_result_and_not_all_that_it_ever_had(self):
        def most_bytes():
            return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024

        sessions, before = Sessions(), most_bytes()
        for sequence in range(1, 10_001):
            sessions.apply(SessionCommand(session=b"one", sequence=sequence), lambda _: b"x" * 16_384)
        self.assertLess(most_bytes() - before, 64 << 20)


if __name__ == "__main__":
    unittest.main()
