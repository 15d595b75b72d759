"""Unmodified Patroni with PostgreSQL: its failovers, and its migration from etcd."""

import base64
import json
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cluster import HTTP
from processes import run, until

# The TTL of the leader key in patroni.yaml.
TTL_SECONDS = 20
FAILOVER_SECONDS = 120
PREFIX = "/service/orders/"
# Starts Patroni on the endpoint of each input line, and stops it at the next line. PostgreSQL outlives it, but not the shell.
SUPERVISOR = 'while read -r hosts; do PATRONI_ETCD3_HOSTS=$hosts "$@" & read -r _; kill $!; wait $!; echo "patroni stopped"; done'


class Patroni:
    """Patroni and its PostgreSQL. As in a container, they are not root, and killing the process kills both."""

    def __init__(self, site, name, cacert=None):
        run(["bash", "tests/deps.sh", "consumers"])
        self.host, self.bin = next(site.hosts), max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
        settings = {"NAME": name, "ETCD3_PASSWORD": "secret", "POSTGRESQL_BIN_DIR": self.bin}
        settings |= {"ETCD3_PROTOCOL": "https", "ETCD3_CACERT": cacert} if cacert else {"ETCD3_PROTOCOL": "http"}
        settings |= {"POSTGRESQL_DATA_DIR": site.folder / name, "POSTGRESQL_PGPASS": site.folder / f"{name}.pgpass"}
        for service, port in ("RESTAPI", 8008), ("POSTGRESQL", 5432):
            settings[f"{service}_LISTEN"] = settings[f"{service}_CONNECT_ADDRESS"] = f"{self.host}:{port}"
        isolated = ["unshare", "--map-user=postgres", "--map-group=postgres", "--ipc", "--pid", "--kill-child", "--mount-proc"]
        patroni = [run(["bash", "tests/clients/build.sh", "consumers"]), "-m", "patroni", Path(__file__).with_name("patroni.yaml")]
        environment = {f"PATRONI_{key}": str(value) for key, value in settings.items()}
        self.process = site.start(name, [*isolated, "bash", "-c", SUPERVISOR, "-", *patroni], environment)

    def start(self, *stores):
        print(",".join(f"{store.host}:2379" for store in stores), file=self.process.child.stdin, flush=True)

    def stop(self):
        print(file=self.process.child.stdin, flush=True)
        until("Patroni to stop", lambda: "patroni stopped" in self.process.log())

    def rest(self, path, method="GET", **body):
        request = urllib.request.Request(f"http://{self.host}:8008{path}", json.dumps(body).encode() if body else None, method=method)
        with HTTP.open(request, timeout=60) as response:
            return response.read().decode()

    def sql(self, statement):
        return run([self.bin / "psql", "-XAtc", statement, f"host={self.host} user=postgres"])

    def await_rows(self, count):
        def has_rows():
            return self.rest("/health") and self.sql("SELECT to_regclass('orders')") and self.sql("SELECT count(*) FROM orders") == str(count)

        until(f"{count} rows", has_rows, FAILOVER_SECONDS)


def enable_auth(store):
    for line in "user add root:secret", "user add patroni:secret", "role add pg", f"role grant-permission pg --prefix readwrite {PREFIX}":
        store.ctl(*line.split())
    store.ctl("user", "grant-role", "patroni", "pg")
    store.ctl("auth", "enable")


def leader_key(store):
    """The node that holds Patroni's leader key, and the key's create revision."""
    (pair,) = json.loads(store.ctl("--user=patroni:secret", "get", f"{PREFIX}leader", "--write-out=json"))["kvs"]
    return base64.b64decode(pair["value"]).decode(), pair["create_revision"]


def test_patroni_keeps_its_primary_without_the_raft_leader_and_fails_over_without_the_primary(site):
    cert, key = site.certificate()
    members = site.members(3, f"--cert-file={cert}", f"--key-file={key}", found=True, cacert=cert)
    enable_auth(members[0])
    with pytest.raises(AssertionError, match="user name is empty"):
        members[0].ctl("put", f"{PREFIX}leader", "nobody")
    with pytest.raises(AssertionError, match="permission denied"):
        members[0].ctl("--user=patroni:secret", "put", "/service/other/leader", "nobody")
    nodes = primary, standby = Patroni(site, "first", cert), Patroni(site, "second", cert)
    primary.start(*members)
    until("a primary", lambda: primary.rest("/primary"), FAILOVER_SECONDS)
    standby.start(*members)
    primary.sql("CREATE TABLE orders (id int); INSERT INTO orders VALUES (1)")
    standby.await_rows(1)
    elected = leader_key(members[0])
    assert elected[0] == "first"

    leader = members[int(members[0].status()["leader"]["name"].removeprefix("m-"))]
    survivor = next(member for member in members if member is not leader)
    leader.process.kill()
    # By then a lease that Patroni could not renew has expired, also if the new leader extended it.
    expiry = time.time() + TTL_SECONDS + 5
    until("both nodes to reach the store after the TTL", lambda: all(json.loads(node.rest("/patroni"))["dcs_last_seen"] > expiry for node in nodes), FAILOVER_SECONDS)
    assert json.loads(primary.rest("/primary"))["timeline"] == 1, "the primary was promoted again"
    assert "demot" not in primary.process.log().lower()
    assert leader_key(survivor) == elected
    primary.sql("INSERT INTO orders VALUES (2)")
    standby.await_rows(2)

    site.start(leader.host, leader.process.child.args)
    primary.process.kill()
    until("a failover", lambda: standby.rest("/primary") and standby.sql("SELECT pg_is_in_recovery()") == "f", FAILOVER_SECONDS)
    standby.sql("INSERT INTO orders VALUES (3)")
    standby.await_rows(3)
    assert leader_key(survivor)[0] == "second"


def set_paused(nodes, paused):
    nodes[0].rest("/config", "PATCH", pause=paused)
    until("Patroni to see the change", lambda: all(json.loads(node.rest("/patroni")).get("pause", False) == paused for node in nodes))


def test_patroni_commits_throughout_a_migration_and_switches_over_afterwards(site):
    etcd, members = site.etcd(), site.members(3)
    enable_auth(etcd)
    nodes = primary, standby = Patroni(site, "first"), Patroni(site, "second")
    primary.start(etcd)
    until("a primary", lambda: primary.rest("/primary"))
    standby.start(etcd)
    until("a standby", lambda: standby.rest("/replica"))
    primary.sql("CREATE TABLE orders (id int)")
    done = threading.Event()

    def write():
        rows = 0
        while not done.wait(0.05):
            primary.sql(f"INSERT INTO orders VALUES ({rows})")
            rows += 1
        return rows

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            site.migrate(etcd, members, "--user=root:secret", "--dry-run")
            set_paused(nodes, True)
            for node in standby, primary:
                node.stop()
            site.migrate(etcd, members, "--user=root:secret", "--yes", "--unheld-prefix=/service/")
            etcd.process.kill()
            for node in nodes:
                node.start(members[0])
            until("the same primary", lambda: primary.rest("/primary") and standby.rest("/replica"))
            assert json.loads(primary.rest("/config"))["pause"], "the configuration was not migrated"
            set_paused(nodes, False)
        finally:
            done.set()
    until("a switchover", lambda: primary.rest("/switchover", "POST", leader="first", candidate="second"))
    until("the new primary", lambda: standby.rest("/primary"))
    assert int(standby.sql("SELECT count(DISTINCT id) FROM orders")) == writer.result() > 0
