"""Released software that uses etcd's gRPC API."""

import json
import shutil
import socket
import struct

from processes import run, until
from servers import ETCD, ETCDCTL, Server, go


def go_test(name, member):
    output = run([go("go", "test", "-c"), "-test.v", "-test.timeout=5m", f"-test.run={name}", f"-endpoint={member.url}"])
    assert output.count("--- PASS") > name.count("/"), output


def test_kubernetes_storage(site, subtests):
    names = run([go("go", "test", "-c"), "-list-storage"]).split()
    assert len(names) > 50
    for name in names:
        (member,) = site.members(1, "--watch-progress-notify-interval=1s", "--wal-segment-bytes=8MiB", found=True)
        with subtests.test(name):
            go_test(f"TestStorage/^{name}$", member)
        site.processes.pop().kill()
        shutil.rmtree(site.folder / member.host)


def test_the_go_client_adds_a_watcher_after_its_token_expired(site):
    (member,) = site.members(1, "--auth-token-ttl=2", found=True)
    member.ctl("user", "add", "root:secret")
    member.ctl("auth", "enable")
    go_test("TestOldStream", member)


def test_coredns_follows_the_keys_through_the_loss_of_a_member(site):
    members, host = site.members(3, found=True), next(site.hosts)
    endpoints = " ".join(member.url for member in members)
    (site.folder / "Corefile").write_text(f"shop.test:5353 {{\n bind {host}\n etcd {{\n endpoint {endpoints}\n }}\n}}\n")
    site.start("coredns", [run(["bash", "tests/conda.sh", "coredns=1.8.4"]) + "/coredns", "-conf", site.folder / "Corefile"])

    def resolve():
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(1)
            client.sendto(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + b"\2db\4shop\4test\0\0\1\0\1", (host, 5353))
            response = client.recv(512)
        return "NXDOMAIN" if response[3] & 15 == 3 else socket.inet_ntoa(response[-4:])

    members[1].call("lease/grant", ID=7, TTL=3000)
    for address in "192.0.2.1", "192.0.2.2":
        until("a write", lambda address=address: members[1].put("/skydns/test/shop/db", json.dumps({"host": address}), lease=7))
        until(address, lambda address=address: resolve() == address)
        members[0].process.kill()
    members[1].call("lease/revoke", ID=7)
    until("the record to go", lambda: resolve() == "NXDOMAIN")


def test_grpc_proxy_serves_keys_leases_watches_and_locks(site):
    members, host = site.members(3, found=True), next(site.hosts)
    flags = [f"--endpoints={','.join(member.url for member in members)}", f"--listen-addr={host}:2379", f"--advertise-client-url={host}:2379"]
    proxy = Server(host, site.start("proxy", [ETCD, "grpc-proxy", "start", *flags, "--namespace=tenant/", f"--data-dir={site.folder}/proxy"]))
    lease = proxy.ctl("lease", "grant", "3000").split()[1]
    watchers = [site.start(name, [ETCDCTL, f"--endpoints={proxy.url}", "watch", "k", "--rev=1"]) for name in "ab"]
    proxy.ctl("put", "k", "one", f"--lease={lease}")
    assert members[0].ctl("get", "tenant/k", "--print-value-only") == "one"
    assert "3000" in proxy.ctl("lease", "keep-alive", "--once", lease)
    assert proxy.ctl("lock", "mutex", "echo", "held") == "held"
    proxy.ctl("lease", "revoke", lease)
    until("both events", lambda: all(watcher.log().split() == ["PUT", "k", "one", "DELETE", "k"] for watcher in watchers))


def test_make_mirror_copies_from_and_to_outrigger(site):
    first, (member,), last = site.etcd(), site.members(1, found=True), site.etcd()

    def pairs(server):
        return [(kv["key"], kv["value"]) for kv in server.keys()]

    for number in range(50):
        first.put(f"old/{number}", str(number))
    for source, target in (first, member), (member, last):
        site.start(f"mirror-{source.host}", [ETCDCTL, f"--endpoints={source.url}", "make-mirror", target.url])
        until("the existing keys", lambda target=target: pairs(target) == pairs(first))
    first.put("new")
    first.ctl("del", "--prefix", "old/1")
    until("the changes", lambda: pairs(last) == pairs(first))
