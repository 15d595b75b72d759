# Install the operator first. `spec.X` below is a field of the RaftCluster: see `kubectl explain raftcluster.spec.X`.

# The RaftCluster's name, at most 40 characters. Defaults to RELEASE, or to RELEASE-ALIAS in a dependency.
# Do not change it later: another name is another cluster, without the data.
fullnameOverride: ""

# 1, 3, 5, 7 or 9.
replicas: 3
# The size limit of all keys, values and their history.
quota: 512Mi
# spec.consensus.compaction. The default keeps one hour of history.
compaction: {}
# spec.storage. The size must be at least 1.25 × quota + 2Gi, or 4 × quota + 512Mi if that is less.
# storageClassName defaults to global.defaultStorageClass, and then to global.storageClass.
storage:
  size: 4Gi
# Whether `helm uninstall` keeps the PVCs: Retain or Delete.
deletionPolicy: Retain
# spec.sidecar.resources. The default requests 50m of CPU and 128Mi of memory.
resources: {}

auth:
  enabled: true
  # The password of the user `root`, 1 to 72 bytes. Set either this or existingSecret. The chart generates none, because a
  # generated password would change with each `helm template` and be lost with the namespace.
  rootPassword: ""
  existingSecret: ""
  existingSecretPasswordKey: password
  # Accept passwords without TLS. The condition PlaintextCredentials reports it.
  allowPlaintext: false

# Also takes the fields of spec.tls, such as secretName. By default the operator issues the certificate.
tls:
  enabled: true

# spec.access. Add `from` to admit clients in other namespaces.
access:
  scope: Namespace

# spec.clients: limits such as maxRequestSize, maxTxnOps and maxConnections.
clients: {}

# Log administrative requests to standard output. Also takes spec.audit.writePrefixes.
audit:
  enabled: false

# spec.backup. Backups on a PVC are lost with the namespace.
backup: {}
#  schedule: "@hourly"
#  to:
#    s3: {endpoint: "https://s3.us-east-1.amazonaws.com", bucket: my-backups, credentialsSecret: s3}
#  continuous: {windowDays: 7}

restore:
  # The data of a new cluster. It never replaces existing data, and on a running cluster it can change only to None or LatestOrEmpty.
  #   None:          start empty
  #   Latest:        restore the latest backup in backup.to, and wait if there is none
  #   LatestOrEmpty: the same, but start empty if the store responds that there is none
  #   Upload:        wait for `kubectl outrigger migrate` or `upload`
  mode: None
  # Where the backups are, if the cluster had another name or namespace. Defaults to [PREFIX/]NAMESPACE/NAME.
  folder: ""
  # An earlier point of the archive: a time such as "2026-11-29T12:04:00Z", a revision, or just before a command of the state machine.
  toTime: ""
  toRevision: 0
  beforeCommand: 0
  # If the archive does not reach the point, restore the last reachable one and lose the writes after it.
  allowPartial: false
  # A restore stalls if the release's own folder has newer data than the source. To give that up, list its cluster IDs here.
  discardClusterIDs: []
  # Required if users or roles have changed since the restored point: Latest keeps today's, and Restored goes back to those of the point.
  users: ""

metrics:
  # Needs the Prometheus Operator. Leave it off if the operator's chart has a PodMonitor, which covers all clusters.
  podMonitor:
    enabled: false
    labels: {}
    interval: 30s

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default, the pods prefer different nodes and zones.
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
# Added to global.imagePullSecrets.
imagePullSecrets: []

# Merged over the RaftCluster's spec, for other fields such as onRestore, services or sidecar.image.
extraSpec: {}
