"""What `make demo` shows: a SQLite program loses its host under writes, and continues on a standby with every acknowledged row.

    demo.py OUTRIGGER

Each of the three hosts is a loopback address with a directory, a member, and `outrigger elect` around examples/guestbook.py.
OUTRIGGER_LOOPBACK and OUTRIGGER_DEMO_DIR move them. With CI set, the demo ends by itself.
"""

import ctypes
import fcntl
import http.client
import ipaddress
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

CLIENT_PORT, PEER_PORT, HTTP_PORT, GATE_PORT, PROGRAM_PORT = 2379, 2380, 2381, 18080, 18081
TIMEOUT_SECONDS = 60
ROWS_BEFORE_THE_LOSS = 100
ROWS_AFTER_THE_LOSS = 20
PR_SET_PDEATHSIG = 1
# Only a directory with this file is deleted.
MARKER = "made-by-the-demo"
OUTRIGGER = sys.argv[1]
LOOPBACK = os.environ.get("OUTRIGGER_LOOPBACK") or "127.0.1.0/24"
DIRECTORY = Path(os.environ.get("OUTRIGGER_DEMO_DIR") or ".outrigger/demo").absolute()


def heading(text):
    print(f"\n\033[1m{text}\033[0m" if sys.stdout.isatty() else f"\n{text}")


def fail(problem):
    sys.exit(f"demo failed: {problem}. The logs are in {DIRECTORY}/host-*/")


def end_with_the_demo():
    """Makes the kernel kill this child process if the demo is killed."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


class Host:
    def __init__(self, number, ip):
        self.name, self.ip = f"host-{number}", ip
        self.directory = DIRECTORY / self.name
        self.processes = {}

    def start(self, role, *arguments):
        with open(self.directory / f"{role}.log", "a") as log:
            # In a session of its own, a process does not get the terminal's Ctrl-C, so the demo can stop them in order.
            self.processes[role] = subprocess.Popen(
                [OUTRIGGER, *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, preexec_fn=end_with_the_demo
            )

    def start_member(self, hosts):
        ports = {"client": CLIENT_PORT, "peer": PEER_PORT, "http": HTTP_PORT}
        flags = [f"--listen-{name}={self.ip}:{port}" for name, port in ports.items()]
        flags += [f"--name={self.name}", f"--data-dir={self.directory / 'member'}", f"--advertise-peer={self.ip}:{PEER_PORT}"]
        flags += [f"--peers={','.join(host.ip for host in hosts)}", f"--cluster-size={len(hosts)}"]
        self.start("member", "run", *flags, *(["--found"] if self is hosts[0] else []))

    def start_program(self):
        files = self.directory / "files"
        flags = [f"--endpoint={self.ip}:{CLIENT_PORT}", f"--value={self.name}", "--ttl=3"]
        flags += [f"--files={files}", f"--gate={self.ip}:{GATE_PORT}:{PROGRAM_PORT}"]
        program = [sys.executable, "examples/guestbook.py", files, self.ip, str(PROGRAM_PORT)]
        self.start("program", "elect", "guestbook", *flags, "--", *program)

    def stop(self, role, how):
        if process := self.processes.pop(role, None):
            process.send_signal(how)
            process.wait()

    def lose(self):
        # The member goes first, so that nothing on this host can resign from the election.
        self.stop("member", signal.SIGKILL)
        self.stop("program", signal.SIGKILL)
        shutil.rmtree(self.directory / "files", ignore_errors=True)

    def command(self, *arguments):
        """The output of an `outrigger` command against this host's member, or None if it fails."""
        done = subprocess.run([OUTRIGGER, f"--endpoint={self.ip}:{CLIENT_PORT}", *arguments], capture_output=True, text=True)
        return done.stdout if done.returncode == 0 else None

    def request(self, method):
        """The row numbers in the guestbook's response, or None if this host does not respond."""
        connection = http.client.HTTPConnection(self.ip, GATE_PORT, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, "/", "hello" if method == "POST" else None)
            return [int(number) for number in connection.getresponse().read().split()]
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()


def first_response(what, hosts, attempt):
    """Tries each host until one responds, and returns it with its response."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        for host in hosts:
            for role, process in list(host.processes.items()):
                if process.poll() is not None and role in host.processes:
                    log = (host.directory / f"{role}.log").read_text(errors="replace").splitlines()
                    fail("\n".join([f"the {role} of {host.name} has ended:", *log[-5:]]))
            if (response := attempt(host)) is not None:
                return host, response
        time.sleep(0.02)
    fail(f"waited {TIMEOUT_SECONDS} s for {what}")


def insert(hosts):
    host, [number] = first_response("the guestbook", hosts, lambda host: host.request("POST"))
    return host, number


def show_failover(hosts):
    heading("1. A web server with a SQLite file runs on one of three hosts. It knows nothing of Outrigger")
    for host in hosts:
        host.start_member(hosts)
    for host in hosts:
        first_response("the cluster", [host], lambda host: host.command("get", "demo/hello"))
        host.start_program()
    print(f"each host runs: outrigger elect guestbook --files DIR --gate {GATE_PORT}:{PROGRAM_PORT} -- python3 examples/guestbook.py")
    lost, number = insert(hosts)
    acknowledged = [number] + [insert([lost])[1] for _ in range(ROWS_BEFORE_THE_LOSS - 1)]
    print(f"{lost.name} runs the program, and has acknowledged {len(acknowledged)} rows")

    heading(f"2. {lost.name} is lost while the client keeps writing: kill -9 of its processes, and its SQLite file is deleted")
    loss = threading.Thread(target=lost.lose)
    loss.start()
    while True:
        sent = time.monotonic()
        standby, number = insert(hosts)
        if standby is not lost:
            break
        acknowledged.append(number)
    print(f"{standby.name} has taken over after {time.monotonic() - sent:.1f} s")
    loss.join()
    before = len(acknowledged)
    acknowledged += [number] + [insert([standby])[1] for _ in range(ROWS_AFTER_THE_LOSS - 1)]
    _, stored = first_response("the rows", [standby], lambda host: host.request("GET"))
    # SQLite would give the number of a lost row to a later one.
    if len(set(acknowledged)) < len(acknowledged) or not set(acknowledged) <= set(stored):
        fail("an acknowledged row is lost")
    print(f"it has all {before} rows that {lost.name} acknowledged, and has taken {len(acknowledged) - before} more")
    return lost, standby


def show_keys(hosts, lost, standby):
    heading(f"3. The same members serve the etcd API. {lost.name} returns, and catches up")
    first_response("a write", [standby], lambda host: host.command("put", "demo/hello", "world"))
    print(f"through {standby.name}: outrigger put demo/hello world")
    lost.start_member(hosts)
    _, found = first_response("a read", [lost], lambda host: host.command("get", "demo/hello"))
    if found.split() != ["demo/hello", "world"]:
        fail(f"{lost.name} has read {found!r}")
    print(f"through {lost.name}: outrigger get demo/hello prints {found.split()[1]}")
    lost.start_program()


def claim(hosts):
    """Refuses to disturb another cluster, then clears the hosts' directories. Returns the lock on their parent."""
    for host in hosts:
        for port in (CLIENT_PORT, PEER_PORT, HTTP_PORT, GATE_PORT, PROGRAM_PORT):
            with socket.socket() as probe:
                if probe.connect_ex((host.ip, port)) == 0:
                    sys.exit(
                        f"demo: {host.ip}:{port} is in use: stop what listens there, such as another demo, "
                        "or set OUTRIGGER_LOOPBACK=127.0.2.0/24 and OUTRIGGER_DEMO_DIR"
                    )
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    # `outrigger-local` locks its directory with the same file.
    lock = open(DIRECTORY / "runner.lock", "a")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit(f"demo: a running cluster uses {DIRECTORY}: stop it, or set OUTRIGGER_DEMO_DIR")
    for host in hosts:
        if (host.directory / MARKER).exists():
            shutil.rmtree(host.directory)
        elif host.directory.exists():
            sys.exit(f"demo: {host.directory} was not made by the demo: move it, or set OUTRIGGER_DEMO_DIR")
        host.directory.mkdir()
        (host.directory / MARKER).touch()
    return lock


def addresses():
    try:
        network = ipaddress.IPv4Network(LOOPBACK)
    except ValueError:
        network = None
    if network is None or not network.is_loopback or network.prefixlen != 24:
        sys.exit(f'demo: invalid OUTRIGGER_LOOPBACK "{LOOPBACK}": expected 256 loopback addresses, such as 127.0.2.0/24')
    return [str(network[number]) for number in (1, 2, 3)]


def main():
    sys.stdout.reconfigure(line_buffering=True)
    for ending in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, lambda number, _frame: sys.exit(128 + number))
    hosts = [Host(number, ip) for number, ip in enumerate(addresses())]
    try:
        lock = claim(hosts)
    except OSError as error:
        sys.exit(f"demo: cannot use {DIRECTORY} ({error.strerror}): set OUTRIGGER_DEMO_DIR to another directory")
    with lock:
        try:
            lost, standby = show_failover(hosts)
            show_keys(hosts, lost, standby)
            if os.environ.get("CI"):
                heading("The demo is over")
                return
            heading("It stays up until Ctrl-C. To try it from another terminal:")
            print(f"  curl -d hello http://{standby.ip}:{GATE_PORT}/    # adds a row, and prints its number")
            print(f"  {Path('target/bin/outrigger').absolute()} status --endpoint {standby.ip}:{CLIENT_PORT}")
            print(f"The data and the logs are in {DIRECTORY}")
            signal.signal(signal.SIGINT, lambda _number, _frame: sys.exit())
            signal.pause()
        finally:
            # A wrapper needs the members to resign.
            for role in ("program", "member"):
                for host in hosts:
                    host.stop(role, signal.SIGTERM)


if __name__ == "__main__":
    main()
