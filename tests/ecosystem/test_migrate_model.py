"""Random migrations from a three-member etcd. Each run either fails and names a change that a client made, or leaves both stores equal.

MIGRATIONS sets the number of seeds, and FIRST the first one. The versions of etcd take turns.
"""

import contextlib
import os
import random
import signal
import subprocess
import threading

import pytest
from processes import PATIENCE_SECONDS, until
from servers import b64
from test_migrate import VERSIONS, write_randomly

FIRST = int(os.environ.get("FIRST", 1))
SEEDS = range(FIRST, FIRST + int(os.environ.get("MIGRATIONS", 12)))
HELD_LEASE, HELD_TTL = 7, 4
# What the command prints for each kind of change.
NAMED = {
    "put": '"late" was written',
    "delete": '"doomed" was deleted',
    "grant": "was granted",
    "revoke": "was revoked",
    "password": "a user, a password or a role",
    "role": "a user, a password or a role",
    "writer": '"counter" was written',
    "holder": 'was renewed, and holds "lock"',
}


class Client(threading.Thread):
    """Repeats one request until it is stopped. Requests fail during elections."""

    def __init__(self, request, seconds):
        super().__init__(daemon=True)
        self._request, self._seconds, self._stopped = request, seconds, threading.Event()
        self.start()

    def run(self):
        while not self._stopped.wait(self._seconds):
            with contextlib.suppress(OSError):
                self._request()

    def stop(self):
        self._stopped.set()
        self.join()


class World:
    def __init__(self, site, seed):
        self.site, self.draw = site, random.Random(seed)
        version = list(VERSIONS)[seed % len(VERSIONS)]
        self.cluster = site.etcd_cluster("--bcrypt-cost=4", program=VERSIONS[version]())
        self.etcd, self.members = self.draw.choice(self.cluster), site.members(self.draw.choice([1, 1, 3]))
        self.leases, self.password, self.made, self.runs = [], "first", set(), 0
        for name, password in ("root", "root"), ("app", self.password):
            self.etcd.call("auth/user/add", name=name, password=password)
        self.etcd.call("auth/user/grant", user="root", role="root")
        self.etcd.call("auth/role/add", name="reader")
        for lease, ttl in (HELD_LEASE, HELD_TTL), (8, 3000):
            self.etcd.call("lease/grant", ID=lease, TTL=ttl)
        self.etcd.put("lock", lease=HELD_LEASE)
        self.etcd.put("doomed")
        self.clients = {
            "holder": Client(lambda: self.cluster[1].renew(HELD_LEASE), HELD_TTL / 4),
            "writer": Client(lambda: self.cluster[2].put("counter"), 0.1),
        }
        self.work()

    def work(self):
        write_randomly([self.etcd], self.draw, self.leases, self.draw.randrange(40), leased=b"k/")

    def change(self, kind):
        self.made.add(kind)
        if kind == "password":
            self.password = "second"
        path, body = {
            "put": ("kv/put", {"key": b64("late")}),
            "delete": ("kv/deleterange", {"key": b64("doomed")}),
            "grant": ("lease/grant", {"ID": 9, "TTL": 3000}),
            "revoke": ("lease/revoke", {"ID": 8}),
            "password": ("auth/user/changepw", {"name": "app", "password": self.password}),
            "role": ("auth/user/grant", {"user": "app", "role": "reader"}),
        }[kind]
        self.etcd.call(path, **body)

    def elect(self):
        statuses = [server.call("maintenance/status") for server in self.cluster]
        ids = [status["header"]["member_id"] for status in statuses]
        leader = ids.index(statuses[0]["leader"])
        self.cluster[leader].call("maintenance/transfer-leadership", targetID=ids[leader - 1])
        for server in self.cluster:
            until("the new leader", server.revision)

    def migrate(self, *flags, event=None):
        """Runs the command, with an event at a random moment. Returns its exit code, its output, and whether its last check came after the event."""
        self.runs += 1
        command = self.site.start(f"run-{self.runs}", self.site.migration(self.etcd, self.members, "--yes", "--unheld-prefix=k/", *flags))
        is_before_check = False
        if event:
            with contextlib.suppress(subprocess.TimeoutExpired):
                command.child.wait(self.draw.choice([0.3, 2]) * self.draw.random())
            command.child.send_signal(signal.SIGINT if event == "interrupt" else signal.SIGSTOP)
            is_before_check = command.is_running() and self.members[0].phase() == "empty"
            if event == "election":
                self.elect()
            elif event != "interrupt":
                self.change(event)
            command.child.send_signal(signal.SIGCONT)
        code = command.child.wait(PATIENCE_SECONDS)
        print(f"--- run {self.runs} {flags} {event}: {code}\n{command.log()}")
        return code, command.log(), is_before_check

    def stop(self, name):
        self.clients.pop(name).stop()
        if name == "holder" and self.draw.random() < 0.5:
            self.etcd.call("lease/revoke", ID=HELD_LEASE)

    def assert_equal(self):
        """The stopped holder's lease expires in the two stores at different times."""
        assert not self.clients, "a client still uses etcd"
        copy = self.draw.choice(self.members)
        until("the member to serve", copy.revision)
        states = []
        for server in self.etcd, copy:
            keys = [kv for kv in server.keys() if kv["key"] != b64("lock")]
            leases = {lease: ttl for lease, ttl in server.leases().items() if lease != HELD_LEASE}
            states.append([keys, leases, server.call("auth/user/get", name="app").get("roles")])
        assert states[0] == states[1]
        assert "migration_problem" not in self.members[0].status()
        copy.call("auth/enable")
        assert copy.call("auth/authenticate", name="app", password=self.password)["token"]

    def assert_named(self, output):
        expected = [NAMED[kind] for kind in self.made | set(self.clients)]
        assert any(text in output for text in expected), f"none of {expected} is named"
        assert self.members[0].phase() == "empty" or self.members[0].status()["migration_problem"]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_run_succeeds_with_other_data(site, seed):
    world = World(site, seed)
    draw = world.draw
    try:
        for _ in range(draw.choice([0, 0, 1, 2])):
            event = draw.choice([None, "interrupt", "election"])
            assert world.migrate("--prepare", event=event)[0] == 0 or event == "interrupt"
            world.work()
            if draw.random() < 0.3:
                world.etcd.call("kv/compaction", revision=world.etcd.put("compacted"))
        for name in list(world.clients):
            if draw.random() < 0.75:
                world.stop(name)
        events = draw.sample(["interrupt", "election", *list(NAMED)[:6]], draw.randrange(3))
        finish(world, events)
    finally:
        for client in world.clients.values():
            client.stop()


def finish(world, events):
    """Runs the command as a user would, who stops the clients that it names, until it succeeds or cannot any more."""
    is_switched = False
    for _ in range(len(events) + 4):
        event = events.pop() if events else None
        code, output, is_before_check = world.migrate(event=event)
        if code == 0:
            assert not world.clients, "a client still uses etcd"
            is_switched = True
            # A change may have come after the run's last check. The next run must then find it.
            if is_before_check or event not in NAMED:
                return world.assert_equal()
        elif event != "interrupt" or code != -signal.SIGINT:
            world.assert_named(output)
            if "--accept" in output:
                assert is_switched or world.made & {"password", "role"}, "the copy could have been repaired"
                return None
            for name in [name for name in world.clients if NAMED[name] in output]:
                world.stop(name)
        else:
            # The signal may have come after the migration's end was recorded.
            is_switched |= world.members[0].phase() != "empty" and "migration_problem" not in world.members[0].status()
    raise AssertionError("the migration does not end")
