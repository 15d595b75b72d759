# `make help` lists the targets. Everything is built into one target folder; system packages come from `make deps`.
SHELL := /bin/bash
STRICT := -eu -o pipefail -c
# No recipe sees the caller's clusters, container daemons or cloud credentials, except those that set .SHELLFLAGS to $(STRICT).
.SHELLFLAGS := tests/isolate.sh $(SHELL) $(STRICT)
# The value of a variable if it is on make's command line. An exported one may be meant for another program.
explicit = $(if $(filter command line,$(origin $(1))),$($(1)))
.DEFAULT_GOAL := help
CARGO ?= cargo
CACHE := $(or $(OUTRIGGER_CACHE),$(CURDIR)/.cache)
# rustc allocates with jemalloc, and is about 15% faster when it uses huge pages and keeps freed memory.
export MALLOC_CONF ?= thp:always,narenas:1,dirty_decay_ms:-1,muzzy_decay_ms:-1

.PHONY: help deps build test chart scale demo sim sim-long mutants chaos compat fuzz bench verify fix generate etcd e2e soak images cluster-parts cluster-up cluster-down cluster-status
.PHONY: advisories test-arm64 deploy dist test-dist test-docker test-integration test-upgrades test-packages test-stores test-cluster test-memory test-vm msrv lint ci-full ci-tools ci-sim ci-chaos ci-e2e
.PHONY: rustdoc ci-crashes ci-files ci-integration-all

help: ## Show this list
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sort | awk -F ':.*## ' '{printf "  make %-17s %s\n", $$1, $$2}'

deps: ## Install what the build and the tests need from Debian's packages (as root)
	@bash tests/deps.sh

build: deps ## Build the release binaries, static: outrigger, outrigger-operator, outrigger-local, kubectl-outrigger
	@bash tests/release.sh

etcd: deps ## Build the real etcd 3.7.3 and an S3 server for the tests and the benchmark (needs Go)
	@bash tests/etcd/build.sh
	@bash tests/cluster/build.sh s3

cluster-parts: ## Install or build the components of the Kubernetes test cluster, once (needs Go)
	@bash tests/deps.sh cluster
	@bash tests/cluster/build.sh

cluster-up: ## Bring up a real three-node Kubernetes for the tests, building it when needed (as root; docs/internals/test-cluster.md)
	@bash tests/deps.sh cluster
	@bash tests/cluster/build.sh
	@bash tests/cluster/clusterctl.sh up

cluster-down: ## End that Kubernetes, also after a crash: no process, mount, namespace or cgroup stays
	@bash tests/cluster/clusterctl.sh down

ifneq ($(filter --context%,$(call explicit,E2E_FLAGS)),)
e2e: .SHELLFLAGS := $(STRICT)
endif
e2e: deps ## Run the scenarios on a real Kubernetes (E2E_FLAGS="story roll" for some; KEEP=1 leaves it up)
	@bash tests/e2e.sh $(E2E_FLAGS)

soak: deps ## Run random edits and faults on Kubernetes while Patroni writes rows (SEED=n, MINUTES=10; STEPS='...' replays a failure)
	@bash tests/e2e.sh soak $${SEED:+"--seed=$$SEED"} $${MINUTES:+"--minutes=$$MINUTES"} $${STEPS:+"--steps=$$STEPS"}

BUILDER_FLAG :=
ifeq ($(call explicit,DOCKER),1)
BUILDER_FLAG := --docker
images dist: .SHELLFLAGS := $(STRICT)
endif
images: ## Build both container images into target/images with Buildah (DOCKER=1 uses Docker)
	@bash tests/images.sh $(BUILDER_FLAG)

deploy: .SHELLFLAGS := $(STRICT)
deploy: ## Build the images with Docker, install the operator and start a cluster (CONTEXT=kind-kind; other clusters need REGISTRY; QUICK=1 does not optimize)
	@bash scripts/deploy.sh "$${CONTEXT:-}"

dist: ## Build the files of a release into target/dist (docs/internals/releasing.md)
	@bash scripts/dist.sh $(BUILDER_FLAG) $(PARTS)

cluster-status: ## Its nodes, the health of its components, where the logs are
	@bash tests/cluster/clusterctl.sh status

# Runs one test target of tests/ against the binaries that PROFILE selects: three tests at a time (tests/src/turn.rs).
# The arguments are the target, its filters, and the programs to build if it does not need all.
define test-processes
bin=$$(CARGO='$(CARGO)' bash tests/build.sh --test $(1) $(3:%=--bin=%)); \
OUTRIGGER_BIN=$$bin/outrigger OUTRIGGER_LOCAL_BIN=$$bin/outrigger-local OUTRIGGER_CACHE=$(CACHE) RUST_TEST_THREADS=3 \
  $(CARGO) test --locked --workspace --test $(1) -- $(strip $(2) $(FILTER))
endef

# Runs one part of the state machine libraries' conformance suite.
test-libraries = CARGO='$(CARGO)' OUTRIGGER_CACHE=$(CACHE) FILTER='$(FILTER)' bash tests/conformance/run.sh $(1)

test: deps ## Run the unit, property, simulator, smoke and compatibility tests (no Go, no root; FILTER=name, TARGET=server or smoke)
	@CARGO='$(CARGO)' python3 tests/run_tests.py $(addprefix --target=,$(call explicit,TARGET)) $(FILTER)

test-integration: etcd ## Run the process tests with faults, etcd, etcdctl, S3 and the client libraries (needs Go; FILTER=name)
	@bash tests/deps.sh integration
	@$(call test-processes,processes)
	@$(call test-libraries,libraries)
	@CARGO='$(CARGO)' python3 tests/run_tests.py --tools $(FILTER)

PREVIOUS_RELEASE := 1869c9be
test-upgrades: deps ## Build the previous release from git, upgrade a cluster from it under load, and roll it back (needs Go)
	@bash tests/releases/build.sh $(PREVIOUS_RELEASE) outrigger
	@$(call test-processes,upgrades)
	@$(call test-libraries,release)

test-stores: deps ## Back up to Azurite and fake-gcs-server, and restore from them (needs Go and Node.js)
	@bash tests/deps.sh integration
	@$(call test-processes,stores)
	CGO_ENABLED=0 go vet -C tests/stores/gcs -trimpath -gcflags 'all=-N -l -dwarf=false' .

test-packages: deps ## Install each state machine library from a package and from git, and run its example (needs Go)
	@$(call test-libraries,packages)

test-dist: ## Run a cluster from the release archive, from cargo install, and from the packaged chart (as root)
	@bash tests/deps.sh cluster
	@OUT=target/test-dist ARCHES=native REGISTRY= bash scripts/dist.sh
	@OUT=target/test-dist bash tests/dist.sh

test-arm64: ## Cross-build the release files for arm64, and test them under qemu-user (as root; needs micromamba)
	@CARGO='$(CARGO)' bash tests/arm64.sh

test-docker: cluster-parts ## Build the images in a private Docker daemon, then run make deploy and the tutorial on the last commit (as root)
	@bash tests/docker/run.sh

test-cluster: cluster-parts ## Test the Kubernetes test cluster itself (as root)
	cd tests/cluster/clusterctl && CGO_ENABLED=0 go test -trimpath ./...
	trap 'bash tests/cluster/clusterctl.sh down' EXIT; bash tests/cluster/clusterctl.sh up; bash tests/cluster/smoke.sh

test-memory: export DATA_MIB ?= 8192
test-memory: export LIMIT_MIB ?= 512
test-memory: export OUTRIGGER_TEST_TIMEOUT ?= 3000
test-memory: override FILTER += --test-threads=1
test-memory: deps ## Run members in cgroups with memory limits (as root; DATA_MIB=n of values in LIMIT_MIB=n, with four times that on disk)
	@$(call test-processes,memory)

test-vm: ## Test the seccomp filter and memory limits, and cut the power under writes, in qemu (PARTS="filter-amd64 filter-arm64 memory ext4 xfs", CUTS=50, SEED=n)
	@CARGO='$(CARGO)' bash tests/vm/run.sh $(PARTS)

msrv: deps ## Check the shipped crates with the rust-version of Cargo.toml (needs micromamba)
	bin=$$(bash tests/conda.sh "rust=$$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"); \
	PATH=$$bin:$$PATH cargo check --locked --quiet --target-dir target/msrv \
	  -p outrigger-sidecar -p outrigger-operator -p outrigger-local -p outrigger-client

# The stages of .ci/run that have fixed arguments.
# The modules of tests/tests/processes about crashes, the WAL and snapshots. ci-integration-all runs all modules.
CRASH_TESTS := alone::strace app_snapshot faults kill9 scrub snapshot stalls unapplied_values value_files value_repair wipe
ci-crashes:
	@bash tests/deps.sh integration
	@$(call test-processes,processes,$(CRASH_TESTS:%=%::),outrigger outrigger-local)
ci-files:
	@bash tests/deps.sh integration
	@CARGO='$(CARGO)' OUTRIGGER_CACHE=$(CACHE) bash tests/ecosystem/run.sh -m gate
ci-tools:
	@bash tests/deps.sh cluster
	@bash tests/cluster/build.sh etcd helm containerd coredns provisioner netpol kubernetes clusterctl pause vet-netpol
ci-e2e:
	@$(MAKE) e2e E2E_FLAGS="story singleton-failover"

# The stages of ci-full that have fixed arguments.
# Seeds 1 to 70 reach every fault and crash point; fewer seeds fail the stage.
ci-sim:
	@$(MAKE) sim FIRST=1 SEEDS=70 AT_LEAST=70 ALL_MET=1 BUDGET=3600
ci-chaos:
	@$(MAKE) chaos STRIKES=16
# Some process tests need the fail points of the test build.
ci-integration-all:
	@$(MAKE) test-integration PROFILE=dev

# .ci/full records each planted bug by itself.
mutants/%:
	@$(MAKE) mutants ONLY=$*

.PHONY: ci-status
STAGES ?= build ci-integration-all ci-sim ci-chaos test-dist test-docker test-arm64 test-upgrades test-packages test-stores test-cluster test-memory test-vm e2e soak scale compat mutants msrv rustdoc
ci-status: ## List which stages and scenarios of ci-full have passed on this commit, and fail if one is missing
	@bash .ci/full status $(STAGES)

ci-full: ## Run the long suites on the shipped binaries, as root (STAGES="e2e compat" for some; RESUME=1 for those that ci-status misses)
	@bash .ci/full run $(STAGES)

chart: ## Check the Helm chart: lint, golden files, refused values, alerts (UPDATE=1 writes the golden files anew; needs Go)
	@bash tests/deps.sh prometheus
	@bash tests/chart.sh
	@bash tests/chart/alerts.sh

demo: deps ## Show a SQLite program that loses its host under writes, and continues on a standby (CI=1 ends by itself)
	@bash tests/demo.sh

sim: deps ## Simulate clusters under faults for 2 minutes (FIRST=n, BUDGET=n, SECONDS_EACH=n); or replay one: SEED=n (MUTANT=name), SCHEDULE=file.json (LOG=1)
	@CARGO='$(CARGO)' bash tests/sim.sh $(if $(SEED)$(SCHEDULE),replay,run)

sim-long: deps ## Simulate clusters under faults for 60 minutes (FIRST=n, SECONDS_EACH=n)
	@CARGO='$(CARGO)' $(if $(filter undefined,$(origin BUDGET)),BUDGET=3600) bash tests/sim.sh run

mutants: deps ## Plant bugs in the code, one after the other: the simulator has to find each within 500 seeds (ONLY=name,name, SECONDS_EACH=n)
	@CARGO='$(CARGO)' bash tests/sim.sh mutants

chaos: ## Run real processes under faults for 2 minutes, as root (SEED=n to repeat one, STRIKES=n, MEMBERS=3 to 7)
	@bash tests/deps.sh chaos
	@CARGO='$(CARGO)' bash tests/chaos.sh

compat: deps etcd ## Compare responses with etcd 3.7.3, then run client libraries, Patroni and etcd's own tests (COMPAT_SCRIPT=FILE runs that script alone; docs/internals/testing.md)
	@CARGO='$(CARGO)' OUTRIGGER_CACHE=$(CACHE) bash tests/compat.sh

fuzz: deps ## Bytes that nobody should have sent, under libFuzzer, a minute a target (needs a nightly toolchain; SECONDS_EACH=n, TARGET=name)
	@CARGO='$(CARGO)' bash tests/fuzz.sh

scale: deps ## Run a Kubernetes control plane on three members: under faults, then beside the same on etcd (SCALE=faults or compare; docs/internals/testing.md)
	@CARGO='$(CARGO)' OUTRIGGER_CACHE=$(CACHE) bash tests/scale.sh $(SCALE)

bench: build etcd ## Compare with etcd 3.7.3 in one table (BENCH_FLAGS="--quick" for a short run)
	$(CARGO) run --profile load --locked -p outrigger-bench --bin bench -- \
	  --outrigger target/release/outrigger --etcd $(CACHE)/etcd-3.7.3/etcd $(BENCH_FLAGS)

lint: ## Lint the shell, Python and Go files, and the workflows
	@bash tests/deps.sh lint
	@bash tests/lint/run.sh

# --all-targets would leave out the test targets with `test = false`. --benches checks the unit tests of every library and program.
verify: deps lint ## Formatting, lints, generated files, dependency rules
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --lib --bins --benches --test '*' --locked -- -D warnings
	"$$(PROFILE=dev bash tests/build.sh --quiet --bin=crdgen)/crdgen" --check
	@bash tests/deny.sh

# With fail-points the dependencies have the features that clippy has already checked them with.
rustdoc: deps ## Check the doc comments of all crates
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --locked --features outrigger-sidecar/fail-points

advisories: ## Check the Rust dependencies against the RustSec database, which it downloads from GitHub
	@bash tests/deny.sh advisories

fix: ## Format, and apply what clippy can fix
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged

generate: deps ## Write crds/ and the generated parts of docs/
	"$$(PROFILE=dev bash tests/build.sh --quiet --bin=crdgen)/crdgen"
	UPDATE=1 $(CARGO) test --locked --quiet --workspace --test documents
