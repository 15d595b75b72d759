# Makes ./post-render a post-renderer of Helm 4: helm plugin install DIRECTORY
apiVersion: v1
type: postrenderer/v1
name: outrigger
version: 0.1.0
runtime: subprocess
runtimeConfig:
  platformCommand:
    - command: ${HELM_PLUGIN_DIR}/post-render
