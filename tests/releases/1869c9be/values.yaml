image:
  repository: outrigger-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
sidecar:
  image:
    repository: outrigger
    tag: ""
    digest: ""
replicas: 2
podDisruptionBudget:
  enabled: true
watchNamespaces: []
rollsAtOnce: 5
clusterDomain: cluster.local
openshift: auto
defaultAccess: Namespace
networkPolicy:
  enabled: true
certificates:
  lifetime: 2160h
  authorityLifetime: 87600h
  authorityOverlap: 1h
log:
  level: info
  format: json
metrics:
  service:
    enabled: true
    annotations: {}
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 30s
  podMonitor:
    enabled: false
    labels: {}
    interval: 30s
    relabelings: []
  prometheusRule:
    enabled: false
    labels: {}
    runbookUrl: ""
  dashboard:
    enabled: false
    namespace: ""
    labels: {}
    annotations: {}
crds:
  install: true
serviceAccount:
  create: true
  name: ""
  annotations: {}
rbac:
  aggregate: true
resources:
  requests:
    cpu: 20m
    memory: 32Mi
  limits:
    memory: 256Mi
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: null
