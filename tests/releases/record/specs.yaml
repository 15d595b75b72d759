# The specs whose pod templates are recorded for a release (operator/resources/src/cluster/build/tests/released.rs).
minimal: {}
application:
  application: {limit: 16Mi}
  access: {scope: Pod}
  template: &app {spec: {containers: [{name: app, image: app}]}}
secured:
  tls: {}
  auth: {localUser: app}
  access: {scope: Namespace}
  template: *app
own-certificates:
  tls: {mode: Permissive, secretName: server, clientCA: {configMapName: clients}}
small-memory-limit:
  consensus: {quota: 64Mi}
  sidecar: {resources: {limits: {memory: 128Mi}}}
  template: *app
large-memory-limit:
  sidecar: {resources: {limits: {memory: 2Gi, cpu: "2"}}}
  template: *app
tuned:
  consensus: {electionTimeout: 2s, heartbeatInterval: 200ms, compaction: {mode: Revision, retention: "1000"}}
  clients: {maxConnections: 500, maxTxnOps: 256, maxRequestSize: 2Mi, watchProgressNotifyInterval: 5s}
  sidecar: {logLevel: debug, gatesReadiness: false, env: [{name: OUTRIGGER_WORKER_THREADS, value: "2"}]}
  template: *app
stateful:
  learners: 1
  serviceName: database
  leaderService: {key: /leader, ports: [{port: 5432}]}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  template: {spec: {containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]}}
audited:
  audit: {writePrefixes: [/orders/]}
  tls: {}
  auth: {}
  consensus: {shortRevisions: true}
versioned:
  application: {limit: 16Mi, raiseVersionAfter: never}
  template: *app
