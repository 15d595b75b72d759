apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: orders # at most 40 characters, no dots: members are called orders-0, orders-1, …
spec:
  replicas: 3 # voters: 1, 3, 5, 7 or 9. Three survive the loss of one, five of two.

  # paused: true            # nothing is changed while this is true; the status stays live
  deletionPolicy: Retain # Retain keeps the volumes when the cluster is deleted, Delete removes them

  sidecar:
    logLevel: info # error, warn, info, debug, trace
    # resources:              # none unless given; the memory limit is at least 2 × quota + 128Mi
    #   requests: {cpu: 100m, memory: 256Mi}
    #   limits: {memory: 1152Mi}

  consensus:
    electionTimeout: 1s # how long a silent machine is waited for; a process that dies is noticed at once
    heartbeatInterval: 100ms # at most a fifth of electionTimeout
    quota: 512Mi # how large the key space may grow; writes are refused beyond it

  storage:
    size: 4Gi # at least 4 × quota + 512Mi: the log, two snapshots and one being received
    # storageClassName: fast  # immutable; the default class when absent

  updateStrategy:
    type: LeaderLast # changed members restart one at a time, the leader last; OnDelete leaves it to you

  repair:
    policy: Automatic # a member whose disk is beyond use gets an empty volume, while the rest has a quorum…
    unhealthyAfter: 5m # …and only after this long; Manual never does

  # The pod that the sidecar runs beside; without one, the sidecar is the whole pod. `local` runs no containers; on Kubernetes this is an
  # ordinary pod template whose containers reach the cluster on localhost:2379.
  # template:
  #   spec:
  #     containers:
  #       - name: app
  #         image: registry.example/orders:1.4
