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
singleton-minimal:
  singleton: {container: app}
  template: {spec: {containers: [{name: app, image: app, command: [serve]}]}}
singleton-with-files:
  singleton: {container: app, files: {volume: data, ignore: [cache/], waitForImport: true}}
  template:
    spec:
      containers:
        - {name: app, image: app, command: [serve], ports: [{name: http, containerPort: 8080}], volumeMounts: [{name: data, mountPath: /data}]}
      volumes: [{name: data, emptyDir: {}}]
singleton-with-arbiter:
  replicas: 2
  arbiter: {}
  access: {scope: Pod}
  singleton: {container: web}
  sidecar: {gatesReadiness: false}
  template:
    spec:
      containers:
        - {name: logs, image: logs}
        - name: web
          image: web
          command: [serve, $(MODE)]
          args: [--port=8080]
          ports: [{name: http, containerPort: 8080}]
          startupProbe: {tcpSocket: {port: http}, initialDelaySeconds: 2, periodSeconds: 1, failureThreshold: 30}
          livenessProbe: {httpGet: {path: /live, port: http}, initialDelaySeconds: 7, periodSeconds: 5}
          readinessProbe:
            httpGet: {scheme: HTTPS, host: localhost, path: /$(ready), port: 8443, httpHeaders: [{name: Host, value: web}]}
            timeoutSeconds: 4
          lifecycle: {preStop: {exec: {command: [serve, --drain]}}}
singleton-secured:
  tls: {}
  auth: {localUser: app}
  singleton: {container: app, ttlSeconds: 30}
  template:
    metadata: {annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: cache}}
    spec:
      volumes: [{name: cache, emptyDir: {}}]
      containers:
        - name: app
          image: app
          command: [serve]
          startupProbe: {exec: {command: [test, -e, /started]}}
          livenessProbe: {grpc: {port: 9090, service: live}}
          readinessProbe: {exec: {command: [test, -e, /ready]}}
          lifecycle: {preStop: {sleep: {seconds: 5}}}
placed-arbiter:
  replicas: 2
  tls: {}
  arbiter:
    storageClassName: cheap
    resources: {requests: {cpu: 5m}}
    template: {spec: {nodeSelector: {size: small}}}
  template: {spec: {imagePullSecrets: [{name: registry}], containers: [{name: app, image: app}]}}
