"""Runs program.py under `outrigger elect --files`, and compares the stored files with its state after every response.

    model.py OUTRIGGER ENDPOINT FOLDER SEED STEPS LARGE_BYTES

The gate and the program listen on the endpoint's loopback address. It needs only the standard library, because `make test` runs it.
"""

import contextlib
import json
import os
import random
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

import program

TIMEOUT_SECONDS = 120


class Run:
    """A wrapper with a new directory, and a connection through its gate."""

    def __init__(self, outrigger, endpoint, directory, election, large):
        host, _ = endpoint.rsplit(":", 1)
        with socket.create_server((host, 0)) as first, socket.create_server((host, 0)) as second:
            outer, inner = first.getsockname()[1], second.getsockname()[1]
        flags = [f"--endpoint={endpoint}", "--ttl=60", f"--files={directory}", f"--gate={host}:{outer}:{inner}"]
        flags += ["--gate-only"] * ("OUTRIGGER_TEST_GATE_ONLY" in os.environ)
        command = [sys.executable, Path(program.__file__).resolve(), directory, f"{host}:{inner}", large]
        self.wrapper = subprocess.Popen([outrigger, "elect", election, *flags, "--", *command])
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            with contextlib.suppress(OSError):
                socket.create_connection((host, inner)).close()
                break
            assert self.wrapper.poll() is None and time.monotonic() < deadline, "the program did not start"
            time.sleep(0.02)
        self.stream = socket.create_connection((host, outer), TIMEOUT_SECONDS).makefile("rw")

    def ask(self, seed):
        print(seed, file=self.stream, flush=True)
        return json.loads(self.stream.readline())


def compare(export, response):
    assert program.digest_of_files(export) == response["files"], "the files differ"
    for name in [*program.DATABASES, *program.BUSY]:
        path = export / name
        is_expected = name in response["databases"] or name in program.BUSY
        assert path.exists() == is_expected, f"{name} is {'missing' if is_expected else 'left'}"
        if not is_expected:
            continue
        assert not any(Path(f"{path}{suffix}").exists() for suffix in program.SUFFIXES[1:]), f"{name} has a WAL or a journal"
        with contextlib.closing(program.connect(path)) as connection:
            assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)], name
            if name in program.BUSY:
                assert program.busy_counter(path) >= response["busy"][name], f"{name} lacks a commit"
            else:
                assert program.digest_of_database(connection) == response["databases"][name], f"{name} differs"


def main(outrigger, endpoint, folder, seed, steps, large):
    folder, election, rng = Path(folder, f"seed-{seed}"), f"model-{seed}", random.Random(seed)
    export, run, history = folder / "export", None, []

    def outrigger_command(*words):
        subprocess.run([outrigger, f"--endpoint={endpoint}", "--timeout=60s", *words], check=True, capture_output=True)

    try:
        for step in range(int(steps)):
            run = run or Run(outrigger, endpoint, folder / f"run-{step}", election, large)
            response = run.ask(f"{seed}/{step}")
            history.append(response["done"])
            # Whatever was not stored before the response is lost now.
            if rng.random() < 0.1:
                run.wrapper.kill()
                run.wrapper.wait()
                run = None
                outrigger_command("del", "--prefix", f"{election}/")
                history.append("kill")
            outrigger_command("files", "export", f"--election={election}", export)
            compare(export, response)
            shutil.rmtree(export)
    except BaseException:
        print(f"seed {seed} failed after {history[-6:]}", file=sys.stderr)
        raise
    finally:
        if run:
            run.wrapper.kill()
            run.wrapper.wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
