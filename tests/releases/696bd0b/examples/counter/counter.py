"""A counter that survives the loss of any machine: `curl -d 5 HOST:8080` adds, `curl HOST:8080` reads.

Whoever repeats a request with the same Idempotency-Key adds once.
"""

import os
import re
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import outrigger


class Counter:
    value = 0

    def apply(self, command):
        self.value += int(command)
        return str(self.value).encode()

    def save(self):
        return str(self.value).encode()

    def load(self, state):
        self.value = int(state)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(200, counter.read(lambda state: str(state.value).encode()))

    def do_POST(self):
        # Checked before it is proposed: a command that the state machine cannot apply would end every member's.
        key, body = self.headers.get("Idempotency-Key"), self.rfile.read(min(int(self.headers.get("Content-Length", 0)), 20))
        if not re.fullmatch(rb"-?\d{1,18}", body) or (key is not None and not 1 <= len(key) <= 100):
            return self.answer(400, b"send a whole number, and an Idempotency-Key of 1 to 100 letters or none")
        self.answer(200, counter.propose(body, key))

    def answer(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text + b"\n")


counter = outrigger.start(Counter)
ThreadingHTTPServer((os.environ.get("POD_IP", ""), 8080), Handler).serve_forever()
