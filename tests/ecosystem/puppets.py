"""A wrapper with `--files` around tests/files/puppet.py, and that program's clients."""

import contextlib
import json
import select
import socket
import sys

import pytest
from processes import PATIENCE_SECONDS, ROOT, until
from servers import b64
from singleton_files import OUTER, Host, Hosts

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


def another(hosts, number=2, **replacements):
    """One more candidate for the same member. Its command has these words replaced."""
    first = hosts.all[0]
    host = Host(hosts, first.member)
    host.ip = f"{first.ip.rsplit('.', 1)[0]}.{200 + number}"
    host.directory, host.socket = hosts.site.folder / f"files-{host.ip}", hosts.site.folder / f"{host.ip}.socket"
    own_command = host.elect
    replacements[f"--endpoint={host.ip}:2379"] = f"--endpoint={first.ip}:2379"
    host.elect = lambda: [replacements.get(str(word), word) for word in own_command()]
    return host


def forge(member, key, value=None):
    """Writes or deletes a key of the files as a wrapper would, because a member refuses that to other clients. Both are in base64."""
    (head,) = member.call("kv/range", key=b64(f"{PREFIX}head")).get("kvs", [{"mod_revision": 0}])
    change = {"request_delete_range": {"key": key}} if value is None else {"request_put": {"key": key, "value": value}}
    unchanged = {"key": b64(f"{PREFIX}head"), "target": "MOD", "mod_revision": head["mod_revision"]}
    assert member.call("kv/txn", compare=[unchanged], success=[change])["succeeded"]


def blocked(host):
    return until("a reason to wait", lambda: host.report()["blocked"])


def write(name, content="'x'"):
    return f"with open({name!r}, 'w') as file: file.write({content})"
