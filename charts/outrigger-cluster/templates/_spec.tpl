{{- /* The RaftCluster's spec, without extraSpec. Users' values go through toJson, so text stays text. */}}
{{- define "outrigger-cluster.spec" }}
{{- $global := .Values.global | default dict }}
replicas: {{ .Values.replicas }}
deletionPolicy: {{ .Values.deletionPolicy }}
access: {{ toJson .Values.access }}
consensus:
  quota: {{ toJson .Values.quota }}
  # Lua clients, such as APISIX, round numbers to 14 digits.
  shortRevisions: true
  {{- with .Values.compaction }}
  compaction: {{ toJson . }}
  {{- end }}
{{- $storage := omit .Values.storage "storageClassName" }}
{{- with coalesce .Values.storage.storageClassName $global.defaultStorageClass $global.storageClass }}
  {{- /* As in Bitnami's charts, "-" means no StorageClass. */}}
  {{- $_ := set $storage "storageClassName" (ternary "" . (eq . "-")) }}
{{- end }}
storage: {{ toJson $storage }}
# Always present, because the API server refuses to remove spec.auth while it is enabled.
auth: {{ pick .Values.auth "enabled" "allowPlaintext" | toJson }}
{{- range $field, $value := pick .Values "tls" "audit" }}
{{- if $value.enabled }}
{{ $field }}: {{ omit $value "enabled" | toJson }}
{{- end }}
{{- end }}
{{- with .Values.clients }}
clients: {{ toJson . }}
{{- end }}
{{- with .Values.resources }}
sidecar: {resources: {{ toJson . }}}
{{- end }}
{{- with .Values.backup }}
backup: {{ toJson . }}
{{- end }}
{{- if eq .Values.restore.mode "Upload" }}
bootstrap: {restoreFrom: {upload: true}}
{{- else if hasPrefix "Latest" .Values.restore.mode }}
bootstrap:
  restoreFrom:
    from: {{ include "outrigger-cluster.latestBackup" . }}
    {{- with .Values.restore.discardClusterIDs }}
    discardClusterIDs: {{ toJson . }}
    {{- end }}
    {{- with .Values.restore.users }}
    users: {{ . }}
    {{- end }}
{{- end }}
{{- with include "outrigger-cluster.podTemplate" . | fromJson }}
template: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "outrigger-cluster.latestBackup" }}
{{- $to := .Values.backup.to }}
{{- $prefix := dig "prefix" "" ($to.s3 | default $to.azure | default $to.gcs | default dict) | default (dig "persistentVolumeClaim" "path" "" $to) | trimAll "/" }}
{{- $folder := list $prefix .Release.Namespace (include "outrigger-cluster.fullname" .) | compact | join "/" }}
{{- $from := merge (dict "latest" (.Values.restore.folder | default $folder)) $to (pick .Values.backup "serviceAccountName") }}
{{- if eq .Values.restore.mode "LatestOrEmpty" }}
  {{- $_ := set $from "startEmptyIfNone" true }}
{{- end }}
{{- with .Values.restore.toTime }}
  {{- $_ := set $from "toTime" . }}
{{- end }}
{{- with .Values.restore.toRevision }}
  {{- $_ := set $from "toRevision" (int64 .) }}
{{- end }}
{{- with .Values.restore.beforeCommand }}
  {{- $_ := set $from "beforeCommand" (int64 .) }}
{{- end }}
{{- if .Values.restore.allowPartial }}
  {{- $_ := set $from "allowPartial" true }}
{{- end }}
{{- toJson $from }}
{{- end }}

{{- /* It has no label of the chart or the release, so that a new chart version restarts no pod. */}}
{{- define "outrigger-cluster.podTemplate" }}
{{- $secrets := list }}
{{- range concat ((.Values.global).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
  {{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- $spec := pick .Values "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" }}
{{- $_ := set $spec "imagePullSecrets" (uniq $secrets) }}
{{- $metadata := dict "labels" .Values.podLabels "annotations" .Values.podAnnotations }}
{{- $template := dict }}
{{- /* Empty fields are left out: even an empty topologySpreadConstraints turns off the operator's default. */}}
{{- range $part, $fields := dict "metadata" $metadata "spec" $spec }}
  {{- range $field, $value := $fields }}
    {{- if $value }}
      {{- $_ := merge $template (dict $part (dict $field $value)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $template }}
{{- end }}
