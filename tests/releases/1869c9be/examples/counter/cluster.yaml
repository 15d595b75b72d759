# counter.py on Kubernetes, with a volume for backups. docs/tutorial.md builds the image and fills in its registry.
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: counter
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect to the sidecar
  application: {} # replicate the application's state machine
  backup:
    to: {persistentVolumeClaim: {claimName: counter-backups}}
  template:
    spec:
      containers:
        - name: app
          image: registry.example/counter:1
          ports: [{containerPort: 8080}]
          readinessProbe: # a read succeeds once this replica is up to date
            httpGet: {path: /, port: 8080}
            periodSeconds: 2
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: counter-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
