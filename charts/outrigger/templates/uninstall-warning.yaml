{{- /*
Helm prints no notes when it uninstalls, and a hook would fail if the operator's image cannot be pulled. So the API server warns whoever
deletes the Deployment. The policy refuses nothing.
*/}}
{{- $name := printf "outrigger.%s.%s" .Release.Namespace (include "outrigger.name" .) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [deployments]
        resourceNames: [{{ include "outrigger.name" . | quote }}]
  validations:
    - expression: "false"
      message: >-
        without Outrigger's operator no leader Service follows a failover, so each singleton loses its clients at its next one, and
        the status of the RaftClusters is no longer updated: install the operator again, or move those applications first
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Warn]
