# Highly available PostgreSQL with Patroni. docs/guides/postgres.md builds the image and creates the Secret.
apiVersion: v1
kind: ConfigMap
metadata:
  name: pg-patroni
data:
  patroni.yaml: |
    scope: pg
    etcd3:
      host: 127.0.0.1:2379 # the sidecar
    restapi:
      listen: 0.0.0.0:8008
    bootstrap:
      initdb: [data-checksums]
      dcs: # read once; change it later with patronictl edit-config
        ttl: 30
        loop_wait: 5
        retry_timeout: 10
        synchronous_mode: true
        synchronous_mode_strict: true # never acknowledge a commit that only the primary has
        failsafe_mode: true # a primary without its sidecar stays primary while it reaches all standbys
        postgresql:
          use_pg_rewind: true
    postgresql:
      listen: 0.0.0.0:5432
      data_dir: /var/lib/postgresql/data
      use_unix_socket: true
      basebackup: {checkpoint: fast}
      parameters:
        unix_socket_directories: /var/run/postgresql
      pg_hba:
        - local all all peer
        - local replication all scram-sha-256
        - host all all all scram-sha-256
        - host replication replicator all scram-sha-256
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
  volumeClaimTemplates:
    - metadata:
        name: pgdata
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
  template:
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: patroni:17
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
          readinessProbe:
            httpGet: {path: /readiness, port: patroni}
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
