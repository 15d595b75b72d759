"""A job scheduler, version 1. The leader's replica delivers each due job at least once. docs/guides/scheduler.md explains it.

    curl HOST:8080 -H 'Idempotency-Key: 1' -d '{"name": "report", "in_seconds": 5, "every_seconds": 60}'
    curl HOST:8080

A run of a job is posted to WEBHOOK_URL, or printed if that is not set.
"""

from __future__ import annotations

import copy
import hashlib
import json
import logging
import math
import os
import re
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import outrigger

MAX_JOBS = 10_000
MAX_SECONDS = 10**9
MAX_BODY_BYTES = 1024
RUNS_PER_TICK = 8
# Longer than the webhook's timeout, so that a retry rarely overlaps the previous attempt.
RETRY_MILLIS = 5000
WEBHOOK_TIMEOUT_SECONDS = 3
ERROR_STATUSES = {"no such job": 404, "the job exists": 409, "too many jobs": 507}

Json = dict[str, Any]


def encode(value: object) -> bytes:
    return json.dumps(value, sort_keys=True).encode()


def decode(data: bytes) -> Json:
    """Returns an empty object for anything but a JSON object."""
    try:
        value = json.loads(data)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


class Scheduler:
    """The state machine. It records what must be delivered, and never delivers anything itself."""

    def __init__(self) -> None:
        self.jobs: dict[str, Json] = {}
        # The undelivered run of each job, by the job's name.
        self.outbox: dict[str, Json] = {}
        self.delivered = 0

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        return encode(self.execute(decode(command), context))

    def execute(self, command: Json, context: outrigger.Context) -> Json:
        if command.get("op") == "schedule":
            return self.schedule(command, context)
        if command.get("op") == "tick":
            self.fire(context.time_millis)
            return {"runs": self.start_attempts(context)}
        if command.get("op") == "done":
            return self.done(str(command.get("name")), command.get("key"))
        return {"error": "unknown command"}

    def schedule(self, command: Json, context: outrigger.Context) -> Json:
        name, delay, period = command.get("name"), command.get("in_seconds", 0), command.get("every_seconds", 0)
        if not (isinstance(name, str) and re.fullmatch(r"[a-z0-9-]{1,64}", name)):
            return {"error": "send a JSON object with a name of 1 to 64 characters from a-z, 0-9 and -"}
        if not all(type(seconds) is int and 0 <= seconds <= MAX_SECONDS for seconds in (delay, period)):
            return {"error": f"in_seconds and every_seconds must be integers from 0 to {MAX_SECONDS}"}
        if name in self.jobs or name in self.outbox:
            return {"error": "the job exists"}
        if len(self.jobs) + len(self.outbox) >= MAX_JOBS:
            return {"error": "too many jobs"}
        # Unlike context.number, the token does not repeat after a restore. It is a string because many JSON parsers would round it.
        self.jobs[name] = {"id": str(context.fencing_token), "due_millis": context.time_millis + delay * 1000, "every_seconds": period}
        return self.jobs[name]

    def fire(self, now: int) -> None:
        """Moves due jobs to the outbox. A job skips the runs that it has missed, and those that are due while one is undelivered."""
        for name, job in list(self.jobs.items()):
            if job["due_millis"] > now:
                continue
            self.outbox.setdefault(name, {"key": f"{job['id']}-{job['due_millis']}", "due_millis": now})
            if period := job["every_seconds"] * 1000:
                job["due_millis"] += ((now - job["due_millis"]) // period + 1) * period
            else:
                del self.jobs[name]

    def start_attempts(self, context: outrigger.Context) -> list[Json]:
        """Returns the runs that the proposer must deliver. They become due again unless it reports them as done."""
        # Sorted, because a load changes the order of the dict.
        due = sorted((run["due_millis"], name) for name, run in self.outbox.items() if run["due_millis"] <= context.time_millis)
        runs = []
        for _, name in due[:RUNS_PER_TICK]:
            self.outbox[name]["due_millis"] = context.time_millis + RETRY_MILLIS
            runs.append({"name": name, "key": self.outbox[name]["key"], "token": str(context.fencing_token)})
        return runs

    def done(self, name: str, key: object) -> Json:
        if name in self.outbox and self.outbox[name]["key"] == key:
            del self.outbox[name]
            self.delivered += 1
        return {}

    def next_due_millis(self) -> float:
        return min((one["due_millis"] for one in (*self.jobs.values(), *self.outbox.values())), default=math.inf)

    def save(self, version: int) -> bytes:
        return encode({"jobs": self.jobs, "outbox": self.outbox, "delivered": self.delivered})

    def load(self, state: bytes, version: int) -> None:
        saved = json.loads(state)
        self.jobs, self.outbox, self.delivered = saved["jobs"], saved["outbox"], saved["delivered"]

    def digest(self, version: int) -> bytes:
        return hashlib.sha256(self.save(version)).digest()


def run_timers(app: outrigger.Application[Any]) -> None:
    """Runs on every replica, and acts on the leader. Two leaders are harmless, because `apply` decides what is due."""
    seen = 0
    with ThreadPoolExecutor(RUNS_PER_TICK) as pool:
        while True:
            try:
                seconds = app.read_local(Scheduler.next_due_millis) / 1000 - time.time() if app.is_leader() else math.inf
                if seconds > 0:
                    seen = app.wait_for_change(seen, timeout=min(seconds, 60))
                elif runs := decode(app.propose(encode({"op": "tick"})))["runs"]:
                    list(pool.map(partial(deliver, app), runs))
                else:
                    time.sleep(0.1)  # This clock may be ahead of the cluster's.
            except (TimeoutError, outrigger.OutcomeUnknown, outrigger.ResultLost):
                continue  # Whatever is undelivered is still in the state.


def deliver(app: outrigger.Application[Any], run: Json) -> None:
    if url := os.environ.get("WEBHOOK_URL"):
        headers = {"Content-Type": "application/json", "Idempotency-Key": run["key"], "Fencing-Token": run["token"]}
        try:
            urllib.request.urlopen(urllib.request.Request(url, encode({"name": run["name"]}), headers), timeout=WEBHOOK_TIMEOUT_SECONDS).close()
        except (OSError, HTTPException) as error:
            logging.warning("delivering %s failed and will be retried: %s", run["name"], error)
            return
    else:
        print(f"run {run['name']} key={run['key']} token={run['token']}\n", end="", flush=True)
    # A crash before this command repeats the delivery, with the same key and a higher token.
    app.propose(encode({"op": "done", "name": run["name"], "key": run["key"]}), shrinks=True)


class Handler(BaseHTTPRequestHandler):
    app: outrigger.Application[Any]
    timeout = 30

    def do_GET(self) -> None:
        try:
            state = self.app.read(lambda scheduler: copy.deepcopy(vars(scheduler)))
            self.respond(200, {**state, "version": self.app.version(), "is_leader": self.app.is_leader()})
        except TimeoutError as error:
            self.respond(503, {"error": str(error)})

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "")
        if not re.fullmatch(r"[0-9]{1,4}", length) or int(length) > MAX_BODY_BYTES:
            return self.respond(400, {"error": f"send a body of up to {MAX_BODY_BYTES} bytes"})
        self.propose({**decode(self.rfile.read(int(length))), "op": "schedule"})

    def propose(self, command: Json) -> None:
        try:
            result = decode(self.app.propose(encode(command), self.headers.get("Idempotency-Key")))
            self.respond(ERROR_STATUSES.get(result["error"], 400) if "error" in result else 200, result)
        except ValueError as error:  # The key is invalid, or was used for another command.
            self.respond(422, {"error": str(error)})
        except outrigger.ResultLost:
            self.respond(410, {"error": "this request was applied, but its result is no longer available"})
        except (TimeoutError, outrigger.OutcomeUnknown) as error:
            self.respond(503, {"error": f"retry with the same Idempotency-Key: {error}"})

    def respond(self, status: int, body: Json) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(encode(body) + b"\n")


def serve(app: outrigger.Application[Any], handler: type[Handler]) -> None:
    handler.app = app
    server = ThreadingHTTPServer((os.environ.get("POD_IP", ""), 8080), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    # On the main thread, an unexpected error ends the process. Otherwise this replica would keep leading without timers.
    run_timers(app)


if __name__ == "__main__":
    serve(outrigger.start(Scheduler, version=1, min_version=1), Handler)
