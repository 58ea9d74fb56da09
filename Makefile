# This needs Go, make, and git. "make help" lists the targets.
SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.NOTPARALLEL:
MAKEFLAGS += --no-builtin-rules --no-print-directory

# The build that "tenantry version" names: a tag, a commit, or dev without git.
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
# The commit in the output of "tenantry version -o json".
COMMIT ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
# One part of a target, as in "make lint PART=go". PART=help lists those in .ci/parts.
PART ?=
# Flags for the command of a target, such as ARGS='--tenants 100 --traffic'.
ARGS ?=
# The largest factor between the 99th percentiles of reads while nodes come and go, and before; 0
# means any, for a machine with other load.
SLOWER ?= 3
# The newest release, as a tag or a commit. The checks compare the API with it, and upgrade from it.
PREVIOUS ?= 431e2db8
# The lists of the presets whose kinds have changed since PREVIOUS, so that an upgrade reads them.
CHANGED ?= roles
# The checks that "make ci" or "make release-check" runs. Default: all. .ci/checks lists them.
CHECKS ?=
# The check at which one of them continues.
FROM ?=
# A regular expression that selects benchmarks. SERVERS='valkey=valkey-server' adds servers to
# BENCH=PipelinedGet. SIDES=previous,cluster selects the sides of BENCH=Cost.
BENCH ?= .
# With a number, "make bench" runs that often here and in the tree of PREVIOUS, and compares both.
PAIRS ?=
# With 1, "make bench" runs each benchmark once and small, and prints no figures.
export SMALL ?=
# A regular expression that selects events of "make drill".
EVENTS ?= .
# The redis.mode of "make drill": standalone for a cluster, or none for two replicas.
REDIS ?= standalone
# A folder with public cache traces for "make eviction". Default: only generated loads.
TRACES ?=
# The folder to which "make eviction" writes its plot.
DOCS ?= bin
# How long each fuzz target runs.
FUZZTIME ?= 5s
# With 1, "make test" draws as many random queries and numbers as "make full-size".
export LARGE ?=
# The limit for the tests of one package. A hanging test prints its goroutines.
TEST_TIMEOUT ?= 20m

# Releases and CI use a Go without known vulnerabilities. Plain "go build" works with the Go that
# go.mod asks for.
export GOTOOLCHAIN := go1.27.5
# A build does not depend on its folder, so all clones on a machine share their build cache.
# The debug pages of gRPC need html/template, with which the linker keeps all exported methods.
# Only debuggers need DWARF, which makes builds slower and the binary larger.
export GOFLAGS := -trimpath -tags=grpcnotrace -gcflags=all=-dwarf=false
# Releases are static. Tests and tools use the same setting, so that each package compiles once. Only
# the race detector needs cgo.
export CGO_ENABLED := 0

BUILD_FLAGS = -buildvcs=false -ldflags "-w -X main.version=$(VERSION) -X main.commit=$(COMMIT)"
AS_ROOT := $(if $(filter 0,$(shell id -u)),,sudo -n)
C_COMPILER := $(firstword $(CC)):gcc $(firstword $(CC)):libc6-dev
# "go tool" ignores the build flags in GOFLAGS, so it would compile the standard library again.
GOLANGCI_LINT := go run -modfile=.ci/tools/golangci.mod \
  github.com/golangci/golangci-lint/v2/cmd/golangci-lint
GORELEASER := go run github.com/goreleaser/goreleaser/v2@v2.18.2
# This program predates the rules of "go fix".
UNFIXED := /client-checks/protocols/redis

# The packages of the product, the slowest first, and the short form of "make overload". "make
# full-size" adds all others.
PACKAGES := ./cmd/tenantry/internal/postgres/outbox ./cmd/tenantry ./cmd/tenantry/internal/node \
  ./subscriber/... ./shard/... ./cmd/tenantry/internal/... ./cache/... ./cluster/... ./rpc/... \
  ./cmd/chaos/internal/overload
# Four packages and four tests of each run at once, because many mostly wait.
GO_TEST := go test -p 4 -parallel 4 -vet=off -timeout $(TEST_TIMEOUT)
SIZE := -short
# TestMemory and TestDrill need an idle machine, TestSweep more time, TestProxies more servers, and
# TestGuest Knex. The other tests need loopback addresses beyond 127.0.0.1, which macOS lacks.
SKIP := -skip '^(TestMemory|TestDrill|TestSweep|TestProxies|TestGuest.*$(if $(filter Darwin,$(shell uname)),|TestAdvertise|TestClusterHostNames.*|TestCompose|TestGuideProtectsThreeNodes))$$'
# Runs a part of a target, with the variables that the parts use.
RUN_PART = $(foreach v,AS_ROOT GOLANGCI_LINT GO_TEST PREVIOUS SIZE SLOWER UNFIXED,$(v)='$($(v))') \
  bash .ci/parts/run

##@ Start here

.PHONY: build
build: ## Build bin/tenantry, the same bytes for the same commit
	go build $(BUILD_FLAGS) -o bin/tenantry ./cmd/tenantry

.PHONY: install
install: ## Install that binary into GOBIN, by default ~/go/bin
	go install $(BUILD_FLAGS) ./cmd/tenantry

.PHONY: demo
demo: build ## Run a whole cluster in one process, with requests to copy (ARGS='--help')
	bin/tenantry demo $(ARGS)

.PHONY: test
test: ## Run the tests with their small sizes (installs redis-server if it may)
	@bash .ci/prepare-tests
	$(GO_TEST) $(SIZE) $(SKIP) $(PACKAGES)

.PHONY: lint
lint: ## Run all linters (PART=go runs those for Go, and PART=help lists the others)
ifdef PART
	@$(RUN_PART) lint '$(PART)'
else
	@FROM='$(FROM)' bash .ci/checks/run <(grep -h '^lint ' .ci/checks/{gate,release-check}) bin/lint \
	  $(CHECKS)
endif

.PHONY: fmt
fmt: ## Format the code and apply go fix
	go fix $$(go list ./... | grep -v $(UNFIXED))
	$(GOLANGCI_LINT) fmt ./...

.PHONY: ci
ci: ## Run the gate, as CI does (CHECKS='lint test' selects checks)
	@bash .ci/prepare-tests openssl postgresql poolers
	@REQUIRE_POSTGRES=1 FROM='$(FROM)' bash .ci/checks/run .ci/checks/gate bin/ci $(CHECKS)

.PHONY: help
help: ## List the targets; most changes need only those above
	@awk -F ':.*## ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } \
	  /^[a-z0-9-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

##@ Generated files

.PHONY: generate
generate: ## Generate proto/gen, docs/api.md, and rpc/client-ts/src/gen from the protos
	cd proto && bash ../.ci/buf generate
	cd proto && bash ../.ci/buf build --path tenantry --output - | \
	  go run ../cmd/internal/generate/api ../docs/api.md
	@bash rpc/client-ts/build generate

.PHONY: console
console: ## Build the web console into rpc/console/dist (PART=help lists its test and its tools)
	@$(RUN_PART) console '$(or $(PART),build)' $(ARGS)

##@ More checks of the code

.PHONY: full-size
full-size: ## Run all tests with full sizes, also for chaos
	@$(MAKE) test SIZE= PACKAGES='$(PACKAGES) ./...'

.PHONY: race
race: ## Run the short tests under the race detector (PART=core leaves out cmd; needs a C compiler)
	@bash .ci/prepare-tests $(C_COMPILER)
ifeq ($(PART),core)
	@bash .ci/race $(TEST_TIMEOUT) $(filter-out ./cmd/%,$(PACKAGES)) ./cmd/internal/nodetest
else
	@bash .ci/race $(TEST_TIMEOUT) \
	  $$(go list $(PACKAGES) ./cmd/chaos/... ./cmd/internal/... | grep -v '/node$$')
	@# Its simulated clusters fill two cores, so this package runs alone.
	@bash .ci/race $(TEST_TIMEOUT) ./cmd/tenantry/internal/node
endif

.PHONY: servers
servers: build ## Test on Redis 8.8, Valkey 9.1, and PostgreSQL 14 and 18 (needs micromamba)
	@bash .ci/prepare-tests ip:iproute2 openssl prometheus poolers
	@bash rpc/client-ts/build
	@AS_ROOT='$(AS_ROOT)' bash .ci/servers $(GO_TEST) -count 1

.PHONY: fuzz
fuzz: ## Run every fuzz target for FUZZTIME (5s)
	@bash .ci/fuzz $(FUZZTIME)

.PHONY: vulnerabilities
vulnerabilities: ## Check for known vulnerabilities that the code can reach
	@bash .ci/check-vulnerabilities

##@ Clients, guides, and examples

.PHONY: clients
clients: build ## Run the examples of docs/languages.md, and other clients
	@bash rpc/client-checks/protocols/run

.PHONY: libraries
libraries: build ## Check the TypeScript client, install it and the Go library, and run their examples
	@bash .ci/prepare-tests nginx openssl
	@bash .ci/build-previous $(PREVIOUS) bin/tenantry-previous
	@bash rpc/client-checks/libraries

.PHONY: library-python
library-python: build ## Install the Python library, and test it with real nodes (PYTHON=python3.13)
	@bash .ci/prepare-tests openssl postgresql python3-{pip,setuptools,wheel,gevent,gunicorn}
	@bash rpc/client-checks/python '$(or $(PYTHON),/usr/bin/python3)' $(ARGS)

.PHONY: guides
guides: ## Install the last commit, run its demo, and follow the guides (needs root or sudo)
	@bash .ci/prepare-tests ip:iproute2 node:nodejs npm openssl
	@AS_ROOT='$(AS_ROOT)' bash cmd/tenantry/acceptance/guides/run

.PHONY: acceptance
acceptance: build ## Test the binary with a database, its drivers, or proxies (lists each PART)
	@$(RUN_PART) acceptance '$(or $(PART),help)'

.PHONY: example
example: build ## Run the example on Express (ARGS=--keep), or test another (PART=help)
	@$(RUN_PART) example '$(or $(PART),express)' $(ARGS)

##@ Releases and deployment

.PHONY: release-check
release-check: ## Run the checks beyond ci, for hours on an idle machine (FROM=CHECK continues)
	@bash .ci/prepare-tests openssl postgresql poolers
	@REQUIRE_POSTGRES=1 FROM='$(FROM)' bash .ci/checks/run .ci/checks/release-check bin/release-check \
	  $(CHECKS)

.PHONY: macos
macos: ## Build the binary for macOS, without running it
	GOOS=darwin GOARCH=arm64 go build -buildvcs=false -o bin/darwin/ ./cmd/tenantry

.PHONY: image
image: build ## Build the image without Docker, and run a node, apply, and a replica in it
	@bash .ci/prepare-tests buildah ip:iproute2 jq umoci postgresql
	@VERSION='$(VERSION)' COMMIT='$(COMMIT)' bash deploy/checks/image

.PHONY: release-files
release-files: build ## Write the licenses and completions of a release to bin
	@bash deploy/release/licenses > bin/LICENSES
	@mkdir -p bin/completions
	@bin/tenantry completion bash > bin/completions/tenantry.bash
	@bin/tenantry completion fish > bin/completions/tenantry.fish
	@bin/tenantry completion zsh > bin/completions/_tenantry

.PHONY: deb
deb: release-files ## Build bin/tenantry.deb
	go run -C deploy/release/goreleaser . "$(CURDIR)" "$(CURDIR)/bin/tenantry.deb" \
	  $(shell awk '/^appVersion:/ { print $$2 }' deploy/chart/Chart.yaml)

.PHONY: packages
packages: release-files ## Check the .deb, the systemd unit, and the release configuration
	@bash .ci/prepare-tests ip:iproute2 jq systemd-analyze:systemd
	@bash deploy/checks/packages

.PHONY: snapshot
snapshot: ## Let GoReleaser build a release into dist, without the image, and check its files
	@bash .ci/prepare-tests jq
	$(GORELEASER) release --snapshot --clean --skip docker --timeout 1h
	@bash deploy/checks/snapshot

.PHONY: chart
chart: build ## Check the Helm chart, and run nodes as its pods would
	@bash .ci/prepare-tests postgresql
	@bash deploy/checks/chart

.PHONY: chart-lifecycle
chart-lifecycle: build ## Install, upgrade, and roll back the chart on loopback (needs micromamba)
	@bash deploy/checks/chart-lifecycle $(PREVIOUS)

.PHONY: kubernetes
kubernetes: build ## Test the chart on the cluster of KUBE_CONTEXT (PART=replicas uses PostgreSQL)
	@bash deploy/checks/kubernetes/run '$(or $(PART),cluster)' $(PREVIOUS)

.PHONY: monitoring
monitoring: build ## Test the rules of the alerts, and the queries of the dashboard
	@bash .ci/prepare-tests ip:iproute2 jq prometheus
	promtool check rules deploy/monitoring/alerts.yaml
	promtool test rules deploy/monitoring/alerts_test.yaml
	go test -count 1 -run TestDashboard ./cmd/tenantry
	$(AS_ROOT) unshare --net --pid --fork --kill-child bash deploy/checks/dashboard

##@ Faults, upgrades, and load

.PHONY: chaos
chaos: build ## Try for ten minutes to make nodes break their promise (PART=help lists scenarios)
	@$(RUN_PART) chaos '$(or $(PART),faults)' $(ARGS)

.PHONY: mutations
mutations: build ## Show that chaos catches nodes that break a rule (ARGS='--seeds 3')
	@bash .ci/prepare-tests postgresql
	@bash rpc/client-ts/build
	go run ./cmd/chaos mutations $(ARGS)

.PHONY: drill
drill: build ## Count the decisions that ordinary events cost (EVENTS=failover)
	@bash .ci/prepare-tests postgresql poolers haproxy nginx pgrep:procps prometheus
	@bash rpc/client-ts/build
	cd rpc/client-ts && node_modules/.bin/tsc --ignoreConfig --strict --module nodenext --types node \
	  --rootDir test --outDir drill test/drill-app.mts
	NODE_BINARY=$(CURDIR)/bin/tenantry REQUIRE_POSTGRES=1 REDIS='$(REDIS)' \
	  $(GO_TEST) -parallel 2 -count 1 -v -run '^TestDrill$$/($(EVENTS))' ./cmd/tenantry/acceptance

.PHONY: drill-replicas
drill-replicas: ## Run the drill with two replicas, without Redis
	@$(MAKE) drill REDIS=none

.PHONY: upgrade
upgrade: build ## Upgrade nodes from PREVIOUS under load, and go back (PREVIOUS=v1.2.3)
	@bash .ci/prepare-tests postgresql
	@bash .ci/build-previous $(PREVIOUS) bin/tenantry-previous
	go run ./cmd/chaos upgrade --previous bin/tenantry-previous $(ARGS)
	go run ./cmd/chaos upgrade --previous bin/tenantry-previous --preset --changed '$(CHANGED)' \
	  --tenants 40 --reads 40 --writes 5 --decisions 15 $(ARGS)
	go run ./cmd/chaos upgrade --previous bin/tenantry-previous --origin postgres --tenants 20 \
	  --items 3 --reads 40 --writes 5 --decisions 15 $(ARGS)

.PHONY: bad-day
bad-day: build ## Show that nodes spare a limited origin after faults (ARGS='--rows drop')
	@bash .ci/prepare-tests
	go run ./cmd/chaos bad-day $(ARGS)

.PHONY: overload
overload: build ## Show that nodes with a CPU quota survive peaks (ARGS='--rows peak'; needs root or sudo)
	@bash .ci/prepare-tests postgresql
	go run -exec '$(AS_ROOT)' ./cmd/chaos overload $(ARGS)

##@ Measurements

.PHONY: large-recovery
large-recovery: build ## Count the lists that a dropped connection costs (TENANTS=100000)
	@$(RUN_PART) chaos recovery --tenants $(or $(TENANTS),10000) --writes 0 --reads 100 \
	  --faults redis-kill-pubsub $(ARGS)

.PHONY: fifty
fifty: build ## Start 50 nodes, restart them, and lose a zone (ARGS='--nodes 6')
	@bash .ci/prepare-tests
	go run ./cmd/chaos fifty $(ARGS)

.PHONY: bench
bench: build ## Compare a node with its yardsticks, as docs/performance.md does (BENCH=regexp)
	@bash .ci/prepare-tests nginx haproxy postgresql rails
	@bash .ci/build-previous $(PREVIOUS) bin/tenantry-previous
	@bash cmd/tenantry/measure/$(if $(PAIRS),beside '$(PREVIOUS)' '$(PAIRS)',run) '$(BENCH)'

.PHONY: memory
memory: build ## Show that a node stays within limits.memory (MEMORY_LIMITS='256 512' MEMORY_FOR=20s)
	@bash .ci/prepare-tests
	NODE_BINARY=$(CURDIR)/bin/tenantry MEMORY_LIMITS='$(or $(MEMORY_LIMITS),256 512)' \
	  MEMORY_FOR=$(or $(MEMORY_FOR),20s) go test -v -count 1 -run 'TestMemory$$' ./cmd/tenantry/measure

.PHONY: tenants
tenants: build ## Measure a node with 100,000 tenants beside one with a tenth (TENANTS=20000)
	@bash .ci/prepare-tests
	@TENANTS=$(or $(TENANTS),100000) TENANTS_QUIET=$(or $(TENANTS_QUIET),2m) BENCH_TIMEOUT=1h \
	  bash cmd/tenantry/measure/run ManyTenants

.PHONY: eviction
eviction: ## Compare hit ratios with other policies (TRACES=DIR)
	@mkdir -p '$(DOCS)'
	cd cmd/tenantry/measure/eviction && go run . $(ARGS) -plot '$(abspath $(DOCS))/eviction.svg' \
		'$(if $(filter-out /%,$(firstword $(TRACES))),$(CURDIR)/)$(TRACES)'
