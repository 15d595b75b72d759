# PocketBase, unmodified, in one of two pods. Its database and uploads follow it through a failover (docs/guides/singleton-files.md).
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: notes
spec:
  replicas: 2
  arbiter: {} # a third voter without the program
  access: {scope: Pod}
  singleton:
    container: app
    files:
      volume: data
      ignore: [auxiliary.db] # PocketBase's request log
  template:
    spec:
      containers:
        - name: app
          image: ghcr.io/muchobien/pocketbase:0.36.8
          command: [/usr/local/bin/pocketbase, serve, --http=0.0.0.0:8090, --dir=/pb_data, --automigrate=false]
          ports: [{name: http, containerPort: 8090}]
          readinessProbe: {httpGet: {path: /api/health, port: http}, periodSeconds: 5}
          volumeMounts: [{name: data, mountPath: /pb_data}]
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: data, emptyDir: {}}
