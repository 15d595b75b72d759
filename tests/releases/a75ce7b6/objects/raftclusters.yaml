apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: counter
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  application: {} # or {limit: 64Mi}: how large the state may grow
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: workers
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  consensus:
    quota: 64Mi
  storage:
    size: 1Gi
  template:
    spec:
      containers:
        - name: app
          image: leader-election:1
          imagePullPolicy: IfNotPresent
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: orders # at most 40 characters, no dots: members are called orders-0, orders-1, …
spec:
  replicas: 3 # voters: 1, 3, 5, 7 or 9. Three survive the loss of one, five of two.

  access: {scope: Namespace} # who can connect: Pod, Namespace, Peers or Open. secure.yaml adds TLS and users.

  # paused: true            # nothing is changed while this is true; the status stays live
  deletionPolicy: Retain # Retain keeps the PVCs when the cluster is deleted, Delete removes them

  sidecar:
    logLevel: info # error, warn, info, debug, trace
    # resources:              # small requests and no limits by default; a memory limit of 128Mi holds 25,000 keys, and 512Mi a million
    #   requests: {cpu: 100m, memory: 256Mi}
    #   limits: {memory: 1800Mi}

  consensus:
    electionTimeout: 1s # how long followers wait for an unreachable leader; a process that exits is detected at once
    heartbeatInterval: 100ms # at most a fifth of electionTimeout
    quota: 512Mi # storage quota of the keyspace; writes are rejected beyond it
    # compaction: {mode: Periodic, retention: 1h} # history to read and watch from; or {mode: Revision, retention: "10000"}, or {mode: None}

  storage:
    size: 4Gi # at least 4 × quota + 512Mi: the WAL, two snapshots and one being received
    # storageClassName: fast  # the default class when absent

  updateStrategy:
    type: LeaderLast # rolling update, one member at a time, the leader last; with OnDelete you delete the pods

  repair:
    policy: Automatic # a member whose disk is unusable gets an empty volume, if the others have a quorum…
    unhealthyAfter: 5m # …and only after this long; Manual never does

  # The pod that the sidecar runs beside; without one, the sidecar is the whole pod. `local` runs no containers; on Kubernetes this is an
  # ordinary pod template whose containers reach the cluster on localhost:2379.
  # template:
  #   spec:
  #     containers:
  #       - name: app
  #         image: registry.example/orders:1.4
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: pg
spec:
  replicas: 3
  access: {scope: Pod} # the etcd API listens on localhost only
  consensus:
    quota: 64Mi
  storage: # the sidecar's volume
    size: 1Gi
  leaderService:
    name: pg-primary
    key: /service/pg/leader # Patroni stores the primary's name here
    ports:
      - {name: postgres, port: 5432}
  onRestore: # a backup's keys name the primary of its time; start.py chooses the new one
    excludeLeasedKeys: true
    excludePrefixes: [/service/pg/sync, /service/pg/failover]
  volumeClaimTemplates:
    - metadata:
        name: pgdata
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
  template:
    metadata:
      labels: {app.kubernetes.io/component: database}
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: patroni:17
          command: [python3, /etc/patroni/start.py]
          env:
            - name: PATRONI_NAME # must be the pod's name, for leaderService
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(POD_IP):5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(POD_IP):8008"}
            - {name: PATRONI_SUPERUSER_USERNAME, value: postgres}
            - {name: PATRONI_REPLICATION_USERNAME, value: replicator}
            - {name: PATRONI_RESTAPI_USERNAME, value: patroni}
          envFrom:
            - secretRef: {name: pg-passwords}
          ports:
            - {name: postgres, containerPort: 5432}
            - {name: patroni, containerPort: 8008}
          readinessProbe: # passes on the primary and on standbys that have caught up; updates wait for it
            httpGet: {path: "/read-only?lag=32MB", port: patroni}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: pgdata, mountPath: /var/lib/postgresql}
            - {name: config, mountPath: /etc/patroni}
      volumes:
        - name: config
          configMap: {name: pg-patroni}
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: scheduler
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  application:
    limit: 16Mi # the maximum size of the state
    raiseVersionAfter: 1h # how long a finished rollout can be rolled back
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: vault
spec:
  access: {scope: Namespace}
  tls: {} # the operator issues and renews the certificates
  auth: {localUser: app} # containers of the members' pods need no credentials on localhost:2379
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: map
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  application: {}
  consensus:
    quota: 64Mi
  storage:
    size: 1Gi
  template:
    spec:
      containers:
        - name: app
          image: shardmap:1
          imagePullPolicy: IfNotPresent
          env:
            - name: DATA_DIR
              value: /data
          readinessProbe: # ready once it has every command
            httpGet: {path: /appz, port: 2381}
            periodSeconds: 2
          volumeMounts:
            - name: data
              mountPath: /data
      volumes:
        - name: data # a new pod gets the state from its member
          emptyDir: {}
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: web
spec:
  replicas: 2
  arbiter: {} # a third voter without the web server
  access: {scope: Pod}
  singleton: {container: httpd}
  sidecar: {gatesReadiness: false} # the pod stays in its Service while the sidecar restarts
  consensus: {quota: 64Mi}
  storage: {size: 1Gi}
  template:
    spec:
      containers:
        - name: httpd
          image: busybox:1.37
          command: [/bin/busybox, httpd, -f, -p, "8080", -h, /etc]
          ports: [{name: http, containerPort: 8080}]
          startupProbe: {tcpSocket: {port: http}, periodSeconds: 1, failureThreshold: 30}
          livenessProbe: {httpGet: {path: /hostname, port: http}, periodSeconds: 5}
          readinessProbe: {httpGet: {path: /hostname, port: http}, periodSeconds: 5}
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: ledger
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  application: {}
  template: # outrigger-local ignores it
    spec:
      containers:
        - name: app
          image: ledger:1 # your image, with Python, the client library and ledger.py
          command: [python, ledger.py]
          env:
            - {name: DATA_DIR, value: /data}
          readinessProbe:
            httpGet: {path: /appz, port: 2381}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data # survives container restarts; a new pod gets the state from its member
          emptyDir: {}
