# Every value differs from its default.
image: {repository: registry.example:5000/mirror/outrigger-operator, digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", pullPolicy: Always}
imagePullSecrets: [{name: registry}]
sidecar: {image: {repository: registry.example:5000/mirror/outrigger, tag: "0.1.0-arm"}}
replicas: 3
podDisruptionBudget: {enabled: true}
watchNamespaces: [shop, billing]
rollsAtOnce: 20
clusterDomain: k8s.example
openshift: true
defaultAccess: Pod
networkPolicy: {enabled: false}
log: {level: error, format: text}
metrics:
  service: {annotations: {prometheus.io/scrape: "true"}}
  serviceMonitor: {enabled: true, labels: {release: prometheus}, interval: 15s}
  podMonitor:
    enabled: true
    labels: {release: prometheus}
    interval: 15s
    relabelings: [{sourceLabels: [pool, namespace, raftcluster], separator: /, regex: voters/(.+), replacement: etcd/$1, targetLabel: job}]
  prometheusRule: {enabled: true, labels: {release: prometheus}, runbookUrl: "https://wiki.example/outrigger/"}
  dashboard: {enabled: true, namespace: grafana, labels: {grafana_dashboard: storage}, annotations: {grafana_folder: Storage}}
crds: {install: false}
serviceAccount: {create: true, name: outrigger-acts, annotations: {cloud.example/role: outrigger}}
rbac: {aggregate: false}
resources: {requests: {cpu: 1, memory: 64Mi}, limits: {memory: 1Gi}}
podLabels: {team: storage}
podAnnotations: {note: looked-after}
priorityClassName: system-cluster-critical
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: control-plane, operator: Exists, effect: NoSchedule}]
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}]}]}}}
topologySpreadConstraints: [{topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app.kubernetes.io/name: outrigger-operator}}}]
