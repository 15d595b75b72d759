# Three replicas of ledger.py, each with its own SQLite file. docs/guides/python.md explains it. Without Kubernetes:
#
#   outrigger-local up -f examples/sqlite/ledger.yaml --app "venv/bin/python examples/sqlite/ledger.py"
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
