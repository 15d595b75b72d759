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
        retry_timeout: 12 # how long the primary keeps running without its sidecar
        synchronous_mode: true
        synchronous_mode_strict: true # never acknowledge a commit that only the primary has
        failsafe_mode: false # true would keep a primary that the Service no longer selects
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
  learner.yaml: |
    tags: {nofailover: true, nosync: true} # pods of spec.learners are read replicas
  start.py: |
    """Starts Patroni. After a restore, only the pod with the most WAL may become the primary.

    Patroni promotes only a pod that its sync key names. A restore leaves that key out, and without it the first pod to start would win.
    """

    import base64
    import json
    import os
    import signal
    import socket
    import subprocess
    import sys
    import time
    import urllib.request
    from typing import Any

    SYNC, LEADER = "/service/pg/sync", "/service/pg/leader"
    UNDECIDED = '{"leader":"undecided"}'
    LACKS_WAL = SYNC + "-lacks-wal/"  # followed by a pod's name, with its IP address; onRestore excludes it too
    DATA = "/var/lib/postgresql/data"
    VOTERS = "pg-databases"  # the headless Service below


    def encode(text: str) -> str:
        return base64.b64encode(text.encode()).decode()


    def http(url: str, body: Any = None) -> Any:
        with urllib.request.urlopen(url, json.dumps(body).encode() if body else None, timeout=5) as response:
            return json.load(response)


    def set_sync(value: str, *conditions: dict[str, Any]) -> None:
        put = {"request_put": {"key": encode(SYNC), "value": encode(value)}}
        http("http://127.0.0.1:2379/v3/kv/txn", {"compare": conditions, "success": [put]})


    def is_undecided() -> bool:
        found = http("http://127.0.0.1:2379/v3/kv/range", {"key": encode(SYNC)})
        return any(kv["value"] == encode(UNDECIDED) for kv in found.get("kvs", []))


    def lacks_wal() -> bool:
        """Whether the WAL ends before the database is consistent, as it can just after pg_rewind. Such a pod cannot start without a primary."""
        output = subprocess.run(["pg_controldata", DATA], env={**os.environ, "LC_ALL": "C"}, capture_output=True, text=True).stdout
        control = {name: value.strip() for name, _, value in (line.partition(":") for line in output.splitlines())}
        end = control.get("Minimum recovery ending location", "0/0")
        if end == "0/0":
            return False
        high, low = (int(half, 16) for half in end.split("/"))
        start = "{:X}/{:X}".format(*divmod(((high << 32) + low - 1) & -int(control["Bytes per WAL segment"]), 1 << 32))
        return subprocess.call(["pg_waldump", "-q", "-p", DATA, "-t", control["Min recovery ending loc's timeline"], "-s", start, "-e", end]) != 0


    def block_promotion() -> bool:
        """Fills a missing sync key with a name that no pod has. Returns whether the primary is still to be chosen."""
        while True:
            try:
                set_sync(UNDECIDED, *({"key": encode(key), "target": "CREATE", "create_revision": 0} for key in (SYNC, LEADER)))
                return is_undecided()
            except Exception as error:
                print(f"waiting for the sidecar: {error!r}", flush=True)
                time.sleep(1)


    def wait_for_primary() -> None:
        """Tells the others not to wait for this pod. Patroni would not point it to a primary that appears while PostgreSQL is starting."""
        while True:
            try:
                if http("http://127.0.0.1:2379/v3/kv/range", {"key": encode(LEADER)}).get("kvs"):
                    return
                http("http://127.0.0.1:2379/v3/kv/put", {"key": encode(LACKS_WAL + os.environ["PATRONI_NAME"]), "value": encode(os.environ["POD_IP"])})
                print("waiting for a primary: this pod lacks WAL", flush=True)
            except Exception as error:
                print(f"waiting for the sidecar: {error!r}", flush=True)
            time.sleep(3)


    def wal_positions() -> list[tuple[int, int, str]]:
        """The timeline, WAL position and name of each voter that has a database. Raises unless they all respond."""
        positions = []
        lacking = http("http://127.0.0.1:2379/v3/kv/range", {"key": encode(LACKS_WAL), "range_end": encode(LACKS_WAL + "~")}).get("kvs", [])
        for address in socket.gethostbyname_ex(VOTERS)[2]:
            if any(kv["value"] == encode(address) for kv in lacking):
                continue
            pod = http(f"http://{address}:8008/patroni")
            if pod["role"] != "uninitialized":
                if pod["state"] != "running":
                    raise RuntimeError(f"PostgreSQL in {pod['patroni']['name']} is {pod['state']}")
                positions.append((int(pod["timeline"]), pod["xlog"]["replayed_location"], pod["patroni"]["name"]))
        return sorted(positions)


    def choose_primary() -> None:
        previous = None
        while True:
            time.sleep(3)
            try:
                if not is_undecided():
                    return
                positions = wal_positions()
                if positions == previous:  # every pod has replayed its WAL
                    print(f"choosing the last of {positions}", flush=True)
                    unchanged = {"key": encode(SYNC), "target": "VALUE", "value": encode(UNDECIDED)}
                    set_sync(json.dumps({"leader": positions[-1][2]}), unchanged)
                previous = positions
            except Exception as error:
                print(f"waiting for all pods before choosing the primary: {error!r}", flush=True)
                previous = None


    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # process 1 has no default handler
    is_restored = os.path.exists(f"{DATA}/PG_VERSION") and block_promotion()
    if is_restored and os.fork() == 0:
        choose_primary()
    else:
        if is_restored and lacks_wal():
            wait_for_primary()
        is_learner = os.environ["PATRONI_NAME"].startswith("pg-learners-")
        os.execvp("patroni", ["patroni", "/etc/patroni" if is_learner else "/etc/patroni/patroni.yaml"])
---
apiVersion: v1
kind: Service
metadata:
  name: pg-databases
spec: # the pods that may become the primary: no learner and no arbiter
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {outrigger.dev/cluster: pg, app.kubernetes.io/component: database}
  ports:
    - {name: patroni, port: 8008}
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
