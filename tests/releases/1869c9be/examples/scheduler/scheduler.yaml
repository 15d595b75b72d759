# Three replicas of scheduler.py. docs/guides/scheduler.md explains it, and upgrades it to scheduler_v2.py:
#
#   outrigger-local up -f examples/scheduler/scheduler.yaml --app "venv/bin/python examples/scheduler/scheduler.py"
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: scheduler
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  application:
    limit: 16Mi # the maximum size of the state
    raiseVersionAfter: 1h # how long a finished rollout can be rolled back
