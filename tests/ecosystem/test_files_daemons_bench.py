"""What it costs a program under the wrapper to change its user. It needs a release build in OUTRIGGER_BIN."""

import statistics
import sys
import time

import pytest
from election import needs_root
from files_daemons import (  # noqa: F401
    KEEP_DUMPABLE,
    USER,
    is_dumpable,
    public_site_fixture,
    root_container,
    status,
    workers,
)
from puppets import Client, puppet
from singleton_files import Hosts
from test_files_bench import ROUNDS

pytestmark = [pytest.mark.benchmark, needs_root]
COMMITS_PER_ROUND = 40
DROP_ROOT = f"import pwd; user = pwd.getpwnam({USER!r}); os.chown('.', user.pw_uid, user.pw_gid); os.setgid(user.pw_gid); os.setuid(user.pw_uid)"


def puppet_as_worker(directory, address):
    """The puppet is the child of a process that stays root."""
    return [sys.executable, "-c", "import subprocess, sys; subprocess.run(sys.argv[1:])", *puppet(directory, address)]


def start_worker(site, journal_mode, drops_root, flags=()):
    """A client of a new worker, which has its own three members."""
    host = Hosts(site, puppet_as_worker, "--ttl=60", *flags, container=root_container()).start()
    client = Client(host).do(DROP_ROOT if drops_root else "")
    (worker,) = workers(host.program_pid())
    assert (status(worker)["Uid"] != ["0"] * 4) == drops_root
    assert not drops_root or is_dumpable(worker) == (KEEP_DUMPABLE in flags)
    script = f"PRAGMA journal_mode={journal_mode}; CREATE TABLE notes (body)"
    return client.do(f"global db; db = sqlite3.connect('a.db', isolation_level=None); db.executescript({script!r})")


def commit_millis(client):
    began = time.monotonic()
    client.do("db.execute('INSERT INTO notes VALUES (randomblob(100))')")
    return 1000 * (time.monotonic() - began)


@pytest.mark.parametrize("journal_mode", ["delete", "wal"])
def test_a_commit_by_the_user_of_the_worker(public_site, journal_mode):
    clients = {
        "root": start_worker(public_site, journal_mode, drops_root=False),
        "dropped root": start_worker(public_site, journal_mode, drops_root=True),
        f"dropped root with {KEEP_DUMPABLE}": start_worker(public_site, journal_mode, drops_root=True, flags=[KEEP_DUMPABLE]),
    }
    times = {name: [] for name in clients}
    # The workers take turns, so that other load on the machine slows them alike.
    for _ in range(ROUNDS):
        for name, client in clients.items():
            times[name] += [commit_millis(client) for _ in range(COMMITS_PER_ROUND)]
    medians = {name: statistics.median(it) for name, it in times.items()}
    figures = "; ".join(f"{name} {median:.2f} ({median / medians['root']:.2f} × root)" for name, median in medians.items())
    print(f"\nRESULT an SQLite commit through the gate, journal_mode={journal_mode}, ms: {figures}")
