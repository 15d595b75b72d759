"""A worker without a port: consumer.py HOST:PORT

It takes jobs from a Redis stream, commits each to SQLite in the working directory, and then acknowledges it and sends its result.
A job without a value asks for all notes.
"""

import json
import sqlite3
import sys

import redis

host, port = sys.argv[1].split(":")
queue = redis.Redis(host, int(port), decode_responses=True, protocol=2, socket_timeout=None)
database = sqlite3.connect("notes.db")
database.execute("CREATE TABLE IF NOT EXISTS notes (key TEXT PRIMARY KEY, value TEXT)")


def take(position):
    found = queue.xreadgroup("workers", "worker", {"jobs": position}, count=1, block=1000)
    return found[0][1] if found else []


while True:
    # The position 0 gives the jobs that an earlier run has taken and not acknowledged.
    for number, job in take("0") or take(">"):
        if "value" in job:
            with database:
                database.execute("INSERT OR REPLACE INTO notes VALUES (:key, :value)", job)
        result = {} if "value" in job else dict(database.execute("SELECT key, value FROM notes"))
        queue.pipeline().xack("jobs", "workers", number).rpush(job["key"], json.dumps(result)).execute()
