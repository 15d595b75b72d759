# The variant with two databases and an arbiter: kubectl apply -k examples/postgres
resources: [cluster.yaml]
patches:
  - target: {kind: RaftCluster, name: pg}
    patch: |
      - {op: replace, path: /spec/replicas, value: 2}
      - {op: add, path: /spec/arbiter, value: {}}
