# A tag vVERSION runs the gate, pushes signed images to the owner's container registry and drafts a release (docs/internals/releasing.md).
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: ./.github/actions/tools
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make advisories
      - name: Run the gate as root, which the test cluster needs
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" bash .ci/run

  build:
    needs: gate
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: make dist PARTS="archive images index"
      - run: bash tests/dist.sh archive
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/dist/outrigger-*
          if-no-files-found: error

  macos:
    needs: gate
    runs-on: macos-15
    timeout-minutes: 90
    env:
      CARGO_PROFILE_RELEASE_STRIP: symbols
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: brew install protobuf
      - run: rustup toolchain install 1.95 --profile minimal --target aarch64-apple-darwin,x86_64-apple-darwin
      - run: >-
          cargo +1.95 build --release --locked --package outrigger-operator --bin kubectl-outrigger
          --target aarch64-apple-darwin --target x86_64-apple-darwin
      - run: target/aarch64-apple-darwin/release/kubectl-outrigger --version
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          # The artifact keeps the directories from the wildcard on.
          path: target/*-apple-darwin/release/kubectl-outrigger
          if-no-files-found: error

  package:
    needs: [build, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: actions/download-artifact@v4
        with:
          pattern: ubuntu-*
          path: target/dist
          merge-multiple: true
      - uses: actions/download-artifact@v4
        with:
          name: macos
          path: target
      - run: make dist PARTS="multiarch macos chart clients sbom index" REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
        env:
          DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
      - run: bash tests/dist.sh contents
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  # Only this job can write and sign, so it runs no build and has no checkout.
  publish:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: sudo apt-get update && sudo apt-get install --yes skopeo
      - uses: sigstore/cosign-installer@v4.0.0
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$TOKEN"
          echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
      - name: Push and sign the images, and attach their SBOMs
        id: images
        run: |
          version=${GITHUB_REF_NAME#v}
          for image in outrigger outrigger-operator; do
            archive=dist/$image-image-$version.tar
            skopeo copy --all --preserve-digests --digestfile digest "oci-archive:$archive" "docker://$REGISTRY/$image:$version"
            digest=$(cat digest)
            cosign sign --yes --recursive "$REGISTRY/$image@$digest"
            cosign attest --yes --type cyclonedx --predicate "$archive.cdx.json" "$REGISTRY/$image@$digest"
            echo "$image=$digest" >>"$GITHUB_OUTPUT"
          done
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/outrigger
          subject-digest: ${{ steps.images.outputs.outrigger }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/outrigger-operator
          subject-digest: ${{ steps.images.outputs.outrigger-operator }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*
      - name: Sign the checksums
        run: cosign sign-blob --yes --bundle dist/SHA256SUMS.sigstore.json dist/SHA256SUMS
      - name: Verify the signatures as a user would
        working-directory: dist
        run: |
          signer=(--certificate-identity "$GITHUB_SERVER_URL/$GITHUB_WORKFLOW_REF" --certificate-oidc-issuer https://token.actions.githubusercontent.com)
          cosign verify-blob "${signer[@]}" --bundle SHA256SUMS.sigstore.json SHA256SUMS
          sha256sum --check --strict SHA256SUMS
          cosign verify "${signer[@]}" "$REGISTRY"/{outrigger,outrigger-operator}:"${GITHUB_REF_NAME#v}"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md before you upgrade." dist/*
