# An application of three pods, of which one at a time works: each pod has a member of the cluster beside the application, which
# asks it on localhost. docs/guides/etcd-clients.md says how the image is built.
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: workers
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  consensus:
    quota: 64Mi
  storage:
    size: 1Gi
  template:
    spec:
      containers:
        - name: app
          image: leader-election:1
          imagePullPolicy: IfNotPresent
