# The stub API server's only object. Its status fills the optional metrics and the optional fields of `kubectl outrigger status`.
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata: {name: orders, namespace: default, uid: "1", resourceVersion: "1", generation: 1}
spec:
  replicas: 3
  paused: true
  backup:
    to: {persistentVolumeClaim: {claimName: backups}}
status:
  observedGeneration: 1
  clusterID: "00000000000000c1"
  founding: {state: Latched, clusterID: "00000000000000c1", founder: orders-0, founderMemberID: "00000000000000a1", size: 3}
  phase: Degraded
  leader: {name: orders-0, id: "00000000000000a1", term: 1, since: "2020-01-01T00:00:00Z"}
  members:
    - {name: orders-0, id: "00000000000000a1", role: Leader, health: Ready, lag: None, application: Live, version: 0.1.0, message: text}
  backup: {name: orders-1, lastSuccess: "2020-01-01T00:00:00Z", revision: 1, bytes: 1}
  operation: {type: Repair, member: orders-1, step: text, startedAt: "2020-01-01T00:00:00Z"}
  conditions:
    - {type: Degraded, status: "True", reason: MembersUnwell, message: text, lastTransitionTime: "2020-01-01T00:00:00Z"}
