{{- /* `helm upgrade --reuse-values` has no defaults for these values. */}}
{{- $monitor := .Values.metrics.podMonitor | default dict }}
{{- if $monitor.enabled }}
{{- /* Voters and learners have different labels, and a selector cannot express "or". */}}
{{- range $pool, $label := dict "voters" "outrigger.dev/cluster" "learners" "outrigger.dev/learner-of" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "outrigger.name" $ }}-{{ $pool }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- merge (include "outrigger.labels" $ | fromYaml) ($monitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  namespaceSelector:
    {{- if $.Values.watchNamespaces }}
    matchNames: {{ toJson $.Values.watchNamespaces }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchExpressions:
      - {key: {{ $label }}, operator: Exists}
  podMetricsEndpoints:
    - port: outrigger-http
      path: /metrics
      interval: {{ $monitor.interval | default "30s" }}
      relabelings:
        # Members export a label `name`, and `cluster` usually names the Kubernetes cluster.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_{{ regexReplaceAll "[./-]" $label "_" }}]
          targetLabel: raftcluster
        - action: replace
          replacement: {{ $pool }}
          targetLabel: pool
        - action: replace
          sourceLabels: [namespace, pod]
          separator: /
          targetLabel: instance
        {{- with $monitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
{{- end }}
