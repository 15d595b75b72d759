# Who asked for what, and the answer: the tests count an operator's writes and find the verbs that it was denied. What the
# cluster's own components do, and what people look at, would fill the log and tell nothing.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
  - level: None
    userGroups: ["system:nodes"]
  - level: None
    users: ["system:apiserver", "system:kube-controller-manager", "system:kube-scheduler", "system:kube-proxy",
            "outrigger-test:coredns", "outrigger-test:netpol", "outrigger-test:provisioner"]
  - level: None
    userGroups: ["system:serviceaccounts:kube-system"]
  - level: None
    nonResourceURLs: ["/healthz*", "/readyz*", "/livez*", "/version", "/openapi*"]
  - level: None
    users: ["admin"]
    verbs: ["get", "list", "watch"]
  # The scenario `leader-service` checks which pods got the leader's label.
  - level: Request
    verbs: ["patch"]
    resources: [{group: "", resources: ["pods"]}]
  - level: Metadata
