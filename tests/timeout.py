"""Runs a Rust test executable, and kills it when one of its tests takes too long: tests/timeout.py EXECUTABLE [ARGUMENT...]

The standard test harness has no timeout, so this follows its output. OUTRIGGER_TEST_TIMEOUT is the limit in seconds; 0 turns it off.
"""

from __future__ import annotations

import os
import re
import select
import signal
import subprocess
import sys
import time

DEFAULT_SECONDS = 900
POLL_SECONDS = 0.2
# The harness prints this once for each test that runs beside others. It does not say when such a test starts.
SLOW = re.compile(r"test (\S+) has been running for over (\d+) seconds")
# With one thread, the harness prints this when the test starts, and the result when it ends. With more, it prints both at the end.
NAMED = re.compile(r"test (\S+)(?: - should panic)? \.\.\. ")
RESULT = re.compile(r"(?:^|\.\.\. )(?:ok|FAILED|ignored)\b")


class Running:
    """The start times of the tests that are known to be running."""

    def __init__(self) -> None:
        self.started: dict[str, float] = {}
        self._last_named = ""
        self._partial = ""

    def read(self, text: str, now: float) -> None:
        *lines, self._partial = (self._partial + text).split("\n")
        for line in [*lines, self._partial]:
            if slow := SLOW.search(line):
                self.started[slow[1]] = now - int(slow[2])
            elif named := NAMED.search(line):
                # Only one test at a time is between its name and its result.
                if named[1] != self._last_named:
                    self.started.pop(self._last_named, None)
                self._last_named = named[1]
                self.started.setdefault(named[1], now)
            if RESULT.search(line):
                self.started.pop(self._last_named, None)

    def overdue(self, limit: int, now: float) -> list[str]:
        return [name for name, start in self.started.items() if now - start > limit]


def follow(command: list[str], limit: int) -> int:
    child = subprocess.Popen(command, stdout=subprocess.PIPE)
    assert child.stdout
    # Ctrl-C reaches the child too, and its exit ends this script.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: child.terminate())
    running = Running()
    while True:
        # A process that a test has started may keep the pipe open after the executable has exited.
        has_exited = child.poll() is not None
        if select.select([child.stdout], [], [], 0 if has_exited else POLL_SECONDS)[0]:
            output = os.read(child.stdout.fileno(), 65536)
            if not output:
                break
            sys.stdout.buffer.write(output)
            sys.stdout.flush()
            running.read(output.decode(errors="replace"), time.monotonic())
        elif has_exited:
            break
        if overdue := running.overdue(limit, time.monotonic()):
            child.kill()
            child.wait()
            for name in overdue:
                print(f"\ntest {name} TIMED OUT after {limit} s; OUTRIGGER_TEST_TIMEOUT sets the limit", flush=True)
            return 1
    status = child.wait()
    if status < 0:
        print(f"\n{command[0]} was killed by {signal.Signals(-status).name}", flush=True)
        return 128 - status
    return status


def main() -> None:
    command = sys.argv[1:]
    limit = os.environ.get("OUTRIGGER_TEST_TIMEOUT", str(DEFAULT_SECONDS))
    if not re.fullmatch("[0-9]+", limit):
        sys.exit(f'invalid OUTRIGGER_TEST_TIMEOUT "{limit}": expected seconds, or 0 for no limit')
    # Other formats do not name the tests that end.
    if int(limit) == 0 or any(re.match("-q$|--quiet$|--format", argument) for argument in command):
        os.execvp(command[0], command)
    sys.exit(follow(command, int(limit)))


if __name__ == "__main__":
    main()
