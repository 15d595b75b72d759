fullnameOverride: ""
replicas: 3
quota: 512Mi
compaction: {}
storage:
  size: 4Gi
deletionPolicy: Retain
resources: {}
auth:
  enabled: true
  rootPassword: ""
  existingSecret: ""
  existingSecretPasswordKey: password
  allowPlaintext: false
tls:
  enabled: true
access:
  scope: Namespace
clients: {}
audit:
  enabled: false
backup: {}
restore:
  mode: None
  folder: ""
  toTime: ""
  toRevision: 0
  beforeCommand: 0
  allowPartial: false
  discardClusterIDs: []
metrics:
  podMonitor:
    enabled: false
    labels: {}
    interval: 30s
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
imagePullSecrets: []
extraSpec: {}
