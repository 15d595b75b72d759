# Every value of the chart, with its default. values.schema.json refuses what is not listed here.

# The operator's image.
image:
  # Registry and name, without a tag. A mirror is named here and in sidecar.image.
  repository: outrigger-operator
  # The tag; the chart's appVersion when empty.
  tag: ""
  # sha256:…; wins over the tag when it is given.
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
    # sha256:…; wins over the tag when it is given.
    digest: ""

# Operators: one acts, the others wait to take over. 1 is enough where minutes without repairs and scaling do no harm: clusters
# serve without any operator.
replicas: 2

# Whether evictions leave one operator alone. Has no effect with one replica, which it would make undrainable.
podDisruptionBudget:
  enabled: true

# The namespaces whose RaftClusters are looked after. Empty: all of them, by a ClusterRole. Otherwise by a Role in each, which must exist
# when the chart is installed; of the other namespaces the operator then sees Leases only, and cluster-wide
# nodes and PersistentVolumes. Two releases must have none in common, and only one of them has crds.install: true.
watchNamespaces: []

# How many clusters restart outdated pods at once, one pod each, the leader last. An upgrade that brings another sidecar makes the pods of all
# clusters outdated that name no image themselves. A roll that does not come forward for ten minutes is no longer counted.
rollsAtOnce: 5

# The DNS domain of the Kubernetes cluster, as kubelets are told (--cluster-domain). Members find each other by it.
clusterDomain: cluster.local

# Whether the platform chooses the users and groups of pods and refuses ids outside a namespace's range, as OpenShift does. true: the operator and
# the members name none. auto: so where the API server serves security.openshift.io; `helm template` asks none, so say true or false there.
# A change restarts the members of all clusters, one at a time.
openshift: auto

# Who can connect to the client port of a new RaftCluster without spec.access. Open: everyone, unless your own NetworkPolicies restrict it.
# Namespace: pods of its namespace. Pod: only containers of the members' pods. A change does not affect existing clusters.
defaultAccess: Open

# The NetworkPolicy of each RaftCluster. It restricts the peer port to the members, their Jobs and the operator, and the client port as
# spec.access says.
networkPolicy:
  # false: none is made. For a network plugin that does not know port ranges (endPort), and so closes your applications' ports. Members
  # and the operator prove themselves by certificates either way. The scopes Namespace and Peers of spec.access then have no effect.
  enabled: true

# The certificates that members and the operator speak under; the operator makes and renews them. Hours, minutes or seconds.
certificates:
  # How long a member's is good. It is renewed, without a restart, when two thirds of that are over.
  lifetime: 2160h
  # How long a cluster's certificate authority is good. It is replaced when two thirds of that are over.
  authorityLifetime: 87600h
  # How long a new authority is believed before it signs, and the former one after: longer than any kubelet takes to bring a changed
  # Secret into a pod.
  authorityOverlap: 1h

# The operator's own log, on its standard error. A member's is spec.sidecar.logLevel of its RaftCluster.
log:
  # error, warn, info, debug or trace.
  level: info
  # json, an object a line, or text.
  format: json

# What the operators tell of themselves at /metrics, port 8080: passes, their durations and failures, calls to the API server, clusters by
# phase. Each member has metrics of its own, on port 2381 of its pod.
metrics:
  # A headless Service, RELEASE-metrics.
  service:
    enabled: true
    # Its annotations, for a Prometheus that goes by prometheus.io/scrape.
    annotations: {}
  # A ServiceMonitor over that Service. Needs the Prometheus operator's definitions.
  serviceMonitor:
    enabled: false
    # More labels: those that your Prometheus selects by.
    labels: {}
    # How often it is asked.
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
    # The URL of your own copy of the docs directory, for the alerts' runbook_url. Empty: the project's repository.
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
  # Whether the chart brings them, and upgrades them with itself. They are kept when the chart is uninstalled: deleting them would
  # delete every RaftCluster. false: apply the files of crds/ yourself, before each upgrade.
  install: true

# The account that the operator acts by.
serviceAccount:
  # Whether the chart makes it. false: `name` has to exist; the chart still gives it its rights.
  create: true
  # Its name; the release's when empty.
  name: ""
  # Its annotations, for example for a cloud's identity.
  annotations: {}

# Rights of people.
rbac:
  # Whether who has Kubernetes's own roles view, edit or admin in a namespace may also see, or see and change, its RaftClusters.
  aggregate: true

# What an operator is given. Its memory grows with the number of RaftClusters; a limit of the processor would only delay repairs.
resources:
  requests:
    cpu: 20m
    memory: 32Mi
  limits:
    memory: 256Mi

# The operators' pods.
# More labels; those that select the pods cannot be changed.
podLabels: {}
# More annotations.
podAnnotations: {}
# A PriorityClass. system-cluster-critical needs a namespace whose quota admits it; without a class an operator waits for room like any pod.
priorityClassName: ""
# Labels that a node must have.
nodeSelector: {}
# Taints that are tolerated.
tolerations: []
# An affinity, as in a pod.
affinity: {}
# How the operators are spread, as in a pod. null: over nodes, and over zones unless affinity has a podAntiAffinity, as far as possible.
topologySpreadConstraints: null
