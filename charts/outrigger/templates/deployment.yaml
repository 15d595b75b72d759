apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "outrigger.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "outrigger.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    type: RollingUpdate
    # The next operator stands by before the last one goes.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "outrigger.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "outrigger.labels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: operator
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "outrigger.serviceAccount" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # All that the `restricted` Pod Security Standard asks for.
      securityContext:
        runAsNonRoot: true
        {{- if not (include "outrigger.platformGivesIds" .) }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: {{ include "outrigger.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            - --sidecar-image={{ include "outrigger.image" (list . .Values.sidecar.image) }}
            - --cluster-domain={{ .Values.clusterDomain }}
            - --rolls-at-once={{ .Values.rollsAtOnce }}
            - --log-format={{ .Values.log.format }}
            - --http-listen=[::]:8080
            - --certificate-lifetime={{ .Values.certificates.lifetime }}
            - --authority-lifetime={{ .Values.certificates.authorityLifetime }}
            - --authority-overlap={{ .Values.certificates.authorityOverlap }}
            - --lease-name={{ include "outrigger.name" . }}
            {{- if include "outrigger.platformGivesIds" . }}
            - --no-user-ids
            {{- end }}
            {{- if not (dig "networkPolicy" "enabled" true .Values.AsMap) }}
            - --no-network-policies
            {{- end }}
            {{- if eq (toString .Values.defaultAccess) "Open" }}
            {{- fail "defaultAccess=Open is refused: set spec.access on each RaftCluster that has clients in other pods (CHANGELOG.md, From 0.4.0 or earlier), and then pass --set defaultAccess=Namespace" }}
            {{- else if eq (toString .Values.defaultAccess) "Pod" }}
            - --default-access=Pod
            {{- end }}
            {{- range .Values.watchNamespaces }}
            - --namespace={{ . }}
            {{- end }}
          env:
            - name: OUTRIGGER_OPERATOR_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: OUTRIGGER_POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # What goes wrong with a call is in the operator's own words; the client's would have the whole answer, users' objects and all.
            - name: RUST_LOG
              value: {{ ternary "error" "warn" (eq .Values.log.level "error") }},kube_client::client=off,outrigger_operator={{ .Values.log.level }}
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
          # A replica is ready once it has listed the clusters and can move their leader Services, with or without the Lease.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 6
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $spreads := kindIs "invalid" .Values.topologySpreadConstraints }}
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- /* Zones are not a second constraint, because the scheduler skips all constraints for a node that lacks the label of one. */}}
      {{- if and $spreads (not (hasKey $affinity "podAntiAffinity")) }}
      {{- $term := dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" (dict "matchLabels" (include "outrigger.selector" . | fromYaml)) }}
      {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 50 "podAffinityTerm" $term))) }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $spreads }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # An operator beside the other one is better than none.
          whenUnsatisfiable: ScheduleAnyway
          # Only pods of one revision count: else a roll's old pods push the new ones together.
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "outrigger.selector" . | nindent 14 }}
      {{- else }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
