apiVersion: v2
name: outrigger-cluster
description: An etcd-compatible cluster, managed by the Outrigger operator. Other charts can depend on it.
type: application
# There is no appVersion, because the operator chooses the image.
version: 0.6.0
kubeVersion: ">=1.30.0-0"
keywords: [etcd, raft, key-value]
