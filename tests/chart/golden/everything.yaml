---
# Source: outrigger/templates/pdb.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: outrigger
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  minAvailable: 1
  # An operator that does not even run protects nothing.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: outrigger-operator
      app.kubernetes.io/instance: outrigger

---
# Source: outrigger/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: outrigger-acts
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
  annotations:
    cloud.example/role: outrigger
# The pods mount it themselves.
automountServiceAccountToken: false

---
# Source: outrigger/templates/dashboard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: outrigger-dashboard
  namespace: "grafana"
  labels:
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/version: 0.6.0
    grafana_dashboard: storage
    helm.sh/chart: outrigger-0.6.0
  annotations:
    grafana_folder: Storage
data:
  outrigger.json: |
    {
      "uid": "outrigger",
      "title": "Outrigger",
      "tags": ["outrigger"],
      "schemaVersion": 39,
      "graphTooltip": 1,
      "refresh": "30s",
      "time": {"from": "now-1h", "to": "now"},
      "templating": {
        "list": [
          {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
          {"name": "namespace", "label": "Namespace", "type": "query", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(outrigger_operator_condition, namespace)", "refresh": 2, "sort": 1},
          {"name": "raftcluster", "label": "RaftCluster", "type": "query", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(outrigger_operator_condition{namespace=\"$namespace\"}, name)", "refresh": 2, "sort": 1}
        ]
      },
      "panels": [
        {
          "id": 1, "type": "stat", "title": "Status", "gridPos": {"x": 0, "y": 0, "w": 4, "h": 4},
          "description": "The reason of the condition Ready.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "text", "value": null}]}}, "overrides": []},
          "options": {"textMode": "name", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]}},
          "targets": [
            {"refId": "A", "expr": "max by (reason) (outrigger_operator_condition_reason{namespace=\"$namespace\", name=\"$raftcluster\", condition=\"Ready\"})", "legendFormat": "{{reason}}", "instant": true, "range": false}
          ]
        },
        {
          "id": 2, "type": "stat", "title": "Leader", "gridPos": {"x": 4, "y": 0, "w": 4, "h": 4},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "text", "value": null}]}, "noValue": "None"}, "overrides": []},
          "options": {"textMode": "name", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]}},
          "targets": [
            {"refId": "A", "expr": "outrigger_raft_is_leader{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} == 1", "legendFormat": "{{pod}}", "instant": true, "range": false}
          ]
        },
        {
          "id": 3, "type": "stat", "title": "Members", "gridPos": {"x": 8, "y": 0, "w": 4, "h": 4},
          "description": "From the leader's configuration. Learners do not count for the quorum.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "text", "value": null}]}}, "overrides": []},
          "options": {"textMode": "value_and_name", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]}},
          "targets": [
            {"refId": "A", "expr": "max(outrigger_raft_voters{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} and outrigger_raft_is_leader{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} == 1)", "legendFormat": "Voters", "instant": true, "range": false},
            {"refId": "B", "expr": "max(outrigger_raft_learners{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} and outrigger_raft_is_leader{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} == 1)", "legendFormat": "Learners", "instant": true, "range": false}
          ]
        },
        {
          "id": 4, "type": "stat", "title": "Quota used", "gridPos": {"x": 12, "y": 0, "w": 4, "h": 4},
          "description": "Writes are rejected at 100%.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "percentunit", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "orange", "value": 0.8}, {"color": "red", "value": 0.95}]}, "decimals": 1}, "overrides": []},
          "options": {"textMode": "value", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]}},
          "targets": [
            {"refId": "A", "expr": "max(outrigger_kv_size_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} / outrigger_kv_quota_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Used", "instant": true, "range": false}
          ]
        },
        {
          "id": 5, "type": "stat", "title": "Certificates expire in", "gridPos": {"x": 16, "y": 0, "w": 4, "h": 4},
          "description": "The earliest certificate of the peer port and of the client port.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "s", "thresholds": {"mode": "absolute", "steps": [{"color": "red", "value": null}, {"color": "green", "value": 864000}]}}, "overrides": []},
          "options": {"textMode": "value_and_name", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]}},
          "targets": [
            {"refId": "A", "expr": "min(outrigger_peer_tls_certificate_expiry_seconds{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} > 0) - time()", "legendFormat": "Peer", "instant": true, "range": false},
            {"refId": "B", "expr": "min(outrigger_client_tls_certificate_expiry_seconds{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} > 0) - time()", "legendFormat": "Client", "instant": true, "range": false}
          ]
        },
        {
          "id": 6, "type": "stat", "title": "Age of the latest backup", "gridPos": {"x": 20, "y": 0, "w": 4, "h": 4},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "s", "thresholds": {"mode": "absolute", "steps": [{"color": "text", "value": null}]}, "noValue": "No backup"}, "overrides": []},
          "options": {"textMode": "value", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]}},
          "targets": [
            {"refId": "A", "expr": "time() - max(outrigger_operator_backup_last_success_timestamp_seconds{namespace=\"$namespace\", name=\"$raftcluster\"})", "legendFormat": "Age", "instant": true, "range": false}
          ]
        },
        {"id": 7, "type": "row", "title": "Clients", "gridPos": {"x": 0, "y": 4, "w": 24, "h": 1}},
        {
          "id": 8, "type": "timeseries", "title": "Requests", "gridPos": {"x": 0, "y": 5, "w": 8, "h": 8},
          "description": "Unary calls per second, on all members.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "reqps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum by (grpc_method) (rate(grpc_server_started_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\", grpc_type=\"unary\"}[$__rate_interval]))", "legendFormat": "{{grpc_method}}"}
          ]
        },
        {
          "id": 9, "type": "timeseries", "title": "Request latency, 99th percentile", "gridPos": {"x": 8, "y": 5, "w": 8, "h": 8},
          "description": "The lowest bucket is 5 ms.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "histogram_quantile(0.99, sum by (grpc_method, le) (rate(grpc_server_handling_seconds_bucket{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval])))", "legendFormat": "{{grpc_method}}"}
          ]
        },
        {
          "id": 10, "type": "timeseries", "title": "Responses by status code", "gridPos": {"x": 16, "y": 5, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "reqps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum by (grpc_code) (rate(grpc_server_handled_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval]))", "legendFormat": "{{grpc_code}}"}
          ]
        },
        {
          "id": 11, "type": "timeseries", "title": "Connections, watchers and leases", "gridPos": {"x": 0, "y": 13, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum(outrigger_client_connections{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Connections"},
            {"refId": "B", "expr": "sum(outrigger_watchers{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Watchers"},
            {"refId": "C", "expr": "sum(outrigger_watchers_behind{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Slow watchers"},
            {"refId": "D", "expr": "max(outrigger_leases{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Leases"}
          ]
        },
        {
          "id": 12, "type": "timeseries", "title": "Pending requests", "gridPos": {"x": 8, "y": 13, "w": 8, "h": 8},
          "description": "Proposals that are not applied yet, and linearizable reads that wait for their index.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum(outrigger_proposals_pending{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Proposals"},
            {"refId": "B", "expr": "sum(outrigger_reads_pending{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Reads"}
          ]
        },
        {
          "id": 13, "type": "timeseries", "title": "Keyspace size", "gridPos": {"x": 16, "y": 13, "w": 8, "h": 8},
          "description": "Keys, values and their history.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "max(outrigger_kv_size_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Size"},
            {"refId": "B", "expr": "min(outrigger_kv_quota_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Quota"}
          ]
        },
        {"id": 14, "type": "row", "title": "Raft", "gridPos": {"x": 0, "y": 21, "w": 24, "h": 1}},
        {
          "id": 15, "type": "timeseries", "title": "Leader changes in 15 minutes", "gridPos": {"x": 0, "y": 22, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0, "decimals": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "round(max(increase(outrigger_raft_leader_changes_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\", pool!=\"learners\"}[15m])))", "legendFormat": "Changes"}
          ]
        },
        {
          "id": 16, "type": "timeseries", "title": "Replication lag", "gridPos": {"x": 8, "y": 22, "w": 8, "h": 8},
          "description": "Entries behind the leader's commit index.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "max by (peer) (outrigger_peer_lag_entries{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "{{peer}}"}
          ]
        },
        {
          "id": 17, "type": "timeseries", "title": "Peers that the leader cannot reach", "gridPos": {"x": 16, "y": 22, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0, "decimals": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum((1 - outrigger_peer_active{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}) * (1 - outrigger_peer_is_learner{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}))", "legendFormat": "Voters"},
            {"refId": "B", "expr": "sum((1 - outrigger_peer_active{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}) * outrigger_peer_is_learner{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Learners"}
          ]
        },
        {"id": 18, "type": "row", "title": "Resources", "gridPos": {"x": 0, "y": 30, "w": 24, "h": 1}},
        {
          "id": 19, "type": "timeseries", "title": "WAL fsync, 99th percentile", "gridPos": {"x": 0, "y": 31, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "histogram_quantile(0.99, sum by (pod, le) (rate(outrigger_wal_fsync_seconds_bucket{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval])))", "legendFormat": "{{pod}}"}
          ]
        },
        {
          "id": 20, "type": "timeseries", "title": "WAL and snapshot size", "gridPos": {"x": 8, "y": 31, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "outrigger_wal_size_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"} + outrigger_snapshot_size_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}", "legendFormat": "{{pod}}"}
          ]
        },
        {
          "id": 21, "type": "timeseries", "title": "Backup size", "gridPos": {"x": 16, "y": 31, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "bytes", "min": 0, "noValue": "No backup"}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "max(outrigger_operator_backup_size_bytes{namespace=\"$namespace\", name=\"$raftcluster\"})", "legendFormat": "Latest backup"}
          ]
        },
        {
          "id": 22, "type": "timeseries", "title": "Sidecar CPU", "gridPos": {"x": 0, "y": 39, "w": 12, "h": 8},
          "description": "In cores.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "rate(process_cpu_seconds{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval])", "legendFormat": "{{pod}}"}
          ]
        },
        {
          "id": 23, "type": "timeseries", "title": "Sidecar memory", "gridPos": {"x": 12, "y": 39, "w": 12, "h": 8},
          "description": "Resident memory.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "process_resident_memory_bytes{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}", "legendFormat": "{{pod}}"}
          ]
        },
        {"id": 24, "type": "row", "title": "Files of a singleton", "gridPos": {"x": 0, "y": 47, "w": 24, "h": 1}},
        {
          "id": 25, "type": "timeseries", "title": "Time that output waits", "gridPos": {"x": 0, "y": 48, "w": 8, "h": 8},
          "description": "The latency that storing the files adds to the program's responses and other output.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "histogram_quantile(0.5, sum by (le) (rate(outrigger_singleton_output_wait_seconds_bucket{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval])))", "legendFormat": "Median"},
            {"refId": "B", "expr": "histogram_quantile(0.99, sum by (le) (rate(outrigger_singleton_output_wait_seconds_bucket{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval])))", "legendFormat": "99th percentile"},
            {"refId": "C", "expr": "max(outrigger_singleton_output_longest_wait_seconds{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Longest current wait"}
          ]
        },
        {
          "id": 26, "type": "timeseries", "title": "Cuts and pauses", "gridPos": {"x": 8, "y": 48, "w": 8, "h": 8},
          "description": "A cut stores the files as they are at one moment. The program is paused for one only if its files keep changing.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "ops", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum(rate(outrigger_singleton_files_cuts_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval]))", "legendFormat": "Cuts"},
            {"refId": "B", "expr": "sum(rate(outrigger_singleton_files_pauses_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval]))", "legendFormat": "Pauses"}
          ]
        },
        {
          "id": 27, "type": "timeseries", "title": "Stored changes", "gridPos": {"x": 16, "y": 48, "w": 8, "h": 8},
          "description": "The changed bytes in the cuts.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "Bps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum(rate(outrigger_singleton_files_cut_bytes_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval]))", "legendFormat": "Changed"}
          ]
        },
        {
          "id": 28, "type": "timeseries", "title": "Files compared in full", "gridPos": {"x": 0, "y": 56, "w": 8, "h": 8},
          "description": "The bytes that the wrapper reads because it cannot tell where a file has changed, by cause.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "Bps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum by (cause) (rate(outrigger_singleton_files_compared_bytes_total{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}[$__rate_interval]))", "legendFormat": "{{cause}}"}
          ]
        },
        {
          "id": 29, "type": "timeseries", "title": "Lag of the standbys", "gridPos": {"x": 8, "y": 56, "w": 8, "h": 8},
          "description": "The time since each standby last knew that it had the latest stored files.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "outrigger_singleton_standby_lag_seconds{namespace=\"$namespace\", raftcluster=\"$raftcluster\"}", "legendFormat": "{{pod}}"}
          ]
        },
        {
          "id": 30, "type": "timeseries", "title": "Wrappers with a problem", "gridPos": {"x": 16, "y": 56, "w": 8, "h": 8},
          "description": "An unfit pod stays out of the election. A blocked one cannot store or read the files.",
          "datasource": {"type": "prometheus", "uid": "${datasource}"},
          "fieldConfig": {"defaults": {"unit": "short", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "expr": "sum(outrigger_singleton_unfit{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Unfit"},
            {"refId": "B", "expr": "sum(outrigger_singleton_files_blocked{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Blocked"},
            {"refId": "C", "expr": "sum(1 - outrigger_singleton_wrapper_up{namespace=\"$namespace\", raftcluster=\"$raftcluster\"})", "legendFormat": "Not responding"}
          ]
        }
      ]
    }

---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: outrigger:outrigger-system:outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
rules:
  - apiGroups: [""]
    # Whether a silent member's node, or the only one that has its volume, is there and ready. Neither has a namespace.
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    # Checked before volumes are moved to another class.
    resources: [storageclasses]
    verbs: [get]
  - apiGroups: [coordination.k8s.io]
    # Whether another release that looks after a RaftCluster is alive.
    resources: [leases]
    verbs: [get]
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: outrigger:outrigger-system:outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: outrigger:outrigger-system:outrigger
subjects:
  - kind: ServiceAccount
    name: outrigger-acts
    namespace: outrigger-system
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: outrigger
  namespace: shop
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
rules:
  - apiGroups: [outrigger.dev]
    resources: [raftclusters]
    verbs: [get, list, watch]
  - apiGroups: [outrigger.dev]
    # Created by a schedule, and deleted when there are many of them; their files stay.
    resources: [raftbackups]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [outrigger.dev]
    resources: [raftusers]
    verbs: [list, watch]
  - apiGroups: [outrigger.dev]
    resources: [raftclusters/status, raftbackups/status, raftusers/status]
    verbs: [update]
  - apiGroups: [outrigger.dev]
    # Owner references that block the owner's deletion need it.
    resources: [raftclusters/finalizers, raftbackups/finalizers]
    verbs: [update]
  - apiGroups: [batch]
    # They move snapshot files between members and where backups are stored.
    resources: [jobs]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [apps]
    # Deleted, without its pods, only to be recreated with other claim templates.
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    # The archiver of spec.backup.continuous.
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [apps]
    # Compared to find out whether a pod can be updated in place.
    resources: [controllerrevisions]
    verbs: [get]
  - apiGroups: [""]
    # Deleted by nobody. But some clusters ask for that right when an object whose owner was deleted gets the next one.
    resources: [services, configmaps]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    # Deleted in a rolling update. Patched to set labels and the sidecar's image.
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    # Marked with the cluster's id, and grown; deleted to give a member whose disk is lost an empty one, and by spec.deletionPolicy.
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    # The certificates of members and the credentials of RaftUsers. Nobody deletes them: see services.
    resources: [secrets]
    verbs: [get, create, update, delete]
  - apiGroups: [""]
    # A singleton's standbys must not take over after one of theirs has changed. The operator lists and watches only the metadata.
    resources: [secrets, configmaps]
    verbs: [list, watch]
  - apiGroups: [policy]
    # Listed to report a second budget that blocks evictions.
    resources: [poddisruptionbudgets]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    # Listed so that a generated policy does not open what other policies close.
    resources: [networkpolicies]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [""]
    # Why a StatefulSet's pods are refused is told in Events only.
    resources: [events]
    verbs: [list]
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: outrigger
  namespace: billing
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
rules:
  - apiGroups: [outrigger.dev]
    resources: [raftclusters]
    verbs: [get, list, watch]
  - apiGroups: [outrigger.dev]
    # Created by a schedule, and deleted when there are many of them; their files stay.
    resources: [raftbackups]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [outrigger.dev]
    resources: [raftusers]
    verbs: [list, watch]
  - apiGroups: [outrigger.dev]
    resources: [raftclusters/status, raftbackups/status, raftusers/status]
    verbs: [update]
  - apiGroups: [outrigger.dev]
    # Owner references that block the owner's deletion need it.
    resources: [raftclusters/finalizers, raftbackups/finalizers]
    verbs: [update]
  - apiGroups: [batch]
    # They move snapshot files between members and where backups are stored.
    resources: [jobs]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [apps]
    # Deleted, without its pods, only to be recreated with other claim templates.
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    # The archiver of spec.backup.continuous.
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [apps]
    # Compared to find out whether a pod can be updated in place.
    resources: [controllerrevisions]
    verbs: [get]
  - apiGroups: [""]
    # Deleted by nobody. But some clusters ask for that right when an object whose owner was deleted gets the next one.
    resources: [services, configmaps]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    # Deleted in a rolling update. Patched to set labels and the sidecar's image.
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    # Marked with the cluster's id, and grown; deleted to give a member whose disk is lost an empty one, and by spec.deletionPolicy.
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    # The certificates of members and the credentials of RaftUsers. Nobody deletes them: see services.
    resources: [secrets]
    verbs: [get, create, update, delete]
  - apiGroups: [""]
    # A singleton's standbys must not take over after one of theirs has changed. The operator lists and watches only the metadata.
    resources: [secrets, configmaps]
    verbs: [list, watch]
  - apiGroups: [policy]
    # Listed to report a second budget that blocks evictions.
    resources: [poddisruptionbudgets]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    # Listed so that a generated policy does not open what other policies close.
    resources: [networkpolicies]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [""]
    # Why a StatefulSet's pods are refused is told in Events only.
    resources: [events]
    verbs: [list]
---
# Source: outrigger/templates/rbac.yaml
# Which of the operators acts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: outrigger-leader
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [outrigger]
    verbs: [get, patch]
  - apiGroups: [coordination.k8s.io]
    # What is being made has no name yet to go by.
    resources: [leases]
    verbs: [create]
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: outrigger
  namespace: shop
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: outrigger
subjects:
  - kind: ServiceAccount
    name: outrigger-acts
    namespace: outrigger-system
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: outrigger
  namespace: billing
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: outrigger
subjects:
  - kind: ServiceAccount
    name: outrigger-acts
    namespace: outrigger-system
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: outrigger-leader
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: outrigger-leader
subjects:
  - kind: ServiceAccount
    name: outrigger-acts
    namespace: outrigger-system

---
# Source: outrigger/templates/metrics.yaml
apiVersion: v1
kind: Service
metadata:
  name: outrigger-metrics
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
  annotations:
    prometheus.io/scrape: "true"
spec:
  # Headless: what is asked for is each operator, not one of them.
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  selector:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
  ports:
    - {name: http, port: 8080, targetPort: http, protocol: TCP}
---
# Source: outrigger/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outrigger
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  replicas: 3
  strategy:
    type: RollingUpdate
    # The next operator stands by before the last one goes.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: outrigger-operator
      app.kubernetes.io/instance: outrigger
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: outrigger
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: outrigger-operator
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: outrigger-0.6.0
        team: storage
      annotations:
        kubectl.kubernetes.io/default-container: operator
        note: looked-after
    spec:
      serviceAccountName: outrigger-acts
      automountServiceAccountToken: true
      enableServiceLinks: false
      imagePullSecrets:
        - name: registry
      priorityClassName: system-cluster-critical
      # All that the `restricted` Pod Security Standard asks for.
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: registry.example:5000/mirror/outrigger-operator@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
          imagePullPolicy: Always
          args:
            - run
            - --sidecar-image=registry.example:5000/mirror/outrigger:0.1.0-arm
            - --cluster-domain=k8s.example
            - --rolls-at-once=20
            - --log-format=text
            - --http-listen=[::]:8080
            - --certificate-lifetime=2160h
            - --authority-lifetime=87600h
            - --authority-overlap=1h
            - --lease-name=outrigger
            - --no-user-ids
            - --no-network-policies
            - --default-access=Pod
            - --namespace=shop
            - --namespace=billing
          env:
            - name: OUTRIGGER_OPERATOR_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: OUTRIGGER_POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # What goes wrong with a call is in the operator's own words; the client's would have the whole answer, users' objects and all.
            - name: RUST_LOG
              value: error,kube_client::client=off,outrigger_operator=error
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
          # A replica is ready once it has listed the clusters and can move their leader Services, with or without the Lease.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 1
              memory: 64Mi
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - effect: NoSchedule
          key: control-plane
          operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: kubernetes.io/arch
                operator: In
                values:
                - amd64
                - arm64
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: outrigger-operator
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule

---
# Source: outrigger/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: outrigger-learners
  namespace: outrigger-system
  labels:
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: outrigger-0.6.0
    release: prometheus
spec:
  namespaceSelector:
    matchNames: ["shop","billing"]
  selector:
    matchExpressions:
      - {key: outrigger.dev/learner-of, operator: Exists}
  podMetricsEndpoints:
    - port: outrigger-http
      path: /metrics
      interval: 15s
      relabelings:
        # Members export a label `name`, and `cluster` usually names the Kubernetes cluster.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_outrigger_dev_learner_of]
          targetLabel: raftcluster
        - action: replace
          replacement: learners
          targetLabel: pool
        - action: replace
          sourceLabels: [namespace, pod]
          separator: /
          targetLabel: instance
        - regex: voters/(.+)
          replacement: etcd/$1
          separator: /
          sourceLabels:
          - pool
          - namespace
          - raftcluster
          targetLabel: job
---
# Source: outrigger/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: outrigger-voters
  namespace: outrigger-system
  labels:
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: outrigger-0.6.0
    release: prometheus
spec:
  namespaceSelector:
    matchNames: ["shop","billing"]
  selector:
    matchExpressions:
      - {key: outrigger.dev/cluster, operator: Exists}
  podMetricsEndpoints:
    - port: outrigger-http
      path: /metrics
      interval: 15s
      relabelings:
        # Members export a label `name`, and `cluster` usually names the Kubernetes cluster.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_outrigger_dev_cluster]
          targetLabel: raftcluster
        - action: replace
          replacement: voters
          targetLabel: pool
        - action: replace
          sourceLabels: [namespace, pod]
          separator: /
          targetLabel: instance
        - regex: voters/(.+)
          replacement: etcd/$1
          separator: /
          sourceLabels:
          - pool
          - namespace
          - raftcluster
          targetLabel: job

---
# Source: outrigger/templates/metrics.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: outrigger
  namespace: outrigger-system
  labels:
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: outrigger-0.6.0
    release: prometheus
spec:
  # Alerts for Prometheus. The chart installs them with metrics.prometheusRule.enabled; without the Prometheus Operator, list this file under
  # rule_files. `severity` is critical if somebody must be paged, and warning if the next working day is early enough.
  # `runbook` is the page to read in Outrigger's repository; metrics.prometheusRule.runbookUrl adds a link to your copy of it.
  #
  # Each alert needs a test in tests/chart/alerts_test.yaml and a row in docs/operating/monitoring.md.
  groups:
    - name: outrigger
      rules:
        # The operator's series call a cluster `name`, and the members' series `raftcluster`. This one has both labels.
        - record: outrigger:hibernated
          expr: |
            label_replace(
              max by (namespace, name) (outrigger_operator_condition_reason{condition="QuorumLost", reason="Hibernated"}),
              "raftcluster", "$1", "name", "(.+)")
        # The clusters with a leader Service. It repeats its last value while their operator is down, whose series are gone then.
        - record: outrigger:leader_service
          expr: |
            group by (job, namespace, name) (outrigger_operator_condition{condition="LeaderServiceReady"})
              unless on (namespace, name) outrigger:hibernated
            or group by (job, namespace, name) (outrigger:leader_service) unless on (job) outrigger_operator_leading == 1
  
        # These use the operator's metrics, scraped with honor_labels.
        - alert: OutriggerQuorumLost
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="QuorumLost"}) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 30s
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: quorum is lost, and it accepts no writes"
            description: "Begin with: kubectl outrigger quorum {{ $labels.name }} -n {{ $labels.namespace }}. Do not delete any pod or PVC before that."
            runbook: docs/operating/disaster-recovery.md#quorum-lost
            runbook_url: https://wiki.example/outrigger/operating/disaster-recovery.md#quorum-lost
        - alert: OutriggerUnavailable
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="Available"}) == 0
            unless max by (namespace, name) (outrigger_operator_condition{condition="Ready"}) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} accepts no writes"
            description: "The reason: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/troubleshooting.md#first-steps
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#first-steps
        - alert: OutriggerDiverged
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="Diverged"}) == 1
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has lost acknowledged writes, which one member may still have"
            description: "Delete no volume. The member: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/disaster-recovery.md#preserve-a-volume
            runbook_url: https://wiki.example/outrigger/operating/disaster-recovery.md#preserve-a-volume
        - alert: OutriggerStateMachineDiverged
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="StateMachineDiverged"}) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: replicas of the application's state machine differ"
            description: "The pods and the first differing command: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/troubleshooting.md#replicas-have-diverged
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#replicas-have-diverged
        - alert: OutriggerVolumesTerminating
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="VolumesTerminating"}) == 1
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its PVCs were deleted, and the data is lost when its pods stop"
            description: "Make a backup now: kubectl outrigger backup {{ $labels.name }} -n {{ $labels.namespace }} --wait"
            runbook: docs/operating/disaster-recovery.md#deleted-pvcs
            runbook_url: https://wiki.example/outrigger/operating/disaster-recovery.md#deleted-pvcs
        - alert: OutriggerNoReadyApplication
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="ApplicationUnavailable"}) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the application works in none of its pods"
            description: "Check the application's logs, and run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#pods-and-rolling-updates
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#pods-and-rolling-updates
        - alert: OutriggerNoLeaderEndpoint
          # The condition turns true after 30 seconds without an endpoint.
          expr: |
            max by (namespace, name) (outrigger_operator_condition_reason{condition="Degraded", reason="NoLeaderEndpoint"})
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its leader Service has no endpoint"
            description: "Clients cannot reach the leader. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#leader-service
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#leader-service
        - alert: OutriggerFilesBlocked
          expr: |
            max by (namespace, name) (outrigger_operator_singleton_files_blocked) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its singleton waits for its files, and clients get no response"
            description: "The files cannot be stored or read. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#singleton
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#singleton
        - alert: OutriggerLeaderServiceNotFollowing
          expr: outrigger:leader_service unless on (job) outrigger_operator_leading == 1
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its leader Service cannot follow a failover, because the operator is down"
            description: "The Service keeps its pod, even if that becomes a standby. Look at the operators' pods and logs, and at their Lease."
            runbook: docs/operating/troubleshooting.md#operator
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#operator
        - alert: OutriggerNoOperator
          expr: absent(outrigger_operator_leading == 1)
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "No Outrigger operator is active: clusters keep serving, but are not repaired or scaled"
            description: "Look at the operators' pods and logs, and at their Lease."
            runbook: docs/operating/troubleshooting.md#operator
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#operator
        - alert: OutriggerStalled
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="Stalled"}) == 1
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} needs manual intervention"
            description: "For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#reasons
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#reasons
        - alert: OutriggerSidecarTooOld
          expr: |
            max by (namespace, name) (outrigger_operator_condition_reason{reason="SidecarTooOld"})
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: a sidecar is too old to read its data"
            description: "Keep the volume and deploy the newer image. For the member, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/upgrades.md#roll-back
            runbook_url: https://wiki.example/outrigger/operating/upgrades.md#roll-back
        - alert: OutriggerDegraded
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="Degraded"}) == 1
            unless on (namespace, name) outrigger_operator_condition_reason{condition="Degraded", reason="NoLeaderEndpoint"}
            unless on (namespace, name) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} tolerates fewer failures than its size promises"
            description: "A member is out of sync, or data is damaged. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#member-status
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#member-status
        - alert: OutriggerRolloutStuck
          # The condition turns true after ten minutes without progress.
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="RolloutStuck"}) == 1
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its rolling update makes no progress"
            description: "Fix or revert the spec. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/upgrades.md#rolling-updates
            runbook_url: https://wiki.example/outrigger/operating/upgrades.md#rolling-updates
        - alert: OutriggerQuorumOnOneNode
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="QuorumOnOneNode"}) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} runs a majority of its voters on one node or in one zone"
            description: "Move a member. For the node or zone, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/scaling.md#spread-members-across-nodes
            runbook_url: https://wiki.example/outrigger/operating/scaling.md#spread-members-across-nodes
        - alert: OutriggerNotBackedUp
          expr: |
            max by (namespace, name) (outrigger_operator_condition{condition="BackedUp"}) == 0
            unless on (namespace, name) outrigger:hibernated
          # For a daily schedule, whose first backup may be a day away.
          for: 25h
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has no new backup"
            description: "Why: kubectl get raftbackups -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#backups
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#backups
        - alert: OutriggerBackupOverdue
          expr: |
            max by (namespace, name) (outrigger_operator_condition_reason{condition="BackedUp", reason=~"BackupOverdue|BackupFailed"})
            unless on (namespace, name) outrigger:hibernated
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the latest backup failed, or two scheduled backups were missed"
            description: "For the cause, run: kubectl get raftbackups -o wide -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#backups
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#backups
        - alert: OutriggerArchiveBehind
          expr: |
            (
              max by (namespace, name) (outrigger_operator_archive_lag_seconds) > 60
              or max by (namespace, name) (outrigger_operator_condition_reason{condition="BackedUp", reason="ArchiverUnavailable"})
              or max by (namespace, name) (outrigger_operator_archive_lag_seconds unless outrigger_operator_archive_window_start_timestamp_seconds)
            )
            unless on (namespace, name) outrigger:hibernated
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: recent commits cannot be restored from the archive"
            description: "For the cause and the recovery window, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#backups
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#backups
        - alert: OutriggerBackupVerificationFailed
          expr: |
            max by (namespace, name) (outrigger_operator_condition_reason{condition="BackedUp", reason="VerificationFailed"})
            unless on (namespace, name) outrigger:hibernated
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: a test restore of the backups failed"
            description: "For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#backups
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#backups
        - alert: OutriggerClientCertificate
          # The operator compares the time left with the certificate's lifetime, so short-lived certificates do not fire this.
          expr: |
            max by (namespace, name) (outrigger_operator_condition_reason{
              condition="TLSReady", reason=~"CertificateExpiring|CertificateUnusable|CertificateMissing|CertificateNotLoaded|WrongNames"
            })
            unless on (namespace, name) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the certificate of its client port expires soon or cannot be used"
            description: "Read the condition TLSReady: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#security
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#security
        - alert: OutriggerNearLimit
          expr: |
            max by (namespace, name, condition) (outrigger_operator_condition{condition=~"SpaceLow|Undersized"}) == 1
            unless on (namespace, name) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} is running out of capacity ({{ $labels.condition }})"
            description: "Which, and where: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/operating/scaling.md#quota-and-memory
            runbook_url: https://wiki.example/outrigger/operating/scaling.md#quota-and-memory
        - alert: OutriggerPodsFailing
          expr: |
            max by (namespace, name, condition) (outrigger_operator_condition{condition=~"ContainersFailing|StateMachineNotReady"}) == 1
            unless on (namespace, name) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: containers or applications in its pods do not work ({{ $labels.condition }})"
            description: "Which: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
            runbook: docs/reference/conditions.md#pods-and-rolling-updates
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#pods-and-rolling-updates
  
        # These use the members' metrics, with the target labels of the chart's PodMonitors.
        - alert: OutriggerMemberWithoutLeader
          # Voters only. A learner that has not joined has no role yet, and targets of your own scrape configuration may have no pool.
          expr: |
            outrigger_raft_has_leader{pool!="learners"} == 0 unless ignoring (role) outrigger_raft_role{role="learner"} == 1
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "Member {{ $labels.instance }} has no leader"
            description: "Seen by the member itself, so it needs no operator."
            runbook: docs/reference/conditions.md#quorum-and-membership
            runbook_url: https://wiki.example/outrigger/reference/conditions.md#quorum-and-membership
        - alert: OutriggerFrequentLeaderChanges
          # Not `> 3`: increase() extrapolates three changes to slightly more.
          expr: |
            max by (namespace, raftcluster, job) (
              increase(outrigger_raft_leader_changes_total{pool!="learners"}[15m])
              unless ignoring (role) outrigger_raft_role{role="learner"} == 1
            ) >= 4
            unless on (namespace, raftcluster) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} changed its leader more than 3 times in 15 minutes"
            description: "Check the voters' restarts, CPU throttling, WAL fsync latency and network."
            runbook: docs/operating/troubleshooting.md#frequent-leader-changes
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#frequent-leader-changes
        - alert: OutriggerLearnerBehind
          # The leader reports the learners that have joined, even if they are down. The others report that they have no leader.
          expr: |
            max by (namespace, raftcluster, peer) (
              (outrigger_peer_lag_entries > 4096 or outrigger_peer_active == 0) and outrigger_peer_is_learner == 1
              or label_replace(outrigger_raft_has_leader{pool="learners"} == 0, "peer", "$1", "pod", "(.+)")
                and on (namespace, raftcluster) outrigger_raft_is_leader == 1
            )
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "Learner {{ $labels.namespace }}/{{ $labels.peer }} is behind the leader or unreachable"
            description: "Its application reads stale data or gets errors. The quorum is not affected. Check the learner's pod, volume and network."
            runbook: docs/operating/troubleshooting.md#a-learner-is-behind
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#a-learner-is-behind
        - alert: OutriggerMemberStalled
          expr: |
            outrigger_stalled == 1
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: "The {{ $labels.component }} of member {{ $labels.instance }} makes no progress"
            description: "Check the member's volume and node. The other members serve while they have a quorum."
            runbook: docs/operating/troubleshooting.md#stalled-member
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#stalled-member
        - alert: OutriggerKeysLost
          expr: |
            max by (namespace, raftcluster) (outrigger_lost_keys) > 0
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} has keys whose value no member has"
            description: "Reads of them fail. Overwrite or delete the keys that `outrigger lost list` names."
            runbook: docs/operating/troubleshooting.md#a-value-is-lost
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#a-value-is-lost
        - alert: OutriggerValueAwaited
          expr: |
            max by (namespace, raftcluster) (outrigger_value_awaited) > 0
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} has a member that cannot apply writes without a damaged value"
            description: "Start the missing members. If this lasts, `outrigger lost list` says what to do."
            runbook: docs/operating/troubleshooting.md#a-value-is-lost
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#a-value-is-lost
        - alert: OutriggerDamageNotRepaired
          expr: |
            max by (namespace, raftcluster) (outrigger_damaged_files) > 0
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} has damaged files that are not repaired"
            description: "Do not restart the member. To find it, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
            runbook: docs/operating/troubleshooting.md#a-file-is-damaged
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#a-file-is-damaged
        - alert: OutriggerSlowFsync
          expr: |
            histogram_quantile(0.99, rate(outrigger_wal_fsync_seconds_bucket[5m])) > 0.1
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "The 99th percentile of WAL fsync on member {{ $labels.instance }} is {{ $value | humanizeDuration }}"
            description: "Check the member's volume, and what else writes to its disk."
            runbook: docs/operating/troubleshooting.md#stalled-member
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#stalled-member
        - alert: OutriggerWritesStoppedByAlarm
          expr: |
            outrigger_alarms_raised > 0
            unless on (namespace, raftcluster) outrigger:hibernated
          labels: {severity: critical}
          annotations:
            summary: "Member {{ $labels.instance }}: a client has raised an alarm, which stops writes"
            description: "In the sidecar, outrigger alarm list names it, and outrigger alarm disarm clears it."
            runbook: docs/operating/troubleshooting.md#out-of-space
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#out-of-space
        - alert: OutriggerOutOfSpace
          expr: |
            outrigger_nospace == 1
            unless on (namespace, raftcluster) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "Member {{ $labels.instance }} has no space left for writes"
            description: "Delete keys, or raise spec.consensus.quota."
            runbook: docs/operating/troubleshooting.md#out-of-space
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#out-of-space
        - alert: OutriggerCertificateExpires
          # The series is 0 on a peer port without TLS.
          expr: |
            (outrigger_peer_tls_certificate_expiry_seconds > 0) - time() < 10 * 86400
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 1h
          labels: {severity: warning}
          annotations:
            summary: "The certificate of member {{ $labels.instance }} expires in less than ten days"
            description: "It is renewed after two thirds of its lifetime. Check that the operator is running and has the RBAC permissions to write Secrets."
            runbook: docs/operating/certificates.md#tls-errors
            runbook_url: https://wiki.example/outrigger/operating/certificates.md#tls-errors
        - alert: OutriggerAuditLinesDropped
          # Lines about denied requests are rate-limited by design.
          expr: |
            increase(outrigger_audit_dropped_lines_total{class!="denied"}[15m]) > 0
            unless on (namespace, raftcluster) outrigger:hibernated
          labels: {severity: warning}
          annotations:
            summary: "The audit log of member {{ $labels.instance }} is missing lines of the class {{ $labels.class }}"
            description: "Audit fewer prefixes, or check what slows down the node's container logs."
            runbook: docs/operating/audit.md#dropped-lines
            runbook_url: https://wiki.example/outrigger/operating/audit.md#dropped-lines
        - alert: OutriggerSlowOutput
          expr: |
            histogram_quantile(0.99, rate(outrigger_singleton_output_wait_seconds_bucket[5m])) > 0.25
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "The 99th percentile of the time that the singleton's output in {{ $labels.instance }} waits for its files is {{ $value | humanizeDuration }}"
            description: "For advice about slow files, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
            runbook: docs/operating/troubleshooting.md#output-waits-long
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#output-waits-long
        - alert: OutriggerStandbyBehind
          # An unfit pod has an alert of its own.
          expr: |
            outrigger_singleton_standby_lag_seconds > 60 unless outrigger_singleton_unfit == 1
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "The files of the standby {{ $labels.instance }} are {{ $value | humanizeDuration }} behind"
            description: "A failover would lose nothing, but would take longer. Check the pod's log, disk and CPU limit."
            runbook: docs/operating/troubleshooting.md#a-standby-is-behind
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#a-standby-is-behind
        - alert: OutriggerPodUnfit
          expr: |
            outrigger_singleton_unfit == 1
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "The pod {{ $labels.instance }} could not serve the singleton's files, so it cannot take over"
            description: "For the cause and the remedy, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
            runbook: docs/operating/troubleshooting.md#a-pod-is-unfit
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#a-pod-is-unfit
        - alert: OutriggerFilesComparedInFull
          expr: |
            sum without (cause) (rate(outrigger_singleton_files_compared_bytes_total[5m])) > 100 * 1024 * 1024
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "The wrapper in {{ $labels.instance }} reads {{ $value | humanize1024 }}B of files each second to find their changes"
            description: "This costs CPU and latency, but no data. For advice, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
            runbook: docs/operating/troubleshooting.md#files-are-compared-in-full
            runbook_url: https://wiki.example/outrigger/operating/troubleshooting.md#files-are-compared-in-full
        - alert: OutriggerMemberNotScraped
          expr: |
            up{container="outrigger-sidecar"} == 0
            unless on (namespace, raftcluster) outrigger:hibernated
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "Prometheus cannot scrape member {{ $labels.namespace }}/{{ $labels.pod }}, so its other alerts cannot fire"
            description: "If the sidecar is running, check that your NetworkPolicies admit Prometheus to port 2381."
            runbook: docs/operating/monitoring.md#network-policies
            runbook_url: https://wiki.example/outrigger/operating/monitoring.md#network-policies

---
# Source: outrigger/templates/metrics.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: outrigger
  namespace: outrigger-system
  labels:
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: outrigger-0.6.0
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: outrigger-operator
      app.kubernetes.io/instance: outrigger
  endpoints:
    - port: http
      path: /metrics
      # The label `namespace` is the cluster's, not the operator's.
      honorLabels: true
      interval: 15s
---
# Source: outrigger/templates/uninstall-warning.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: outrigger.outrigger-system.outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: "outrigger-system"
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [deployments]
        resourceNames: ["outrigger"]
  validations:
    - expression: "false"
      message: >-
        without Outrigger's operator no leader Service follows a failover, so each singleton loses its clients at its next one, and
        the status of the RaftClusters is no longer updated: install the operator again, or move those applications first
---
# Source: outrigger/templates/uninstall-warning.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: outrigger.outrigger-system.outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  policyName: outrigger.outrigger-system.outrigger
  validationActions: [Warn]
