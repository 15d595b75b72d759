# Both images, built from source for the target platform (linux/amd64 or linux/arm64):
#
#   docker build --target outrigger --tag outrigger:0.6.0 .
#   docker build --target outrigger-operator --tag outrigger-operator:0.6.0 .
#
# The context has no .git, so add --build-arg OUTRIGGER_COMMIT=$(git rev-parse HEAD) for `--version` to name the commit.
# tests/images.sh replaces the first stage with existing binaries, through --build-context.

FROM docker.io/library/rust:1.95-bookworm AS binaries
RUN apt-get update && apt-get install --yes --no-install-recommends protobuf-compiler libprotobuf-dev
WORKDIR /src
COPY . .
ARG TARGETARCH
ARG OUTRIGGER_COMMIT=""
# One stage builds all programs, because the operator's build uses the cores that the sidecar's leaves idle.
ARG PROGRAMS="outrigger outrigger-operator kubectl-outrigger"
# With QUICK=1 the programs are not optimized.
ARG QUICK=""
# The cache mounts keep the compiled dependencies, so that a source edit recompiles only the crates that it affects.
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/src/target,id=outrigger-$TARGETARCH,sharing=locked \
    bash tests/release.sh ${QUICK:+--quick} $PROGRAMS && \
    for name in $PROGRAMS; do \
      install -D --strip "target/release/$name" "/images/$name/$name" || exit; \
    done

# Not an image: `--target kubectl-outrigger --output DIRECTORY` writes the kubectl plugin for Linux.
FROM scratch AS kubectl-outrigger
COPY --from=binaries /images/kubectl-outrigger/ /

FROM scratch AS outrigger-operator
COPY --from=binaries /images/outrigger-operator/ /
USER 65532:65532
ENTRYPOINT ["/outrigger-operator"]
CMD ["run"]

FROM scratch AS outrigger
COPY --from=binaries /images/outrigger/ /
USER 65532:65532
EXPOSE 2379 2380 2381
ENTRYPOINT ["/outrigger"]
CMD ["run"]
