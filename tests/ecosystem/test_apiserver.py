"""Moves a running kube-apiserver from etcd, with the steps of docs/guides/migrate-from-etcd.md."""

import json
import urllib.request
from pathlib import Path

import pytest
from processes import run, until
from servers import opener_that_trusts


class ApiServer:
    def __init__(self, site):
        self.site, self.host, (self.cert, self.key) = site, next(site.hosts), site.certificate()
        run(["bash", "tests/cluster/build.sh", "kubernetes"])
        self.program = Path(run(["bash", "tests/cluster/build.sh", "where", "kubernetes"]), "kube-apiserver")
        (site.folder / "tokens").write_text("token,admin,1,system:masters\n")
        self.opener = opener_that_trusts(self.cert)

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
    site.migrate(etcd, members, "--yes", "--unheld-prefix=/registry/", *flags)
    etcd.process.kill()
    api.start(members)
    assert api.objects() == before
    event = api.call(f"{base}/configmaps?watch=true&resourceVersion={version}")["object"]
    assert event == unseen if flags else event["reason"] == "Expired"
    assert int(api.call(f"{base}/configmaps", {"metadata": {"name": "after"}})["metadata"]["resourceVersion"]) > int(version)
