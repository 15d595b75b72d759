"""The last step of the demo: examples/guestbook.py runs with a standby, and its host is killed while it takes writes.

    demo_files.py OUTRIGGER DIRECTORY IP IP
"""

import http.client
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

GATE_PORT, PROGRAM_PORT = 18080, 18081
TIMEOUT_SECONDS = 60


def start(outrigger, directory, ip):
    files = directory / f"guestbook-{ip}"
    flags = [f"--endpoint={ip}:2379", f"--value={ip}", "--ttl=3", f"--files={files}", f"--gate={ip}:{GATE_PORT}:{PROGRAM_PORT}"]
    program = [sys.executable, "examples/guestbook.py", files, ip, str(PROGRAM_PORT)]
    with open(directory / f"guestbook-{ip}.log", "w") as log:
        return subprocess.Popen([outrigger, "elect", "guestbook", *flags, "--", *program], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def request(ips, method):
    """Tries each address until one responds, and returns it with the numbers in the response."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        for ip in ips:
            try:
                connection = http.client.HTTPConnection(ip, GATE_PORT, timeout=TIMEOUT_SECONDS)
                connection.request(method, "/", "hello" if method == "POST" else None)
                return ip, [int(number) for number in connection.getresponse().read().split()]
            except (OSError, http.client.HTTPException):
                time.sleep(0.02)
    sys.exit("demo failed: the guestbook does not respond; see its logs, guestbook-*.log")


def main(outrigger, directory, *ips):
    wrappers = {ip: start(outrigger, Path(directory), ip) for ip in ips}
    try:
        leader, acknowledged = request(ips, "POST")
        print(f"it runs on {leader}, under: outrigger elect guestbook --files DIR --gate {GATE_PORT}:{PROGRAM_PORT} -- python3 guestbook.py")
        threading.Timer(1, wrappers[leader].kill).start()
        ip = leader
        while ip == leader:
            sent = time.monotonic()
            ip, numbers = request([leader, *(other for other in ips if other != leader)], "POST")
            acknowledged += numbers
        shutil.rmtree(Path(directory, f"guestbook-{leader}"))
        print(f"kill -9 of its leader after {len(acknowledged) - 1} acknowledged rows; {ip} took the next after {time.monotonic() - sent:.1f} s")
        # A lost row's number would be given out again.
        if len(set(acknowledged)) < len(acknowledged) or not set(acknowledged) <= set(request([ip], "GET")[1]):
            sys.exit("demo failed: an acknowledged row is lost")
        print("the standby, which began with an empty directory, has every one of them")
    finally:
        for wrapper in wrappers.values():
            wrapper.terminate()
            wrapper.wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
