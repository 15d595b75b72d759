# A web server that runs in one of two pods, behind the Service web-leader (docs/guides/singleton.md).
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: web
spec:
  replicas: 2
  arbiter: {} # a third voter without the web server
  access: {scope: Pod}
  singleton: {container: httpd}
  consensus: {quota: 64Mi}
  storage: {size: 1Gi}
  template:
    spec:
      containers:
        - name: httpd
          image: busybox:1.37
          command: [/bin/busybox, httpd, -f, -p, "8080", -h, /etc]
          ports: [{name: http, containerPort: 8080}]
          startupProbe: {tcpSocket: {port: http}, periodSeconds: 1, failureThreshold: 30}
          livenessProbe: {httpGet: {path: /hostname, port: http}, periodSeconds: 5}
          readinessProbe: {httpGet: {path: /hostname, port: http}, periodSeconds: 5}
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
