# A minimal cluster of three members. On Kubernetes, with the operator installed (README.md):
#
#   kubectl apply -f examples/orders.yaml
#
# On this machine, without Kubernetes:
#
#   outrigger-local up -f examples/orders.yaml
#
# While it runs, edit this file and watch the table follow: replicas, logLevel, the timeouts.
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
    size: 4Gi # at least 1.25 × quota + 2Gi, or 4 × quota + 512Mi if that is less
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
