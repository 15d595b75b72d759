"""Moves running applications from etcd, with the steps of docs/guides/migrate-from-etcd.md."""

import json
import ssl
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cluster import HTTP
from processes import ROOT, run, until

# Starts Patroni on the endpoint of each input line, and stops it at the next line. PostgreSQL outlives it, but not the shell.
SUPERVISOR = 'while read -r hosts; do PATRONI_ETCD3_HOSTS=$hosts "$@" & read -r _; kill $!; wait $!; echo "patroni stopped"; done'


class Patroni:
    def __init__(self, site, name):
        self.host, self.bin = next(site.hosts), max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
        settings = {"NAME": name, "ETCD3_PROTOCOL": "http", "ETCD3_PASSWORD": "secret", "POSTGRESQL_BIN_DIR": self.bin}
        settings |= {"POSTGRESQL_DATA_DIR": site.folder / name, "POSTGRESQL_PGPASS": site.folder / f"{name}.pgpass"}
        for service, port in ("RESTAPI", 8008), ("POSTGRESQL", 5432):
            settings[f"{service}_LISTEN"] = settings[f"{service}_CONNECT_ADDRESS"] = f"{self.host}:{port}"
        isolated = ["unshare", "--map-user=postgres", "--map-group=postgres", "--ipc", "--pid", "--kill-child", "--mount-proc"]
        patroni = [run(["bash", "tests/clients/build.sh", "consumers"]), "-m", "patroni", ROOT / "tests/consumers/patroni.yaml"]
        environment = {f"PATRONI_{key}": str(value) for key, value in settings.items()}
        self.process = site.start(name, [*isolated, "bash", "-c", SUPERVISOR, "-", *patroni], environment)

    def start(self, store):
        print(f"{store.host}:2379", file=self.process.child.stdin, flush=True)

    def stop(self):
        print(file=self.process.child.stdin, flush=True)
        until("Patroni to stop", lambda: "patroni stopped" in self.process.log())

    def rest(self, path, method="GET", **body):
        request = urllib.request.Request(f"http://{self.host}:8008{path}", json.dumps(body).encode() if body else None, method=method)
        with HTTP.open(request, timeout=60) as response:
            return response.read().decode()

    def sql(self, statement):
        return run([self.bin / "psql", "-XAtc", statement, f"host={self.host} user=postgres"])


def set_paused(nodes, paused):
    nodes[0].rest("/config", "PATCH", pause=paused)
    until("Patroni to see the change", lambda: all(json.loads(node.rest("/patroni")).get("pause", False) == paused for node in nodes))


def test_patroni_commits_throughout_and_switches_over_afterwards(site):
    run(["bash", "tests/deps.sh", "consumers"])
    etcd, members = site.etcd(), site.members(3)
    for line in "user add root:secret", "user add patroni:secret", "role add pg", "role grant-permission pg --prefix readwrite /service/":
        etcd.ctl(*line.split())
    etcd.ctl("user", "grant-role", "patroni", "pg")
    etcd.ctl("auth", "enable")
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
            site.migrate(etcd, members, "--user=root:secret", "--yes")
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


class ApiServer:
    def __init__(self, site):
        self.site, self.host, (self.cert, self.key) = site, next(site.hosts), site.certificate()
        run(["bash", "tests/cluster/build.sh", "kubernetes"])
        self.program = Path(run(["bash", "tests/cluster/build.sh", "where", "kubernetes"]), "kube-apiserver")
        (site.folder / "tokens").write_text("token,admin,1,system:masters\n")
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.cert))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)

    def start(self, stores):
        flags = {
            "etcd-servers": ",".join(store.url for store in stores),
            "bind-address": self.host,
            "advertise-address": self.host,
            "endpoint-reconciler-type": "none",
            "tls-cert-file": self.cert,
            "tls-private-key-file": self.key,
            "token-auth-file": self.site.folder / "tokens",
            "authorization-mode": "RBAC",
            "service-cluster-ip-range": "10.96.0.0/16",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": self.key,
            "service-account-signing-key-file": self.key,
            # The cache would refuse every version from before its start.
            "watch-cache-sizes": "configmaps#0",
        }
        self.process = self.site.start("apiserver", [self.program, *(f"--{flag}={value}" for flag, value in flags.items())])
        until("the API server", lambda: self.call("/readyz", parse=str) and self.call("/api/v1/namespaces/default"), 180)

    def call(self, path, body=None, parse=json.loads):
        """The first line of the response."""
        headers = {"Authorization": "Bearer token", "Content-Type": "application/json"}
        request = urllib.request.Request(f"https://{self.host}:6443{path}", body and json.dumps(body).encode(), headers)
        with self.opener.open(request, timeout=60) as response:
            return parse(response.readline())

    def objects(self):
        paths = [f"/api/v1/namespaces/default/{kind}" for kind in ("configmaps", "secrets", "events", "services")]
        return [self.call(path)["items"] for path in [*paths, "/api/v1/namespaces", "/apis/rbac.authorization.k8s.io/v1/clusterroles"]]


@pytest.mark.parametrize("flags", [[], ["--keep-revisions"]])
def test_kube_apiserver_has_every_object(site, flags):
    etcd, members, api, base = site.etcd(), site.members(3), ApiServer(site), "/api/v1/namespaces/default"
    api.start([etcd])
    until("the default Service", lambda: api.call(f"{base}/services/kubernetes"))
    for number in range(100):
        named = {"metadata": {"name": f"object-{number}"}}
        version = api.call(f"{base}/configmaps", named | {"data": {"n": str(number)}})["metadata"]["resourceVersion"]
        api.call(f"{base}/secrets", named | {"stringData": {"n": str(number)}})
        api.call(f"{base}/events", named | {"involvedObject": {"namespace": "default"}})
    unseen = api.call(f"{base}/configmaps", {"metadata": {"name": "unseen"}})
    site.migrate(etcd, members, "--dry-run", *flags)
    before = api.objects()
    api.process.kill()
    site.migrate(etcd, members, "--yes", *flags)
    etcd.process.kill()
    api.start(members)
    assert api.objects() == before
    event = api.call(f"{base}/configmaps?watch=true&resourceVersion={version}")["object"]
    assert event == unseen if flags else event["reason"] == "Expired"
    assert int(api.call(f"{base}/configmaps", {"metadata": {"name": "after"}})["metadata"]["resourceVersion"]) > int(version)
