{{- /*
What the operator does to clusters, and nothing more: no wildcard, no right of the kind that gives others. The same rules are given
once for all namespaces, or in each of watchNamespaces.
*/}}
{{- define "outrigger.rules" }}
  - apiGroups: [outrigger.dev]
    resources: [raftclusters]
    verbs: [get, list, watch]
  - apiGroups: [outrigger.dev]
    # Created by a schedule, and deleted when there are many of them; their files stay.
    resources: [raftbackups]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [outrigger.dev]
    resources: [raftusers]
    verbs: [list, watch]
  - apiGroups: [outrigger.dev]
    resources: [raftclusters/status, raftbackups/status, raftusers/status]
    verbs: [update]
  - apiGroups: [outrigger.dev]
    # Owner references that block the owner's deletion need it.
    resources: [raftclusters/finalizers, raftbackups/finalizers]
    verbs: [update]
  - apiGroups: [batch]
    # They move snapshot files between members and where backups are stored.
    resources: [jobs]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [apps]
    # Deleted, without its pods, only to be recreated with other claim templates.
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    # The archiver of spec.backup.continuous.
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [apps]
    # Compared to find out whether a pod can be updated in place.
    resources: [controllerrevisions]
    verbs: [get]
  - apiGroups: [""]
    # Deleted by nobody. But some clusters ask for that right when an object whose owner was deleted gets the next one.
    resources: [services, configmaps]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    # Deleted in a rolling update. Patched to set labels and the sidecar's image.
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    # Marked with the cluster's id, and grown; deleted to give a member whose disk is lost an empty one, and by spec.deletionPolicy.
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    # The certificates of members and the credentials of RaftUsers. Nobody deletes them: see services.
    resources: [secrets]
    verbs: [get, create, update, delete]
  - apiGroups: [""]
    # A singleton's standbys must not take over after one of theirs has changed. The operator lists and watches only the metadata.
    resources: [secrets, configmaps]
    verbs: [list, watch]
  - apiGroups: [policy]
    # Listed to report a second budget that blocks evictions.
    resources: [poddisruptionbudgets]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    # Listed so that a generated policy does not open what other policies close.
    resources: [networkpolicies]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [""]
    # Why a StatefulSet's pods are refused is told in Events only.
    resources: [events]
    verbs: [list]
{{- end }}
{{- $name := include "outrigger.name" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "outrigger.clusterName" . }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    # Whether a silent member's node, or the only one that has its volume, is there and ready. Neither has a namespace.
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    # Checked before volumes are moved to another class.
    resources: [storageclasses]
    verbs: [get]
  - apiGroups: [coordination.k8s.io]
    # Whether another release that looks after a RaftCluster is alive.
    resources: [leases]
    verbs: [get]
  {{- if not .Values.watchNamespaces }}
  {{- include "outrigger.rules" . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "outrigger.clusterName" . }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "outrigger.clusterName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "outrigger.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels:
    {{- include "outrigger.labels" $ | nindent 4 }}
rules:
  {{- include "outrigger.rules" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels:
    {{- include "outrigger.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "outrigger.serviceAccount" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
---
# Which of the operators acts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-leader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
  - apiGroups: [coordination.k8s.io]
    # What is being made has no name yet to go by.
    resources: [leases]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-leader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-leader
subjects:
  - kind: ServiceAccount
    name: {{ include "outrigger.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
