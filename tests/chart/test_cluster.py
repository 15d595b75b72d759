"""Checks what charts/outrigger-cluster renders and refuses. The e2e scenario `chart` installs it."""

import base64
import re
import shutil
from pathlib import Path

import jsonschema
import pytest
import yaml

from charts import CLUSTER, OPERATOR, ROOT, Object, Refused, helm, spec_schema, template

SCHEMAS = {kind: spec_schema(kind) for kind in ("RaftCluster", "RaftUser")}
AUTH = {"auth": {"rootPassword": "s3cret"}}
S3 = {"endpoint": "https://s3.example", "bucket": "backups"}


def render(values: Object, chart: Path = CLUSTER) -> Object:
    """The objects by kind. The custom resources among them match their CRDs."""
    objects = {found["kind"]: found for found in template(chart, AUTH | values)}
    for kind in SCHEMAS.keys() & objects.keys():
        jsonschema.validate(objects[kind]["spec"], SCHEMAS[kind])
    return objects


def spec(values: Object) -> Object:
    return render(values)["RaftCluster"]["spec"]


@pytest.fixture
def parent(tmp_path: Path) -> Path:
    shutil.copytree(ROOT / "tests/chart/gateway", tmp_path, dirs_exist_ok=True)
    shutil.copytree(CLUSTER, tmp_path / "charts/outrigger-cluster")
    return tmp_path


def test_it_passes_lint_and_has_the_operators_version() -> None:
    helm(AUTH, "lint", "--strict", CLUSTER)
    cluster, operator = (yaml.safe_load((chart / "Chart.yaml").read_text()) for chart in (CLUSTER, OPERATOR))
    assert cluster["version"] == operator["version"]


def test_the_default_is_closed_and_encrypted_and_keeps_its_volumes() -> None:
    assert spec({}) == {
        "replicas": 3,
        "access": {"scope": "Namespace"},
        "auth": {"enabled": True, "allowPlaintext": False},
        "tls": {},
        "consensus": {"quota": "512Mi", "shortRevisions": True},
        "storage": {"size": "4Gi"},
        "deletionPolicy": "Retain",
    }


def test_an_upgrade_renders_the_same_objects() -> None:
    assert helm(AUTH, "template", "store", CLUSTER) == helm(AUTH, "template", "store", CLUSTER, "--is-upgrade")


def test_the_reused_defaults_of_the_previous_release_render_the_same_objects(tmp_path: Path) -> None:
    """`helm upgrade --reuse-values` renders with a release's defaults, which lack every value that was added since."""
    shutil.copytree(CLUSTER, tmp_path, dirs_exist_ok=True)
    released = sorted(ROOT.glob("tests/releases/*/cluster-values.yaml"))
    assert released
    optional = {"audit": {"enabled": True}, "backup": {"to": {"s3": S3}}, "restore": {"mode": "Latest"}, "metrics": {"podMonitor": {"enabled": True}}}
    for defaults in released:
        shutil.copy(defaults, tmp_path / "values.yaml")
        for values in ({}, optional):
            assert render(values, tmp_path) == render(values), defaults


def test_values_reach_their_fields() -> None:
    same = {
        "replicas": 5,
        "access": {"scope": "Peers", "from": [{"podSelector": {}}]},
        "clients": {"maxConnections": 1000000, "maxConcurrentStreams": 0},
        "backup": {"schedule": "*/30 * * * *", "to": {"s3": S3}},
        "storage": {"size": "20Gi", "storageClassName": "fast"},
        "deletionPolicy": "Delete",
    }
    consensus = {"quota": 4294967296, "compaction": {"mode": "Revision", "retention": "1000"}}
    sidecar = {"resources": {"limits": {"cpu": 0.5}}}
    pod = {"nodeSelector": {"ssd": "true"}, "tolerations": [{"operator": "Exists"}], "priorityClassName": "high"}
    others = {"podLabels": {"team": "7"}, "tls": {"secretName": "own"}, "extraSpec": {"consensus": {"shortRevisions": False}}}
    found = spec(same | consensus | sidecar | pod | others)
    assert {name: found[name] for name in same} == same
    assert found["consensus"] == consensus | {"shortRevisions": False}
    assert (found["sidecar"], found["tls"]) == (sidecar, {"secretName": "own"})
    assert found["template"] == {"metadata": {"labels": {"team": "7"}}, "spec": pod}


@pytest.mark.parametrize("text", ["007", "no", "null", " a: b #c ", "\"'\\$(X){{ .Values }}<&", "a\n---\nb\n", "ü🔑" * 12])
def test_text_stays_text(text: str) -> None:
    found = render({"auth": {"rootPassword": text}, "audit": {"enabled": True, "writePrefixes": [text]}, "podAnnotations": {"a": text}})
    assert base64.b64decode(found["Secret"]["data"]["password"]).decode() == text
    assert found["RaftCluster"]["spec"]["audit"] == {"writePrefixes": [text]}
    assert found["RaftCluster"]["spec"]["template"]["metadata"]["annotations"] == {"a": text}


def test_an_existing_secret_is_only_referred_to() -> None:
    found = render({"auth": {"existingSecret": "123", "existingSecretPasswordKey": "on"}})
    assert "Secret" not in found
    assert found["RaftUser"]["spec"]["passwordSecret"] == {"name": "123", "key": "on"}


def test_each_revision_makes_the_operator_read_the_charts_own_secret() -> None:
    assert render({})["RaftUser"]["spec"]["rotation"] == 1


def test_a_hyphen_means_no_storage_class() -> None:
    assert spec({"global": {"storageClass": "-"}})["storage"]["storageClassName"] == ""


def test_authentication_is_disabled_explicitly() -> None:
    found = render({"auth": {"enabled": False}, "tls": {"enabled": False}})
    assert list(found) == ["RaftCluster"]
    assert found["RaftCluster"]["spec"]["auth"]["enabled"] is False


@pytest.mark.parametrize(
    ("restore", "to", "expected"),
    [
        ({"mode": "Latest"}, {"s3": S3}, {"latest": "shop/store"}),
        ({"mode": "LatestOrEmpty"}, {"s3": S3 | {"prefix": "a/b/"}}, {"latest": "a/b/shop/store", "startEmptyIfNone": True}),
        ({"mode": "Latest"}, {"persistentVolumeClaim": {"claimName": "c", "path": "p"}}, {"latest": "p/shop/store"}),
        ({"mode": "Latest", "folder": "old/db"}, {"s3": S3}, {"latest": "old/db"}),
        ({"mode": "Latest", "beforeCommand": 12345678}, {"s3": S3}, {"latest": "shop/store", "beforeCommand": 12345678}),
        ({"mode": "Latest", "toRevision": 1798747500000001}, {"s3": S3}, {"latest": "shop/store", "toRevision": 1798747500000001}),
        ({"mode": "Latest", "toTime": "2026-12-31T20:05:00Z"}, {"s3": S3}, {"latest": "shop/store", "toTime": "2026-12-31T20:05:00Z"}),
        ({"mode": "Latest", "allowPartial": True}, {"s3": S3}, {"latest": "shop/store", "allowPartial": True}),
    ],
)
def test_a_restore_reads_where_backups_are_written(restore: Object, to: Object, expected: Object) -> None:
    account = {"serviceAccountName": "backups"}
    found = spec({"restore": restore, "backup": {"to": to} | account})
    assert found["bootstrap"] == {"restoreFrom": {"from": to | account | expected}}


def test_newer_data_is_given_up_by_its_cluster_id() -> None:
    found = spec({"restore": {"mode": "Latest", "discardClusterIDs": ["0123456789012345"]}, "backup": {"to": {"s3": S3}}})
    assert found["bootstrap"]["restoreFrom"]["discardClusterIDs"] == ["0123456789012345"]


def test_a_restore_takes_a_choice_of_users() -> None:
    found = spec({"restore": {"mode": "Latest", "toRevision": 7, "users": "Latest"}, "backup": {"to": {"s3": S3}}})
    assert found["bootstrap"]["restoreFrom"]["users"] == "Latest"


def test_metrics_get_the_labels_of_the_operators_pod_monitor() -> None:
    values = {"metrics": {"podMonitor": {"enabled": True}}}
    [voters] = [found for found in template(OPERATOR, values) if found["metadata"]["name"].endswith("-voters")]
    assert render(values)["PodMonitor"]["spec"]["podMetricsEndpoints"] == voters["spec"]["podMetricsEndpoints"]


def test_a_parent_gets_the_endpoint_and_passes_its_globals(parent: Path) -> None:
    shared = {"storageClass": "fast", "imagePullSecrets": ["a", {"name": "b"}], "unrelated": 1}
    found = render({"global": shared, "etcd": AUTH | {"imagePullSecrets": ["b"]}}, parent)
    endpoint, _, password = found["Pod"]["spec"]["containers"][0]["env"]
    assert endpoint["value"] == "http://store-etcd-client.shop.svc:2379"
    assert password["valueFrom"]["secretKeyRef"] == {"name": found["Secret"]["metadata"]["name"], "key": "password"}
    assert found["RaftCluster"]["spec"]["storage"]["storageClassName"] == "fast"
    assert found["RaftCluster"]["spec"]["template"] == {"spec": {"imagePullSecrets": [{"name": "a"}, {"name": "b"}]}}


def test_a_parent_can_disable_it(parent: Path) -> None:
    assert render({"etcd": {"enabled": False}}, parent) == {}


def test_the_notes_have_the_endpoint_but_not_the_password() -> None:
    notes = helm(AUTH, "install", "store", CLUSTER, "--dry-run=client").partition("NOTES:")[2]
    assert "https://store-client.shop.svc:2379" in notes
    assert "s3cret" not in notes


def test_the_values_in_the_guides_are_accepted() -> None:
    for page in ("cluster-chart", "migrate-from-bitnami"):
        blocks = re.findall(r"```yaml\n# store.yaml\n(.*?)```", (ROOT / f"docs/guides/{page}.md").read_text("utf-8"), re.S)
        assert blocks, page
        for block in blocks:
            render(yaml.safe_load(block))


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("access: {scope: Pod}", "access.scope Pod"),
        ("access: {scope: null}", "access.scope is empty"),
        ("auth: {}", "auth.rootPassword and auth.existingSecret"),
        ("auth: {rootPassword: a, existingSecret: b}", "exactly one"),
        ("auth: {rootPassword: 007}", "/auth/rootPassword"),
        (f"auth: {{rootPassword: {'ü' * 37}}}", "74 bytes"),
        ("auth: {rbac: {rootPassword: a}}", "rbac"),
        ("tls: {enabled: false}", "auth.allowPlaintext"),
        ("tls: {mode: Permissive}", "auth.allowPlaintext"),
        ("tls: {enabled: 'false'}", "/tls/enabled"),
        ("access: null", "access"),
        ("access: {from: [{namespaceSelector: {matchLabel: {a: b}}}]}", "matchLabel"),
        ("replicaCount: 3", "replicaCount"),
        ("replicas: 2", "/replicas"),
        ("backup: {schedule: '@daily'}", "backup.to"),
        ("restore: {mode: Latest}", "backup.to"),
        ("restore: {folder: a/b}", "restore.folder"),
        ("restore: {toRevision: 7}", "restore.toRevision"),
        (f"fullnameOverride: {'a' * 41}", "at most 40"),
        ("extraSpec: {tls: {}}", "extraSpec.tls"),
        ("extraSpec: {onRestor: {}}", "onRestor"),
        ("enabled: false", "condition"),
    ],
)
def test_a_bad_value_is_refused_by_name(values: str, named: str) -> None:
    with pytest.raises(Refused, match=re.escape(named)):
        render(yaml.safe_load(values))
