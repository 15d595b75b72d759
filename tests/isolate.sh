#!/usr/bin/env bash
# Hides the caller's clusters, container daemons and cloud credentials: `source tests/isolate.sh`, or tests/isolate.sh PROGRAM [ARGUMENT...]
#
# Every script, make recipe and cargo test goes through this file (docs/internals/test-cluster.md). Proxy and CA settings stay, because
# package registries need them. Keep this script compatible with the bash 3.2 of macOS.

unset_ambient_variables() {
  local name
  for name in $(compgen -e); do
    case $name in
    # The settings of the build and of the test harness.
    OUTRIGGER_BIN | OUTRIGGER_*_BIN | OUTRIGGER_PYTHON | OUTRIGGER_CACHE | OUTRIGGER_COMMIT | OUTRIGGER_RECORD | OUTRIGGER_TEST_*) ;;
    OUTRIGGER_SEED | OUTRIGGER_KILLS | OUTRIGGER_KILL_SECONDS | OUTRIGGER_LOOPBACK | OUTRIGGER_DEMO_DIR) ;;
    OUTRIGGER_CLUSTER_STORE | OUTRIGGER_CLUSTER_SLOW_DNS | AWS_CA_BUNDLE) ;;
    OUTRIGGER_* | ETCD* | PATRONI* | PG*) unset "$name" ;;
    KUBE* | HELM_* | KWOK_*) unset "$name" ;;
    DOCKER_* | BUILDKIT_* | BUILDX_* | CONTAINER_CONNECTION | CONTAINERD_* | REGISTRY_AUTH_FILE) unset "$name" ;;
    AWS_* | AZURE_* | GOOGLE_APPLICATION_CREDENTIALS | GOOGLE_SERVICE_ACCOUNT* | GCE_METADATA_*) unset "$name" ;;
    esac
  done
}
unset_ambient_variables

# Without these, programs fall back to ~/.kube/config, localhost:8080, the default sockets, ~/.aws and the instance metadata service.
export KUBECONFIG=/dev/null KUBERNETES_MASTER=isolated://no-cluster
export DOCKER_HOST=unix:///dev/null CONTAINER_HOST=unix:///dev/null
export AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null AWS_EC2_METADATA_DISABLED=true
# Not a host name, so that nothing is dialed.
export GCE_METADATA_HOST='[isolated' GCE_METADATA_IP='[isolated'
export OUTRIGGER_TEST_ISOLATED=1

if [[ ${BASH_SOURCE[0]} == "$0" ]]; then exec "${@:?usage: tests/isolate.sh PROGRAM [ARGUMENT...]}"; fi
