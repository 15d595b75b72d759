apiVersion: v1
kind: ConfigMap
metadata: {name: db-config}
data: {greeting: {{ .Values.greeting | quote }} }
---
apiVersion: v1
kind: Service
metadata: {name: db-headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: {{ .Values.publishNotReadyAddresses }}
  selector: {app.kubernetes.io/name: db}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  selector: {app.kubernetes.io/name: db}
  ports: [{port: 4222, targetPort: app}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 3
  serviceName: db-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {app.kubernetes.io/name: db}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
  template:
    metadata:
      labels: {app.kubernetes.io/name: db, app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/managed-by: Helm}
    spec:
      securityContext: {fsGroup: 999}
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: localhost/outrigger-test/etcdctl:1
          imagePullPolicy: Never
          command: [/busybox, sleep, "1000000"]
          ports: [{name: app, containerPort: {{ .Values.port }} }]
          volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: db-config}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
