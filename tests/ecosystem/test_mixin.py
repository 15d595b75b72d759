"""The queries of etcd's monitoring mixin, as Debian ships it, in a real Prometheus."""

import gzip
import json
import urllib.error
import urllib.parse

import pytest
from cluster import HTTP
from processes import run, until
from servers import ETCDCTL, debian_etcd


def test_panels_have_data_and_alerts_see_the_first_failure(site):
    run(["bash", "tests/deps.sh", "prometheus"])
    source, host, members = site.folder / "mixin.libsonnet", next(site.hosts), site.members(3, found=True)
    source.write_bytes(gzip.decompress((debian_etcd() / "share/doc/etcd-server/etcd-mixin/mixin.libsonnet.gz").read_bytes()))
    wanted = f"local m = import '{source}'; [m.prometheusAlerts.groups[0].rules, m.grafanaDashboards['etcd.json'].rows]"
    libraries = ":".join(map(str, debian_etcd().glob("lib/*-linux-gnu")))
    rules, rows = json.loads(run([debian_etcd() / "bin/jsonnet", "-e", wanted], env={"LD_LIBRARY_PATH": libraries}))
    panels = [target["expr"].replace("$cluster", "etcd") for row in rows for panel in row["panels"] for target in panel["targets"]]

    # The two ports serve different formats.
    targets = [f"{member.host}:{port}" for member, port in zip(members, (2379, 2381, 2381), strict=True)]
    job = {"job_name": "etcd", "scrape_interval": "1s", "static_configs": [{"targets": targets}]}
    (site.folder / "prometheus.yaml").write_text(json.dumps({"scrape_configs": [job]}))
    flags = [f"--config.file={site.folder}/prometheus.yaml", f"--storage.tsdb.path={site.folder}/tsdb", f"--web.listen-address={host}:9090"]
    site.start("prometheus", ["prometheus", *flags])

    def query(text):
        with HTTP.open(f"http://{host}:9090/api/v1/query?query={urllib.parse.quote(text)}", timeout=60) as response:
            return [float(sample["value"][1]) for sample in json.load(response)["data"]["result"]]

    def firing():
        return {rule["alert"] for rule in rules if query(rule["expr"])}

    lease = members[0].ctl("lease", "grant", "3000").split()[1]
    for command in ["watch", "k"], ["lease", "keep-alive", lease]:
        site.start(command[0], [ETCDCTL, f"--endpoints={members[0].url}", *command])
    until("three targets", lambda: len(query("rate(process_cpu_seconds_total[1m])")) == 3)
    until("both streams", lambda: [query(panel) for panel in panels if "bidi_stream" in panel] == [[1], [1]])
    (blank,) = [panel for panel in panels if not query(panel)]
    assert "backend_commit" in blank and len(panels) > 15
    assert query("count(etcd_server_id)") == query("count(etcd_cluster_version)") == [3] and query("sum(etcd_server_is_leader)") == [1]
    assert max(query("scrape_samples_scraped")) < 600
    expected = {"etcdMembersDown", "etcdInsufficientMembers", "etcdNoLeader", "etcdHighNumberOfFailedGRPCRequests"}
    assert not firing() & expected

    for member in members[1:]:
        member.process.kill()
    with pytest.raises(urllib.error.HTTPError):
        members[0].put("k")
    until("the alerts", lambda: firing() >= expected)
    until("the one failed put", lambda: query('rate(grpc_server_handled_total{grpc_method="Put",grpc_code!="OK"}[5m]) > 0'))
