# Three pods that agree on which of them has which shard: a member of the cluster feeds the state machine beside it. docs/guides/state-machine.md tells how it works,
# and the Dockerfile how the image is built. Without Kubernetes: outrigger-local up -f examples/shardmap/cluster.yaml --app examples/shardmap/shardmap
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
