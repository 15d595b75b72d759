apiVersion: v2
name: outrigger
description: A consensus sidecar for any application on Kubernetes, and the operator that manages it.
type: application
# The chart's own version; appVersion is the operator's and the sidecar's, and so their images' tag.
version: 0.6.0
appVersion: 0.6.0
# The definition's selectableFields are known from 1.30 on, and sidecars (init containers that stay) from 1.29 on.
kubeVersion: ">=1.30.0-0"
keywords: [raft, consensus, etcd, leader-election, sidecar]
