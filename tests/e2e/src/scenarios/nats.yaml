# NATS with JetStream, in the shape of its Helm chart: routes by pod name under its own headless Service, and its own budget.
# The Service lacks publishNotReadyAddresses at first.
apiVersion: v1
kind: Service
metadata: {name: nats-headless}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: nats}
  ports:
    - {name: nats, port: 4222, targetPort: nats}
    - {name: cluster, port: 6222, targetPort: cluster}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: nats}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: nats}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: nats-config}
data:
  nats.conf: |
    server_name: $POD_NAME
    http_port: 8222
    pid_file: "/var/run/nats/nats.pid"
    jetstream {store_dir: "/data", max_memory_store: 0, max_file_store: 100Mi}
    cluster {
      name: nats
      port: 6222
      no_advertise: true
      routes: ["nats://nats-0.nats-headless:6222", "nats://nats-1.nats-headless:6222", "nats://nats-2.nats-headless:6222"]
    }
---
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata: {name: nats}
spec:
  serviceName: nats-headless
  minReadySeconds: 8
  template:
    metadata:
      labels: {app.kubernetes.io/name: nats, app.kubernetes.io/instance: release, app.kubernetes.io/managed-by: Helm}
      annotations:
    spec:
      shareProcessNamespace: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 5
      containers:
        - name: nats
          image: localhost/outrigger-test/nats-server:1
          imagePullPolicy: Never
          command: [/nats-server, --config, /etc/nats-config/nats.conf]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports:
            - {name: nats, containerPort: 4222}
            - {name: cluster, containerPort: 6222}
            - {name: monitor, containerPort: 8222}
          startupProbe: {httpGet: {path: /healthz, port: monitor}, periodSeconds: 2, failureThreshold: 200}
          readinessProbe: {httpGet: {path: "/healthz?js-server-only=true", port: monitor}, periodSeconds: 2, timeoutSeconds: 5}
          resources: {}
          volumeMounts:
            - {name: config, mountPath: /etc/nats-config}
            - {name: pid, mountPath: /var/run/nats}
            - {name: nats-js, mountPath: /data}
      volumes:
        - {name: config, configMap: {name: nats-config}}
        - {name: pid, emptyDir: {}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: nats-js}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
