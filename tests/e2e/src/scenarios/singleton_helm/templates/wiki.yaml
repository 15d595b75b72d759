apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: wiki}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: wiki}
spec: {selector: {app: wiki}, ports: [{name: http, port: 80, targetPort: http}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki}
spec:
  selector: {matchLabels: {app: wiki}}
  template:
    metadata: {labels: {app: wiki}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {fsGroup: 65532}
      containers:
        - name: app
          image: {{ .Values.image }}
          command: [/busybox, sh, -c, "echo {{ .Values.version }} >>/www/page && exec /busybox httpd -f -p 8080 -h /www"]
          ports: [{name: http, containerPort: 8080}]
          volumeMounts: [{name: data, mountPath: /www}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: wiki}}]
