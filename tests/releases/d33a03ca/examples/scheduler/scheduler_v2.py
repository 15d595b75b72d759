"""Version 2 of scheduler.py, which it imports. It cancels jobs and saves a new layout, both only after the cluster's version has risen.

    curl -X DELETE HOST:8080/report
"""

from __future__ import annotations

import json

import outrigger
from scheduler import Handler, Json, Scheduler, encode, serve

COLUMNS = ("id", "due_millis", "every_seconds")


class SchedulerV2(Scheduler):
    def __init__(self) -> None:
        super().__init__()
        self.cancelled = 0

    def execute(self, command: Json, context: outrigger.Context) -> Json:
        # At version 1, "cancel" must remain an unknown command: the old build may apply it too.
        if command.get("op") == "cancel" and context.version >= 2:
            return self.cancel(str(command.get("name")))
        return super().execute(command, context)

    def cancel(self, name: str) -> Json:
        job, run = self.jobs.pop(name, None), self.outbox.pop(name, None)
        if not (job or run):
            return {"error": "no such job"}
        self.cancelled += 1
        return {"cancelled": name}

    def save(self, version: int) -> bytes:
        if version < 2:
            return super().save(version)
        rows = {name: [job[column] for column in COLUMNS] for name, job in self.jobs.items()}
        return encode({"rows": rows, "outbox": self.outbox, "totals": [self.delivered, self.cancelled]})

    def load(self, state: bytes, version: int) -> None:
        if version < 2:
            return super().load(state, version)
        saved = json.loads(state)
        self.jobs = {name: {column: row[index] for index, column in enumerate(COLUMNS)} for name, row in saved["rows"].items()}
        self.outbox = saved["outbox"]
        self.delivered, self.cancelled = saved["totals"]


class HandlerV2(Handler):
    def do_DELETE(self) -> None:
        try:
            version = self.app.version()
        except TimeoutError as error:
            return self.respond(503, {"error": str(error)})
        if version < 2:
            return self.respond(409, {"error": f"cancelling needs version 2, and the cluster is at version {version}"})
        self.propose({"op": "cancel", "name": self.path[1:]})


if __name__ == "__main__":
    serve(outrigger.start(SchedulerV2, version=2, min_version=1), HandlerV2)
