"""A wrapper with `--files` around tests/files/puppet.py, and that program's clients."""

import contextlib
import json
import select
import socket
import sys

import pytest
from processes import PATIENCE_SECONDS, ROOT, until
from singleton_files import OUTER, Hosts

PREFIX = "outrigger.dev/files/job/"
# As in a pod, where the operator asks for the report.
SOCKET = "--socket={.socket}"


def puppet(directory, address):
    return [sys.executable, "-B", ROOT / "tests/files/puppet.py", directory, address]


class Client:
    def __init__(self, host, port=OUTER):
        self.socket = socket.create_connection((host.ip, port), PATIENCE_SECONDS)

    def send(self, code):
        self.socket.sendall(json.dumps(code).encode() + b"\n")
        return self

    def do(self, code):
        assert self.send(code).socket.recv(3) == b"ok\n"
        return self

    def is_waiting(self):
        return not select.select([self.socket], [], [], 0)[0]


@pytest.fixture(name="start")
def start_fixture(site):
    def start(*flags, **options):
        hosts = Hosts(site, puppet, "--ttl=60", *flags, **{"size": 1} | options)
        stack.enter_context(contextlib.closing(hosts))
        hosts.all[0].start()
        return hosts, hosts.all[0]

    with contextlib.ExitStack() as stack:
        yield start


def stop(host):
    host.wrapper.child.terminate()
    host.wrapper.child.wait()


def restart(hosts, host, prefix=()):
    token = hosts.leadership()[0]
    stop(host)
    host.start(prefix)
    return hosts.leader(after=token)


def blocked(host):
    return until("a reason to wait", lambda: host.report()["blocked"])


def write(name, content="'x'"):
    return f"with open({name!r}, 'w') as file: file.write({content})"
