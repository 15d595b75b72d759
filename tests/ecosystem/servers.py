"""etcd, Outrigger and their clients on one loopback range."""

import base64
import functools
import itertools
import json
import os
import shutil
import ssl
import subprocess
import urllib.request
from pathlib import Path

from cluster import HTTP, claim_range
from processes import PATIENCE_SECONDS, ROOT, Process, run, until

OUTRIGGER = os.environ["OUTRIGGER_BIN"]
ETCD = Path(os.environ["OUTRIGGER_ETCD_DIR"], "etcd")
ETCDCTL = ETCD.with_name("etcdctl")


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


ALL_KEYS = {"key": b64("\0"), "range_end": b64("\0")}


@functools.cache
def go(folder, *verb):
    """Builds a module of this directory. Optimizing it would take longer than running it."""
    out = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / f"ecosystem-{folder}"
    flags = ["-mod=readonly", "-trimpath", "-gcflags=all=-N -l -dwarf=false", "-o", out]
    run(["go", *verb, *flags], Path(__file__).parent / folder, {"CGO_ENABLED": "0", "GOGC": "400"})
    return out


@functools.cache
def debian_etcd():
    """etcd 3.4 with its monitoring mixin, and jsonnet."""
    return Path(run(["bash", "tests/debs.sh", "etcd-3.4", "etcd-server", "jsonnet"]), "usr")


def opener_that_trusts(cacert):
    https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cacert))
    return urllib.request.build_opener(urllib.request.ProxyHandler({}), https)


class Server:
    """One member of etcd or Outrigger."""

    def __init__(self, host, process, cacert=None):
        self.host, self.process, self.cacert = host, process, cacert
        self.url = f"{'https' if cacert else 'http'}://{host}:2379"
        self.opener = opener_that_trusts(cacert) if cacert else HTTP

    def open(self, path, body):
        return self.opener.open(urllib.request.Request(f"{self.url}/v3/{path}", json.dumps(body).encode()), timeout=PATIENCE_SECONDS)

    def call(self, path, **body):
        with self.open(path, body) as response:
            return json.load(response)

    def put(self, key, value="v", **more):
        return int(self.call("kv/put", key=b64(key), value=b64(value), **more)["header"]["revision"])

    def keys(self, revision=0):
        return self.call("kv/range", revision=revision, **ALL_KEYS).get("kvs", [])

    def revision(self):
        return int(self.call("kv/range", key=b64("a"))["header"]["revision"])

    def events(self, first, last):
        events = []
        with self.open("watch", {"create_request": {"start_revision": first, "prev_kv": True, **ALL_KEYS}}) as stream:
            while not events or int(events[-1]["kv"]["mod_revision"]) < last:
                result = json.loads(stream.readline())["result"]
                if result.get("canceled"):
                    return f"compacted at {result['compact_revision']}"
                events += result.get("events", [])
        return events

    def ctl(self, *arguments):
        trust = [f"--cacert={self.cacert}"] if self.cacert else []
        return run([ETCDCTL, f"--endpoints={self.url}", *trust, "--dial-timeout=60s", "--command-timeout=60s", *arguments])

    def status(self):
        with HTTP.open(f"http://{self.host}:2381/cluster", timeout=PATIENCE_SECONDS) as response:
            return json.load(response)

    def phase(self):
        return self.status()["phase"]

    def leases(self):
        """The granted TTL of each lease."""
        found = (self.call("lease/timetolive", ID=lease["ID"]) for lease in self.call("lease/leases").get("leases", []))
        return {int(lease["ID"]): int(lease["grantedTTL"]) for lease in found if "grantedTTL" in lease}

    def renew(self, lease):
        with self.open("lease/keepalive", {"ID": lease}) as stream:
            stream.readline()


class Site:
    """Everything that one test starts."""

    def __init__(self, folder):
        self.folder, self.processes = folder, []
        network, self._claim = claim_range()
        self.hosts = (f"{network}.{last}" for last in itertools.count(1))

    def start(self, name, command, env=None):
        self.processes.append(Process(command, self.folder / f"{name}.log", env or {}))
        return self.processes[-1]

    def etcd(self, *flags, program=ETCD, scheme="http", host=None):
        host = host or next(self.hosts)
        client, peer = f"{scheme}://{host}:2379", f"http://{host}:2380"
        urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"]
        urls += [f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]
        server = Server(host, self.start(host, [program, f"--data-dir={self.folder / host}", *urls, *flags]))
        server.url = client
        until("etcd to serve", lambda: "ready to serve client requests" in server.process.log())
        return server

    def etcd_cluster(self, *flags, program=ETCD, snapshots=(None, None, None)):
        """Three members, each of which may start from a snapshot file."""
        hosts = list(itertools.islice(self.hosts, 3))
        peers = "--initial-cluster=" + ",".join(f"e{number}=http://{host}:2380" for number, host in enumerate(hosts))
        servers = []
        for number, (host, snapshot) in enumerate(zip(hosts, snapshots, strict=True)):
            own = [f"--name=e{number}", f"--data-dir={self.folder / host}", f"--initial-advertise-peer-urls=http://{host}:2380", peers]
            if snapshot:
                run([ETCD.with_name("etcdutl"), "snapshot", "restore", snapshot, *own])
            urls = [f"--listen-client-urls=http://{host}:2379", f"--advertise-client-urls=http://{host}:2379", f"--listen-peer-urls=http://{host}:2380"]
            servers.append(Server(host, self.start(host, [program, *own, *urls, *flags])))
        for server in servers:
            until("etcd to serve", lambda server=server: "ready to serve client requests" in server.process.log())
        return servers

    def members(self, size, *flags, found=False, cacert=None):
        hosts = list(itertools.islice(self.hosts, size))
        members = []
        for number, host in enumerate(hosts):
            listen = [f"--listen-{name}={host}:{port}" for name, port in {"client": 2379, "peer": 2380, "http": 2381}.items()]
            own = [f"--name=m-{number}", f"--data-dir={self.folder / host}", f"--advertise-peer={host}:2380", "--exit-with-stdin"]
            common = [f"--peers={','.join(hosts)}", f"--cluster-size={size}", *flags, *["--found"] * (found and number == 0)]
            members.append(Server(host, self.start(host, [OUTRIGGER, "run", *listen, *own, *common]), cacert))
        for member in members:
            until("a member to start", member.revision if found else member.phase)
        return members

    def migration(self, etcd, members, *flags):
        peers = ",".join(f"{member.host}:2380" for member in members)
        return [OUTRIGGER, "migrate", f"--endpoints={etcd.url}", f"--data-dir={self.folder / members[0].host}", f"--members={peers}", "--timeout=60s", *flags]

    def migrate(self, etcd, members, *flags, code=0, answer="yes\n"):
        done = subprocess.run(self.migration(etcd, members, *flags), input=answer, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert done.returncode == code, done.stdout
        return done.stdout

    def certificate(self):
        """A self-signed certificate for the user root and the first addresses, and its key."""
        network = self._claim.getsockname()[0].rsplit(".", 1)[0]
        files = self.folder / "tls.crt", self.folder / "tls.key"
        names = "subjectAltName=" + ",".join(f"IP:{network}.{last}" for last in range(1, 10))
        run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=root", "-addext", names, "-out", files[0], "-keyout", files[1]])
        return files

    def close(self):
        for process in reversed(self.processes):
            process.kill()
            print(process.child.args[0], process.log()[-1500:])
        self._claim.close()
        # Every server preallocates its WAL.
        shutil.rmtree(self.folder, ignore_errors=True)
