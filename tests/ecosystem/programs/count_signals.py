"""Commits rows to SQLite until it has handled this many signals: count_signals.py COUNT

Python installs its handlers without SA_RESTART, and SQLite reports some interrupted calls as I/O errors.
"""

import os
import signal
import sqlite3
import sys

SIGNALS = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM)
handled = rounds = 0


def count(*_: object) -> None:
    global handled
    handled += 1


database = sqlite3.connect("rounds.db", isolation_level=None)
database.execute("PRAGMA journal_mode = PERSIST")
database.execute("CREATE TABLE rounds (number INTEGER)")
for number in SIGNALS:
    signal.signal(number, count)
print(f"began {os.getpid()}", flush=True)
while handled < int(sys.argv[1]):
    rounds += 1
    # Only some commits sync, because the disk would otherwise decide how long the test takes.
    database.execute(f"PRAGMA synchronous = {'OFF' if rounds % 200 else 'FULL'}")
    database.execute("INSERT INTO rounds VALUES (?)", (rounds,))
# Python resets its handlers when it exits.
signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
print(f"handled {handled} in {rounds} rounds")
