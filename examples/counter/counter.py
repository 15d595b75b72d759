"""A counter that survives the loss of any machine: `curl -d 5 HOST:8080` adds, `curl HOST:8080` reads.

A request that is repeated with the same Idempotency-Key adds once.
"""

import os
import re
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import outrigger

NUMBER = re.compile(rb"-?\d{1,18}")


class Counter:
    value = 0

    def apply(self, command: bytes) -> bytes:
        # An exception here would end every replica, so an invalid command gets a result too.
        if not NUMBER.fullmatch(command):
            return b"not a whole number"
        self.value += int(command)
        return str(self.value).encode()

    def save(self) -> bytes:
        return str(self.value).encode()

    def load(self, state: bytes) -> None:
        self.value = int(state)

    def digest(self) -> bytes:
        return self.save()


class Handler(BaseHTTPRequestHandler):
    timeout = 30

    def do_GET(self) -> None:
        try:
            # The callback returns a copy: the state may change as soon as it has returned.
            self.respond(200, counter.read(lambda state: str(state.value).encode()))
        except TimeoutError as error:
            self.respond(503, str(error).encode())

    def do_POST(self) -> None:
        key, length = self.headers.get("Idempotency-Key"), self.headers.get("Content-Length", "")
        body = self.rfile.read(int(length)) if re.fullmatch(r"[0-9]{1,2}", length) else b""
        if not NUMBER.fullmatch(body) or len(body) != int(length) or (key is not None and not 1 <= len(key) <= 100):
            return self.respond(400, b"send a whole number, and an Idempotency-Key of 1 to 100 letters or none")
        try:
            self.respond(200, counter.propose(body, key))
        except outrigger.KeyReused as error:
            self.respond(422, str(error).encode())
        except outrigger.ResultLost:
            self.respond(410, b"this request was applied, but its result is no longer available")
        except (TimeoutError, outrigger.OutcomeUnknown) as error:
            self.respond(503, f"retry with the same Idempotency-Key: {error}".encode())

    def respond(self, status: int, text: bytes) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text + b"\n")


if __name__ == "__main__":
    counter = outrigger.start(Counter)
    ThreadingHTTPServer((os.environ.get("POD_IP", ""), 8080), Handler).serve_forever()
