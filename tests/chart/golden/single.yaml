---
# Source: outrigger/templates/people.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: outrigger:outrigger-system:outrigger:view
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [outrigger.dev]
    resources: [raftclusters, raftclusters/status, raftclusters/scale, raftbackups, raftbackups/status, raftusers, raftusers/status]
    verbs: [get, list, watch]
---
# Source: outrigger/templates/people.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: outrigger:outrigger-system:outrigger:edit
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [outrigger.dev]
    # Not the status: the register in it decides who founds.
    resources: [raftclusters, raftclusters/scale]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [outrigger.dev]
    # Whoever may create a backup can read every key of the cluster, where its files are stored.
    resources: [raftbackups]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [outrigger.dev]
    # A RaftUser can be given access to every key of a cluster in its namespace.
    resources: [raftusers]
    verbs: [create, delete, deletecollection, patch, update]

---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: outrigger:outrigger-system:outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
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
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: outrigger:outrigger-system:outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: outrigger:outrigger-system:outrigger
subjects:
  - kind: ServiceAccount
    name: existing
    namespace: outrigger-system
---
# Source: outrigger/templates/rbac.yaml
# Which of the operators acts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: outrigger-leader
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [outrigger]
    verbs: [get, patch]
  - apiGroups: [coordination.k8s.io]
    # What is being made has no name yet to go by.
    resources: [leases]
    verbs: [create]
---
# Source: outrigger/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: outrigger-leader
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: outrigger-leader
subjects:
  - kind: ServiceAccount
    name: existing
    namespace: outrigger-system

---
# Source: outrigger/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outrigger
  namespace: outrigger-system
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  replicas: 1
  strategy:
    type: RollingUpdate
    # The next operator stands by before the last one goes.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: outrigger-operator
      app.kubernetes.io/instance: outrigger
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: outrigger
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: outrigger-operator
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: outrigger-0.6.0
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: existing
      automountServiceAccountToken: true
      enableServiceLinks: false
      # All that the `restricted` Pod Security Standard asks for.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: outrigger-operator:0.6.0
          imagePullPolicy: IfNotPresent
          args:
            - run
            - --sidecar-image=outrigger:0.6.0
            - --cluster-domain=cluster.local
            - --rolls-at-once=5
            - --log-format=json
            - --http-listen=[::]:8080
            - --certificate-lifetime=2160h
            - --authority-lifetime=87600h
            - --authority-overlap=1h
            - --lease-name=outrigger
          env:
            - name: OUTRIGGER_OPERATOR_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: OUTRIGGER_POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # What goes wrong with a call is in the operator's own words; the client's would have the whole answer, users' objects and all.
            - name: RUST_LOG
              value: warn,kube_client::client=off,outrigger_operator=info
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
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 32Mi

---
# Source: outrigger/templates/uninstall-warning.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: outrigger.outrigger-system.outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: "outrigger-system"
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [deployments]
        resourceNames: ["outrigger"]
  validations:
    - expression: "false"
      message: >-
        without Outrigger's operator no leader Service follows a failover, so each singleton loses its clients at its next one, and
        the status of the RaftClusters is no longer updated: install the operator again, or move those applications first
---
# Source: outrigger/templates/uninstall-warning.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: outrigger.outrigger-system.outrigger
  labels:
    app.kubernetes.io/name: outrigger-operator
    app.kubernetes.io/instance: outrigger
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: outrigger-0.6.0
spec:
  policyName: outrigger.outrigger-system.outrigger
  validationActions: [Warn]
