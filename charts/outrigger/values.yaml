# Every value of the chart, with its default. values.schema.json refuses what is not listed here.

# The operator's image.
image:
  # Registry and name, without a tag. To use a mirror, set this and sidecar.image.repository.
  repository: outrigger-operator
  # The tag; the chart's appVersion when empty.
  tag: ""
  # sha256:…; takes precedence over the tag.
  digest: ""
  # Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent

# Secrets to pull the operator's image with, in the release's namespace: a list of {name: …}. The pods of a RaftCluster are in
# its own namespace; their secrets are named in its spec.template.spec.imagePullSecrets.
imagePullSecrets: []

# The sidecar of a RaftCluster that names no image itself (spec.sidecar.image). A change restarts the sidecars of all
# those clusters, one at a time, the leaders last.
sidecar:
  image:
    # Registry and name, without a tag.
    repository: outrigger
    # The tag; the chart's appVersion when empty.
    tag: ""
    # sha256:…; takes precedence over the tag.
    digest: ""

# Operator replicas: one reconciles, and all of them move the leader Services. Clusters serve without any operator. With 1, the loss of its
# node stops repairs and scaling for minutes, and no leader Service or singleton's Service follows a failover in that time.
replicas: 2

# A PodDisruptionBudget that keeps one operator pod available. Has no effect with one replica, where it would block node drains.
podDisruptionBudget:
  enabled: true

# The namespaces whose RaftClusters are managed. Empty: all, with a ClusterRole. Otherwise a Role is created in each, and they must exist
# when the chart is installed; of the other namespaces the operator then sees Leases only, and cluster-wide
# nodes and PersistentVolumes. Two releases must have none in common, and only one of them has crds.install: true.
watchNamespaces: []

# Maximum number of clusters in a rolling update at once (one pod each, the leader last). An upgrade with a new sidecar image updates all
# clusters that set no image themselves. A rolling update that makes no progress for ten minutes is no longer counted.
rollsAtOnce: 5

# The DNS domain of the Kubernetes cluster (the kubelet's --cluster-domain). Members use it for peer discovery.
clusterDomain: cluster.local

# Whether the platform chooses the users and groups of pods and refuses ids outside a namespace's range, as OpenShift does. true: the operator and
# the members set no ids. auto: true if the API server serves security.openshift.io; `helm template` cannot detect that, so set true or false.
# A change restarts the members of all clusters, one at a time.
openshift: auto

# Who can connect to the client port of a RaftCluster that has spec.auth, and neither spec.access nor an application. Namespace: pods of
# its namespace. Pod: only containers of the members' pods. Only a cluster's own spec.access can open it further.
defaultAccess: Namespace

# The NetworkPolicy of each RaftCluster. It restricts the peer port to the members, their Jobs and the operator, and the client port as
# spec.access says.
networkPolicy:
  # false: none is created. For a network plugin without port ranges (endPort), which would block your applications' ports. Members
  # and the operator authenticate with certificates either way. The scopes Namespace and Peers of spec.access then have no effect,
  # and the condition OpenAccess says so.
  enabled: true

# The mutual TLS certificates of members and the operator, which issues and renews them. Durations in hours, minutes or seconds.
certificates:
  # Lifetime of a member's certificate. It is renewed, without a restart, after two thirds of that time.
  lifetime: 2160h
  # Lifetime of a cluster's CA. It is rotated after two thirds of that time.
  authorityLifetime: 87600h
  # How long a new CA is trusted before it signs, and the old CA afterwards. Must exceed the time that a kubelet takes to sync a changed
  # Secret into a pod.
  authorityOverlap: 1h

# The operator's own log, on its standard error. A member's is spec.sidecar.logLevel of its RaftCluster.
log:
  # error, warn, info, debug or trace.
  level: info
  # json (one object per line) or text.
  format: json

# The operator's metrics at /metrics, port 8080: reconciles, their durations and failures, API server requests, clusters by
# phase. Each member has metrics of its own, on port 2381 of its pod.
metrics:
  # A headless Service, RELEASE-metrics.
  service:
    enabled: true
    # Its annotations, for a Prometheus that discovers targets by prometheus.io/scrape.
    annotations: {}
  # A ServiceMonitor for that Service. Needs the Prometheus Operator's CRDs.
  serviceMonitor:
    enabled: false
    # More labels: those that your Prometheus selects by.
    labels: {}
    # The scrape interval.
    interval: 30s
  # PodMonitors for the voters and the learners of all RaftClusters in watchNamespaces. Needs the Prometheus Operator's CRDs.
  podMonitor:
    enabled: false
    # More labels: those that your Prometheus selects by.
    labels: {}
    # The scrape interval.
    interval: 30s
    # More relabelings, as in a PodMonitor. They can use the labels namespace, pod, raftcluster and pool.
    relabelings: []
  # A PrometheusRule with the alerts of docs/operating/monitoring.md. Needs the Prometheus Operator's CRDs, serviceMonitor and podMonitor.
  prometheusRule:
    enabled: false
    # More labels: those that your Prometheus selects by.
    labels: {}
    # The URL of your own copy of the docs directory, for the alerts' runbook_url. Empty: they have none, and only name the page.
    runbookUrl: ""
  # A ConfigMap with a Grafana dashboard. It has the label grafana_dashboard: "1", which Grafana's dashboard sidecar selects.
  dashboard:
    enabled: false
    # Its namespace, if Grafana searches only its own. Empty: the release's.
    namespace: ""
    # More labels.
    labels: {}
    # Annotations, such as grafana_folder.
    annotations: {}

# The CustomResourceDefinitions of RaftClusters, RaftBackups and RaftUsers.
crds:
  # Whether the chart installs and upgrades the CRDs. They are kept when the chart is uninstalled: deleting them would
  # delete every RaftCluster. false: apply the files of crds/ yourself, before each upgrade.
  install: true

# The operator's ServiceAccount.
serviceAccount:
  # Whether the chart creates it. false: `name` must exist; the chart still grants it its RBAC permissions.
  create: true
  # Its name; the release's when empty.
  name: ""
  # Its annotations, for example for a cloud's identity.
  annotations: {}

# RBAC permissions of users.
rbac:
  # Whether to aggregate access to RaftClusters into the built-in ClusterRoles: read for view, read and write for edit and admin.
  aggregate: true

# The operator's requests and limits. Its memory grows with the number of RaftClusters; a CPU limit would only delay repairs.
resources:
  requests:
    cpu: 20m
    memory: 32Mi
  limits:
    memory: 256Mi

# The operators' pods.
# More labels; the selector labels cannot be changed.
podLabels: {}
# More annotations.
podAnnotations: {}
# A PriorityClass. system-cluster-critical needs a namespace whose ResourceQuota allows it. Empty: the default priority.
priorityClassName: ""
# Labels that a node must have.
nodeSelector: {}
# Taints that are tolerated.
tolerations: []
# An affinity, as in a pod.
affinity: {}
# How the operators are spread, as in a pod. null: over nodes, and over zones unless affinity has a podAntiAffinity, as far as possible.
topologySpreadConstraints: null
