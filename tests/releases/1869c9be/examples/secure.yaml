# A cluster with TLS and authentication, and one user for clients in other pods. See docs/operating/security.md.
#
#   kubectl apply -f examples/secure.yaml
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: vault
spec:
  access: {scope: Namespace}
  tls: {} # the operator issues and renews the certificates
  auth: {localUser: app} # containers of the members' pods need no credentials on localhost:2379
---
# The Secret billing-vault gets this user's certificate and key, the CA certificate and the endpoint.
apiVersion: outrigger.dev/v1alpha1
kind: RaftUser
metadata:
  name: billing
spec:
  cluster: vault
  authentication: Certificate
  permissions:
    - {access: ReadWrite, prefix: /billing/}
