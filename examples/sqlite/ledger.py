"""Account balances in a replicated SQLite database. A restarted process continues from its file.

    curl HOST:8080 -H 'Idempotency-Key: 1' -d '{"to": "ann", "amount": 100}'
    curl HOST:8080 -H 'Idempotency-Key: 2' -d '{"from": "ann", "to": "bob", "amount": 30}'
    curl HOST:8080
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import sqlite3
from collections.abc import Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import BinaryIO

import outrigger

MAX_BALANCE = 10**15
MAX_BODY_BYTES = 1024
ACCOUNTS = "CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL, updated_millis INTEGER NOT NULL)"
SCHEMA = f"""
    PRAGMA journal_mode = WAL;
    -- A power failure may undo the last transactions. Each one includes its position, so the member sends those commands again.
    PRAGMA synchronous = NORMAL;
    {ACCOUNTS};
    CREATE TABLE IF NOT EXISTS outrigger_records (key BLOB PRIMARY KEY, value BLOB NOT NULL);
"""


def parse_transfer(command: bytes) -> tuple[str | None, str, int] | None:
    """Returns the source (None for a deposit), the target and the amount, or None if the command is invalid."""
    try:
        transfer = json.loads(command)
        source, target, amount = transfer.get("from"), transfer["to"], transfer["amount"]
    except (ValueError, RecursionError, AttributeError, KeyError):
        return None
    names = [target] if source is None else [source, target]
    are_names_valid = all(isinstance(name, str) and re.fullmatch(r"[a-z0-9-]{1,64}", name) for name in names)
    return (source, target, amount) if are_names_valid and source != target and type(amount) is int and 0 < amount <= MAX_BALANCE else None


class Ledger(outrigger.Durable):
    """sqlite3 opens a transaction at the first write, and only `commit` ends it."""

    def __init__(self) -> None:
        directory = os.environ.get("DATA_DIR", ".")
        os.makedirs(directory, exist_ok=True)
        self.db = sqlite3.connect(os.path.join(directory, "ledger.db"))
        self.db.executescript(SCHEMA)

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        # A refusal is a result. A disk error is not caught: it affects only this replica, which has to restart.
        transfer = parse_transfer(command)
        if transfer is None:
            return b'{"error": "send {from, to, amount}: different names of a-z, 0-9 and -, and a positive integer; omit from to deposit"}'
        source, target, amount = transfer
        balances = {target: self.balance(target) + amount}
        if source is not None:
            balances[source] = self.balance(source) - amount
        if not all(0 <= balance <= MAX_BALANCE for balance in balances.values()):
            return b'{"error": "a balance would become negative or too large"}'
        self.db.executemany("REPLACE INTO accounts VALUES (?, ?, ?)", [(*account, context.time_millis) for account in balances.items()])
        return json.dumps({"balances": balances}).encode()

    def balance(self, name: str) -> int:
        row = self.db.execute("SELECT balance FROM accounts WHERE name = ?", (name,)).fetchone()
        return row[0] if row else 0

    def balances(self) -> dict[str, int]:
        return dict(self.db.execute("SELECT name, balance FROM accounts ORDER BY name"))

    def lines(self) -> Iterator[bytes]:
        # Rows, because database files with equal contents can differ in their bytes.
        return (json.dumps(row).encode() + b"\n" for row in self.db.execute("SELECT * FROM accounts ORDER BY name"))

    def digest(self) -> bytes:
        digest = hashlib.sha256()
        for line in self.lines():
            digest.update(line)
        return digest.digest()

    def save_to(self, writer: BinaryIO) -> None:
        writer.writelines(self.lines())

    def load_from(self, reader: BinaryIO) -> None:
        self.reset()
        self.db.executemany("INSERT INTO accounts VALUES (?, ?, ?)", map(json.loads, reader))

    def reset(self) -> None:
        """After a restore, the file may have the tables and columns of a later build."""
        # sqlite3 opens no transaction for a change of the schema.
        if not self.db.in_transaction:
            self.db.execute("BEGIN")
        own = "type IN ('table', 'view') AND name != 'outrigger_records' AND name NOT GLOB 'sqlite_*'"
        for (drop,) in self.db.execute(f"""SELECT printf('DROP %s IF EXISTS "%w"', type, name) FROM sqlite_master WHERE {own}""").fetchall():
            self.db.execute(drop)
        self.db.execute(ACCOUNTS)

    def records(self) -> dict[bytes, bytes]:
        return dict(self.db.execute("SELECT key, value FROM outrigger_records"))

    def commit(self, records: Mapping[bytes, bytes | None], is_new: bool) -> None:
        if is_new:
            self.db.execute("DELETE FROM outrigger_records")
        for key, value in records.items():
            if value is None:
                self.db.execute("DELETE FROM outrigger_records WHERE key = ?", (key,))
            else:
                self.db.execute("REPLACE INTO outrigger_records VALUES (?, ?)", (key, value))
        self.db.commit()


class Handler(BaseHTTPRequestHandler):
    timeout = 30

    def do_GET(self) -> None:
        try:
            self.respond(200, ledger.read(Ledger.balances))
        except TimeoutError as error:
            self.respond(503, {"error": str(error)})

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "")
        if not re.fullmatch(r"[0-9]{1,4}", length) or int(length) > MAX_BODY_BYTES:
            return self.respond(400, {"error": f"send a body of at most {MAX_BODY_BYTES} bytes, with a Content-Length"})
        command = self.rfile.read(int(length))
        try:
            result = json.loads(ledger.propose(command, self.headers.get("Idempotency-Key")))
        except outrigger.ResultLost:
            self.respond(410, {"error": "this request was processed, but its result is no longer available"})
        except (TimeoutError, outrigger.OutcomeUnknown) as error:
            self.respond(503, {"error": f"retry with the same Idempotency-Key: {error}"})
        except ValueError as error:
            self.respond(400, {"error": str(error)})
        else:
            self.respond(400 if "error" in result else 200, result)

    def respond(self, status: int, body: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode() + b"\n")


if __name__ == "__main__":
    ledger = outrigger.start(Ledger)
    ThreadingHTTPServer((os.environ.get("POD_IP", ""), 8080), Handler).serve_forever()
