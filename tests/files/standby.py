"""A standby that is killed, frozen and tampered with while it follows a leader's files, and that takes over in the end."""

import contextlib
import os
import random
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path

TIMEOUT_SECONDS = 120


def tamper(directory: Path, rng: random.Random) -> None:
    """Changes one path as a command of `kubectl exec` might. The wrapper may be changing it too."""
    with contextlib.suppress(OSError, IndexError):
        path = rng.choice(sorted(path for path in directory.rglob("*") if ".outrigger" not in path.parts and not path.is_symlink()))
        kind = rng.choice(["overwrite", "overwrite", "add", "remove", "rename", "chmod", "attribute", "time"])
        if kind == "overwrite":
            with path.open("r+b") as file:
                file.seek(rng.randint(0, path.stat().st_size))
                file.write(rng.randbytes(100))
        elif kind == "add":
            path.with_name("foreign").write_text("foreign")
        elif kind == "remove":
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        elif kind == "rename":
            path.rename(path.with_name("renamed"))
        elif kind == "attribute":
            os.setxattr(path, rng.choice(["user.a", "user.foreign"]), b"foreign")
        elif kind == "time":
            os.utime(path, (1, 1))
        else:
            path.chmod(0o711)


class Standby:
    def __init__(self, outrigger: str, endpoint: str, election: str, folder: Path, seed: int) -> None:
        self.directory, self.started, self.is_done = folder / "standby", folder / "standby-has-started", threading.Event()
        self.dismiss = [outrigger, f"--endpoint={endpoint}", "del", "--prefix", f"{election}/"]
        flags = [f"--endpoint={endpoint}", "--ttl=60", f"--files={self.directory}"]
        self.command = [outrigger, "elect", election, *flags, "--", "sh", "-c", 'touch "$0" && exec sleep 600', str(self.started)]
        self.wrapper = subprocess.Popen(self.command)
        self.thread = threading.Thread(target=self.disturb, args=(random.Random(seed),), daemon=True)
        self.thread.start()

    def disturb(self, rng: random.Random) -> None:
        while not self.is_done.wait(rng.uniform(0, 0.7)):
            fault = rng.choice(["kill", "freeze", "tamper", "tamper"])
            if fault == "kill":
                self.wrapper.kill()
                self.wrapper.wait()
                self.wrapper = subprocess.Popen(self.command)
            elif fault == "freeze":
                self.wrapper.send_signal(signal.SIGSTOP)
                self.is_done.wait(rng.uniform(0, 1))
                self.wrapper.send_signal(signal.SIGCONT)
            else:
                tamper(self.directory, rng)

    def take_over(self) -> None:
        """Returns when its program runs. The leader must be dead."""
        self.is_done.set()
        self.thread.join()
        subprocess.run(self.dismiss, check=True, capture_output=True)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not self.started.exists():
            assert self.wrapper.poll() is None and time.monotonic() < deadline, "the standby did not take over"
            time.sleep(0.02)

    def close(self) -> None:
        self.is_done.set()
        self.thread.join()
        self.wrapper.kill()
        self.wrapper.wait()
