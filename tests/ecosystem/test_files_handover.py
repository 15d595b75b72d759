"""A planned handover of `outrigger elect --files --gate` is a pause: no new connection fails, and no request runs twice."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from election import container, direct, hook
from processes import holds, until
from puppets import SOCKET, Client, puppet, restart

UNTIL_RELEASED = "open('asked', 'w').close()\nwhile not os.path.exists('../release'): time.sleep(0.01)"


class Visitors:
    """Each request appends its number to a file, on a new connection to `host`. A new one begins every 20 ms."""

    def __init__(self, host):
        self.host, self.visits, self.is_over = host, [], threading.Event()
        self.pool = ThreadPoolExecutor(500)
        self.sender = self.pool.submit(self.send)

    def send(self):
        for number in itertools.count():
            self.visits.append(self.pool.submit(self.visit, self.host, number))
            if self.is_over.wait(0.02):
                return

    @staticmethod
    def visit(host, number):
        client = Client(host)
        with client.socket:
            client.do(f"with open('visits', 'a') as file: file.write('{number}\\n')")

    def after(self, count):
        """Waits for this many further visitors, and returns the last."""
        index = len(self.visits) + count
        return until("more visitors", lambda: self.visits[index:])[0]

    def close(self):
        self.is_over.set()
        self.sender.result()
        self.pool.shutdown(wait=False)

    def check(self, hosts):
        self.close()
        failures = [repr(visit.exception()) for visit in self.visits if visit.exception()]
        assert not failures, f"{len(failures)} of {len(self.visits)} have failed: {set(failures)}"
        assert sorted(map(int, (hosts.export() / "visits").read_text().split())) == list(range(len(self.visits)))


def join(hosts, host, script, prefix=()):
    """Starts a standby, whose program runs a script first."""
    host.command = lambda *words: ["sh", "-c", f'cd {hosts.site.folder}; {script}; exec "$@"', "sh", *puppet(*words)]
    host.start(prefix)
    until("a standby", lambda: len(hosts.candidates()) == 2)


def as_in_pod(start, **fields):
    """A leader, a host that has no wrapper yet, and the prefix of a wrapper's command."""
    hosts, old = start(SOCKET, size=2)
    prefix = ["env", *map("=".join, container(**fields).items())]
    until("the first run", old.is_serving)
    old.wrapper.child.terminate()
    old.wrapper.child.wait()
    old.start(prefix)
    until("a run with phases", lambda: hosts.election()[1] == f"{old.ip} verified" and old.is_serving())
    return hosts, old, hosts.all[1], prefix


@pytest.mark.gate
def test_a_stopped_leader_finishes_its_requests_and_passes_new_ones_on_until_clients_have_moved(start, site):
    hosts, old = start(size=2)
    hosts.leader()
    new = hosts.all[1]
    join(hosts, new, "touch started; while [ ! -e listen ]; do sleep 0.01; done")
    with contextlib.closing(Visitors(old)) as visitors:
        _idle, slow = Client(old).do(""), Client(old).send(UNTIL_RELEASED)
        until("the slow request", (old.directory / "asked").exists)
        old.wrapper.child.terminate()
        visitors.after(10)
        (site.folder / "release").touch()
        until("the successor's program", (site.folder / "started").exists)
        visitors.after(10)
        (site.folder / "listen").touch()
        until("the successor to serve", new.is_serving)
        visitors.after(10).exception()
        visitors.host = new
        assert old.wrapper.child.wait(8) == 143
        visitors.check(hosts)
    assert slow.socket.recv(3) == b"ok\n"


@pytest.mark.parametrize("has_probe", [pytest.param(True, marks=pytest.mark.gate), False])
def test_clients_wait_while_a_new_version_starts_and_reach_the_old_one_when_it_fails(start, site, has_probe):
    """Without a probe the new version counts as ready at once, so its gate gets the clients and must give them back."""
    probe = {"command": ["test", "!", "-e", f"{site.folder}/started"], "period": 1, "timeout": 5, "successes": 1, "delay": 1}
    hosts, old, new, prefix = as_in_pod(start)
    prefix = ["env", *map("=".join, container(readiness=probe).items())] if has_probe else prefix
    join(hosts, new, "touch started; while [ ! -e fail ]; do sleep 0.01; done; exit 3", prefix)
    with contextlib.closing(Visitors(old)) as visitors:
        visitors.after(3).result()
        direct(old.socket, {"Requeue": hosts.election()[0]})
        until("the new version", (site.folder / "started").exists)
        waiting = visitors.after(1)
        visitors.after(25)
        assert not waiting.done()
        (site.folder / "fail").touch()
        visitors.after(3).exception()
        visitors.check(hosts)
    assert hosts.election()[1] == f"{old.ip} verified"
    assert has_probe or new.wrapper.child.wait(20) == 3


def test_the_prestop_hook_waits_for_a_request_but_only_for_a_bounded_time(start, site):
    _, old, _, _ = as_in_pod(start)
    slow = Client(old).send(UNTIL_RELEASED)
    until("the slow request", (old.directory / "asked").exists)
    with ThreadPoolExecutor() as pool:
        stop = pool.submit(hook, "ask", old.socket, "stop", "--", "echo", "ran")
        holds("a hook that waits", lambda: not stop.done(), 3.5)
        assert stop.result().stdout == "ran\n"
    assert slow.is_waiting()
    old.wrapper.child.terminate()
    assert old.wrapper.child.wait(3) == 143, "there is no successor to wait for"


def test_a_former_leader_leaves_after_its_grace_period_although_clients_keep_coming(start):
    hosts, old, new, prefix = as_in_pod(start, graceSeconds=2)
    join(hosts, new, "true", prefix)
    with contextlib.closing(Visitors(old)):
        old.wrapper.child.terminate()
        assert old.wrapper.child.wait(15) == 143


def test_a_program_that_waits_for_its_connections_to_close_does_not_stall_the_handover(start):
    hosts, old = start(size=2)
    old.command = lambda *words: ["sh", "-c", 'trap "" TERM; exec "$@"', "sh", *puppet(*words)]
    restart(hosts, old)
    new = hosts.all[1]
    join(hosts, new, "true")
    exit_on_close = "open('asked', 'w').close()\ntry: client.recv(1)\nfinally: os._exit(0)"
    lingering = Client(old).send(exit_on_close)
    until("the request", (old.directory / "asked").exists)
    token = hosts.election()[0]
    old.wrapper.child.terminate()
    assert hosts.leader(after=token) is new
    with pytest.raises(ConnectionResetError):
        lingering.socket.recv(1)
