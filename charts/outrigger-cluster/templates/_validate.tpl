{{- /* The rules that values.schema.json cannot express, or cannot explain. */}}
{{- define "outrigger-cluster.validate" }}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail (printf "enabled is false, but has no effect: add `condition: %s.enabled` to the dependency in the parent chart" .Chart.Name) }}
{{- end }}

{{- $name := include "outrigger-cluster.fullname" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) }}
  {{- fail (printf "the cluster's name %q must be at most 40 lowercase letters, digits and hyphens, and begin with a letter: set fullnameOverride" $name) }}
{{- end }}

{{- $access := .Values.access | default dict }}
{{- if and (eq (toString $access.scope) "Pod") (not (dig "template" "spec" "containers" "" (.Values.extraSpec | default dict))) }}
  {{- fail "access.scope Pod admits no client, because the pods have no application: use Namespace or Peers" }}
{{- else if not (or $access.scope $access.from) }}
  {{- fail "access.scope is empty: set it to Namespace, Peers or Open" }}
{{- end }}

{{- $auth := .Values.auth }}
{{- if $auth.enabled }}
  {{- if eq (empty $auth.rootPassword) (empty $auth.existingSecret) }}
    {{- fail "set exactly one of auth.rootPassword and auth.existingSecret, or set auth.enabled to false" }}
  {{- end }}
  {{- if gt (len ($auth.rootPassword | default "")) 72 }}
    {{- fail (printf "auth.rootPassword has %d bytes: use at most 72" (len $auth.rootPassword)) }}
  {{- end }}
  {{- $requiresTLS := and .Values.tls.enabled (eq (.Values.tls.mode | default "Required") "Required") }}
  {{- if not (or $requiresTLS $auth.allowPlaintext) }}
    {{- fail "passwords could be sent unencrypted: set tls.enabled to true and tls.mode to Required, or set auth.allowPlaintext to true" }}
  {{- end }}
{{- end }}

{{- if and .Values.backup (not .Values.backup.to) }}
  {{- fail "backup has no destination: set backup.to" }}
{{- end }}
{{- if hasPrefix "Latest" .Values.restore.mode }}
  {{- if not .Values.backup }}
    {{- fail (printf "restore.mode %s needs the location of the backups: set backup.to" .Values.restore.mode) }}
  {{- end }}
  {{- if and .Values.restore.toTime .Values.restore.toRevision }}
    {{- fail "restore.toTime and restore.toRevision exclude each other: remove one" }}
  {{- end }}
{{- else }}
  {{- range list "folder" "toTime" "toRevision" "beforeCommand" "allowPartial" "discardClusterIDs" }}
    {{- if get $.Values.restore . }}
      {{- fail (printf "restore.%s has no effect with restore.mode %s: set the mode to Latest, or remove the value" . $.Values.restore.mode) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The rules above, the endpoint and the notes depend on these three. */}}
{{- range $field, $_ := pick (.Values.extraSpec | default dict) "access" "auth" "tls" }}
  {{- fail (printf "extraSpec.%s is not allowed: use the value %s" $field $field) }}
{{- end }}

{{- /* If a parent chart swaps its etcd dependency for this one, Helm deletes that StatefulSet, and the application finds no keys. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- if not (dig "spec" "selector" "matchLabels" "outrigger.dev/cluster" "" .) }}
    {{- fail (printf "the StatefulSet %s is not Outrigger's, and its data would not be taken over: follow docs/guides/migrate-from-bitnami.md" $name) }}
  {{- end }}
{{- end }}
{{- end }}
