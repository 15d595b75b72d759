{{- if .Values.metrics.service.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "outrigger.name" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
  {{- with .Values.metrics.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Headless: what is asked for is each operator, not one of them.
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  selector:
    {{- include "outrigger.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http, protocol: TCP}
{{- end }}
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "outrigger.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- merge (include "outrigger.labels" . | fromYaml) .Values.metrics.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "outrigger.selector" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      # The label `namespace` is the cluster's, not the operator's.
      honorLabels: true
      interval: {{ .Values.metrics.serviceMonitor.interval }}
{{- end }}
{{- if (.Values.metrics.prometheusRule).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "outrigger.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- merge (include "outrigger.labels" . | fromYaml) (.Values.metrics.prometheusRule.labels | default dict) | toYaml | nindent 4 }}
spec:
  {{- $alerts := .Files.Get "alerts.yaml" }}
  {{- with .Values.metrics.prometheusRule.runbookUrl }}
  {{- /* In a replacement, `$$` is a literal `$`. */}}
  {{- $docs := trimSuffix "/" . | replace "$" "$$" }}
  {{- $alerts = regexReplaceAll "(?m)^( +)runbook: docs(/.+)$" $alerts (printf "${0}\n${1}runbook_url: %s${2}" $docs) }}
  {{- end }}
  {{- $alerts | trim | nindent 2 }}
{{- end }}
