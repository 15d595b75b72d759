{{- /* `helm upgrade --reuse-values` has no defaults for these values. */}}
{{- $dashboard := .Values.metrics.dashboard | default dict }}
{{- if $dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "outrigger.name" . }}-dashboard
  namespace: {{ $dashboard.namespace | default .Release.Namespace | quote }}
  labels:
    {{- merge (include "outrigger.labels" . | fromYaml) ($dashboard.labels | default dict) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
  {{- with $dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  outrigger.json: |
    {{- .Files.Get "dashboard.json" | trim | nindent 4 }}
{{- end }}
