# Three members that feed a state machine of yours, here counter.py:
#
#   outrigger-local up -f examples/counter/counter.yaml --app "venv/bin/python examples/counter/counter.py"   # docs/guides/state-machine.md makes the venv
apiVersion: outrigger.dev/v1alpha1
kind: RaftCluster
metadata:
  name: counter
spec:
  replicas: 3
  access: {scope: Pod} # only containers of the same pod can connect
  application: {} # or {limit: 64Mi}: how large the state may grow
