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
# Flags for the command of a target, such as ARGS='--tenants 100 --traffic'.
ARGS ?=
# The largest factor between the 99th percentiles of reads while nodes come and go, and before; 0
# means any, for a machine with other load.
SLOWER ?= 3
# The newest release and the oldest one, each a tag or a commit. The checks compare the API with the
# first, and upgrade nodes from both.
PREVIOUS ?= 431e2db8
OLDEST ?= e996968
# The lists of the presets whose kinds have changed since PREVIOUS, so that an upgrade reads them.
CHANGED ?= roles
# The targets that "make ci" or "make release-check" runs. Default: all. .ci/checks lists them.
CHECKS ?=
# The target at which one of them continues.
FROM ?=
# A regular expression that selects benchmarks. SERVERS='valkey=valkey-server' adds servers to
# BENCH=PipelinedGet. SIDES=previous,cluster selects the sides of BENCH=Cost.
BENCH ?= .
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
# Debian keeps these servers out of the PATH.
POSTGRES := $(firstword $(wildcard /usr/lib/postgresql/*/bin/initdb) initdb):postgresql
POOLERS := /usr/sbin/pgbouncer:pgbouncer /usr/sbin/pgpool:pgpool2
NGINX := $(firstword $(wildcard /usr/sbin/nginx) nginx):nginx
HAPROXY := /usr/sbin/haproxy:haproxy
DJANGO := $(foreach m,django psycopg2,/usr/lib/python3/dist-packages/$(m):python3-$(m))
PIP := $(foreach m,pip setuptools wheel,/usr/lib/python3/dist-packages/$(m):python3-$(m))
RAILS := $(foreach g,railties activerecord pg redis,/usr/share/doc/ruby-$(g):ruby-$(g))
# "go tool" ignores the build flags in GOFLAGS, so it would compile the standard library again.
GOLANGCI_LINT := go run -modfile=.ci/tools/golangci.mod \
  github.com/golangci/golangci-lint/v2/cmd/golangci-lint
ACTIONLINT := go run -modfile=.ci/tools/actionlint.mod github.com/rhysd/actionlint/cmd/actionlint
GORELEASER := go run github.com/goreleaser/goreleaser/v2@v2.18.2
# The packages for "go fix". One program predates its rules.
FIXED := $$(go list ./... | grep -v /client-checks/protocols/redis)

# The packages of the product, the slowest first, and the short form of "make overload". "make
# full-size" adds all others.
PACKAGES := ./cmd/tenantry/internal/postgres/outbox ./cmd/tenantry ./cmd/tenantry/internal/node \
  ./subscriber/... ./shard/... ./cmd/tenantry/internal/... ./cache/... ./cluster/... ./rpc/... \
  ./cmd/chaos/internal/overload
# Four packages and four tests of each run at once, because many mostly wait.
GO_TEST := go test -p 4 -parallel 4 -vet=off -timeout $(TEST_TIMEOUT)
SIZE := -short
# The trials of the gate. Nodes have their default times, so a fault must outlast the bound of 4 s.
PROMISE := go run ./cmd/chaos --only-promise --for 0 --hold 6s --quiet 2s --tenants 40 --hot 6 \
  --writes 20 --reads 200 --readers 24 --decisions 30 --copies 2000 --libraries 500
# Each replica loads all tenants, and customers add misses. All faults fit into ten minutes.
REPLICA_TRIAL := --nodes 3 --origin postgres --redis none --confirm-no --tenants 100 --hot 25 \
  --reads 300 --decisions 50 --copies 2000 --libraries 1000 --quiet 11s --fresh 99
# TestMemory and TestDrill need an idle machine, TestSweep more time, TestProxies more servers, and
# TestGuest Knex. The other tests need loopback addresses beyond 127.0.0.1, which macOS lacks.
SKIP := -skip '^(TestMemory|TestDrill|TestSweep|TestProxies|TestGuest.*$(if $(filter Darwin,$(shell uname)),|TestAdvertise|TestClusterHostNames.*|TestCompose|TestGuideProtectsThreeNodes))$$'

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
lint: ## Check style, prose, imports, formatting, go.mod, the workflow, and the released API
	go fix -diff $(FIXED)
	go mod tidy -diff
	$(GOLANGCI_LINT) run --allow-parallel-runners ./...
	$(GO_TEST) ./cmd/internal/lint/...
	go run ./cmd/internal/lint/sleeps
	@bash .ci/check-linker
	go run ./cmd/internal/lint/headers $(PREVIOUS)
	go run ./cmd/internal/lint/prose
	@# Without these flags, the result would depend on the programs in the PATH.
	$(ACTIONLINT) -shellcheck= -pyflakes=
	bash .ci/check-api $(PREVIOUS)

.PHONY: fmt
fmt: ## Format the code and apply go fix
	go fix $(FIXED)
	$(GOLANGCI_LINT) fmt ./...

.PHONY: ci
ci: ## Run the gate, as CI does (CHECKS='lint test' selects targets)
	@bash .ci/prepare-tests openssl $(POSTGRES) $(POOLERS)
	@REQUIRE_POSTGRES=1 FROM='$(FROM)' bash .ci/checks/run .ci/checks/gate bin/ci $(CHECKS)

.PHONY: help
help: ## List the targets; most changes need only those above
	@awk -F ':.*## ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } \
	  /^[a-z0-9-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

##@ Generated files

.PHONY: generate
generate: ## Generate proto/gen and docs/api.md from the protos
	cd proto && bash ../.ci/buf generate
	cd proto && bash ../.ci/buf build --path tenantry --output - | \
	  go run ../cmd/internal/generate/api ../docs/api.md

.PHONY: generate-ts
generate-ts: ## Generate rpc/client-ts/src/gen from the protos
	@bash rpc/client-ts/build generate

.PHONY: console
console: ## Build the web console into rpc/console/dist
	@bash rpc/console/build

.PHONY: console-images
console-images: build ## Take the images in docs/images, after twenty minutes of traffic
	@bash .ci/prepare-tests chromium
	@bash rpc/console/build
	@cd rpc/console && node test/images.mjs

##@ More checks of the code

.PHONY: full-size
full-size: ## Run all tests with full sizes, also for chaos
	@$(MAKE) test SIZE= PACKAGES='$(PACKAGES) ./...'

.PHONY: race
race: ## Run the short tests under the race detector, also for chaos (needs a C compiler)
	@bash .ci/prepare-tests $(C_COMPILER)
	@bash .ci/race $(TEST_TIMEOUT) \
	  $$(go list $(PACKAGES) ./cmd/chaos/... ./cmd/internal/... | grep -v '/node$$')
	@# Its simulated clusters fill two cores, so this package runs alone.
	@bash .ci/race $(TEST_TIMEOUT) ./cmd/tenantry/internal/node

.PHONY: race-core
race-core: ## Do the same only for cache, cluster, shard, subscriber, rpc, and nodetest
	@bash .ci/prepare-tests $(C_COMPILER)
	@bash .ci/race $(TEST_TIMEOUT) $(filter-out ./cmd/%,$(PACKAGES)) \
	  ./cmd/tenantry/internal/node/nodetest

.PHONY: servers
servers: build ## Test on Redis 8.8, Valkey 9.1, and PostgreSQL 14 and 18 (needs micromamba)
	@bash .ci/prepare-tests ip:iproute2 openssl prometheus $(POOLERS)
	@bash rpc/client-ts/build
	@AS_ROOT='$(AS_ROOT)' bash .ci/servers $(GO_TEST) -count 1

.PHONY: fuzz
fuzz: ## Run every fuzz target for FUZZTIME (5s)
	@bash .ci/fuzz $(FUZZTIME)

.PHONY: vulnerabilities
vulnerabilities: ## Check for known vulnerabilities that the code can reach
	@bash .ci/check-vulnerabilities

.PHONY: check-generate
check-generate: ## Check that proto/gen and docs/api.md are up to date, and the protos compatible
	@bash .ci/check-generate $(PREVIOUS)

.PHONY: check-console
check-console: build lint-console ## Test the console in a browser
	@bash .ci/prepare-tests chromium $(POSTGRES)
	@# A hook that fails skips the one that stops the nodes, and they would keep the tests from ending.
	cd rpc/console && node --test --test-force-exit --test-reporter spec test/console.test.mjs

.PHONY: lint-console
lint-console: ## Check the style and the types of the console, and that its built files are up to date
	@bash rpc/console/build check

.PHONY: lint-chart
lint-chart: ## Check the chart with "helm lint" (needs micromamba)
	@helm=$$(bash .ci/provide helm4 kubernetes-helm=4)/helm; \
	  for values in deploy/chart/ci/*.yaml; do "$$helm" lint --strict deploy/chart -f "$$values"; done

.PHONY: lint-release
lint-release: ## Vet the code that the linter leaves out
	go vet ./...

.PHONY: lint-hono
lint-hono: ## Check the style and the types of the example on Hono
	@cd deploy/examples/hono; source ../servers; build

.PHONY: lint-python
lint-python: ## Check the types of the Python library and the example on Django, and the example's style
	@bash .ci/prepare-tests /usr/bin/flake8:flake8 /usr/bin/mypy:mypy $(DJANGO)
	cd rpc/client-py && /usr/bin/mypy
	cd deploy/examples/django && /usr/bin/flake8 && /usr/bin/mypy

.PHONY: lint-ruff
lint-ruff: ## Check the style of the Python library with ruff (needs micromamba)
	@ruff=$$(bash .ci/provide ruff ruff=0.16.9)/ruff; cd rpc/client-py; \
	  "$$ruff" check --no-cache; "$$ruff" format --no-cache --diff

.PHONY: lint-ruby
lint-ruby: ## Check all Ruby with RuboCop
	@bash .ci/prepare-tests /usr/bin/rubocop:rubocop
	/usr/bin/rubocop --cache false --config deploy/examples/rails/.rubocop.yml \
	  deploy/examples/rails cmd/tenantry/measure/rails

##@ Clients and guides

.PHONY: clients
clients: build ## Run the examples of docs/languages.md, and other clients
	@bash rpc/client-checks/protocols/run

.PHONY: libraries
libraries: build ## Check the TypeScript client, install it and the Go library, and run their examples
	@bash .ci/prepare-tests $(NGINX) openssl
	@bash .ci/build-previous $(OLDEST) bin/tenantry-oldest
	@bash rpc/client-checks/libraries

.PHONY: library-python
library-python: build ## Install the Python library, and test it with real nodes (PYTHON=python3.13)
	@bash .ci/prepare-tests openssl $(POSTGRES) $(PIP) \
	  $(foreach m,gevent gunicorn,/usr/lib/python3/dist-packages/$(m):python3-$(m))
	@bash rpc/client-checks/python '$(or $(PYTHON),/usr/bin/python3)' $(ARGS)

.PHONY: guides
guides: ## Install the last commit, run its demo, and follow the guides (needs root or sudo)
	@bash .ci/prepare-tests ip:iproute2 node:nodejs npm openssl
	@AS_ROOT='$(AS_ROOT)' bash cmd/tenantry/acceptance/guides/run

.PHONY: postgres-guide
postgres-guide: build ## Follow the README's set-up, docs/postgres.md, and the recipes (needs root or sudo)
	@bash .ci/prepare-tests ip:iproute2 openssl prometheus $(POSTGRES)
	@bash rpc/client-ts/build
	@AS_ROOT='$(AS_ROOT)' bash cmd/tenantry/acceptance/guides/postgres
	NODE_BINARY=$(CURDIR)/bin/tenantry REQUIRE_POSTGRES=1 \
	  $(GO_TEST) -count 1 -run '^Test(Recipe|Schema)' ./cmd/tenantry/acceptance

.PHONY: guest
guest: build ## Compare an application's database with and without Tenantry (SIZE= for the full size)
	@bash .ci/prepare-tests $(POSTGRES)
	@bash .ci/npm-install cmd/tenantry/acceptance/knex
	NODE_BINARY=$(CURDIR)/bin/tenantry REQUIRE_POSTGRES=1 \
	  $(GO_TEST) $(SIZE) -count 1 -run '^TestGuest' ./cmd/tenantry/acceptance

.PHONY: drivers
drivers: ## Run psycopg, node-postgres, and PDO through "tenantry dev --database-proxy"
	@bash .ci/prepare-tests $(POSTGRES) php:php-cli /usr/share/doc/php-pgsql:php-pgsql \
	  $(foreach m,psycopg psycopg2,/usr/lib/python3/dist-packages/$(m):python3-$(m))
	@bash .ci/npm-install cmd/tenantry/acceptance/knex
	DRIVERS=1 REQUIRE_POSTGRES=1 $(GO_TEST) -count 1 -v -run '^TestDrivers$$' ./cmd/tenantry

.PHONY: proxies
proxies: build ## Run docs/gateway.md in nginx and Caddy (PROXIES=traefik, if you have installed it)
	@bash .ci/prepare-tests caddy $(NGINX)
	NODE_BINARY=$(CURDIR)/bin/tenantry PROXIES='$(PROXIES)' \
	  $(GO_TEST) -count 1 -run '^TestProxies$$' ./cmd/tenantry/acceptance

.PHONY: sweep
sweep: build ## Cut and misspell the manual's files, and look for new access without a warning
	@bash .ci/prepare-tests $(POSTGRES)
	NODE_BINARY=$(CURDIR)/bin/tenantry REQUIRE_POSTGRES=1 \
	  $(GO_TEST) -timeout 1h -count 1 -v -run '^TestSweep$$' ./cmd/tenantry/acceptance

##@ Examples

.PHONY: example
example: build ## Run a service on Express and PostgreSQL behind a node (ARGS=--keep)
	@bash .ci/prepare-tests jq node:nodejs npm $(POSTGRES)
	@bash deploy/examples/express/run $(ARGS)

.PHONY: django
django: lint-python ## Run the tests of the example on Django twice against tenantry dev
	@bash .ci/prepare-tests $(POSTGRES) $(DJANGO)
	DJANGO_PYTHON=/usr/bin/python3 REQUIRE_POSTGRES=1 \
	  $(GO_TEST) -count 1 -v -run '^TestDjango$$' ./cmd/tenantry

.PHONY: rails
rails: build lint-ruby ## Test the example on Rails, with one worker and with two
	@bash .ci/prepare-tests $(POSTGRES) $(RAILS)
	@PATH="$(CURDIR)/bin:/usr/bin:$$PATH" \
	  pg_virtualenv -t -o log_min_messages=fatal bash deploy/examples/rails/run

.PHONY: example-hono
example-hono: build ## Test an application on Better Auth and Hono with "tenantry dev" and a real node
	@bash .ci/prepare-tests node:nodejs npm $(POSTGRES)
	@bash deploy/examples/hono/run

##@ Releases and deployment

.PHONY: release-check
release-check: ## Run the checks beyond ci, for hours on an idle machine (FROM=TARGET continues)
	@bash .ci/prepare-tests openssl $(POSTGRES) $(POOLERS)
	@REQUIRE_POSTGRES=1 FROM='$(FROM)' bash .ci/checks/run .ci/checks/release-check bin/release-check \
	  $(CHECKS)

.PHONY: macos
macos: ## Build the binary for macOS, without running it
	GOOS=darwin GOARCH=arm64 go build -buildvcs=false -o bin/darwin/ ./cmd/tenantry

.PHONY: image
image: build ## Build the image without Docker, and run a node, apply, and a replica in it
	@bash .ci/prepare-tests buildah ip:iproute2 jq umoci $(POSTGRES)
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
	@bash .ci/prepare-tests $(POSTGRES)
	@bash deploy/checks/chart

.PHONY: chart-lifecycle
chart-lifecycle: build ## Install, upgrade, and roll back the chart on loopback (needs micromamba)
	@bash deploy/checks/chart-lifecycle $(PREVIOUS)

.PHONY: kubernetes
kubernetes: build ## Test the chart on the cluster of KUBE_CONTEXT (see deploy/checks/kubernetes)
	@bash deploy/checks/kubernetes/run cluster $(PREVIOUS)

.PHONY: kubernetes-replicas
kubernetes-replicas: build ## Do the same with replicas on PostgreSQL
	@bash deploy/checks/kubernetes/run replicas $(PREVIOUS)

.PHONY: monitoring
monitoring: build ## Test the rules of the alerts, and the queries of the dashboard
	@bash .ci/prepare-tests ip:iproute2 jq prometheus
	promtool check rules deploy/monitoring/alerts.yaml
	promtool test rules deploy/monitoring/alerts_test.yaml
	go test -count 1 -run TestDashboard ./cmd/tenantry
	$(AS_ROOT) unshare --net --pid --fork --kill-child bash deploy/checks/dashboard

##@ The promise under faults

.PHONY: chaos
chaos: build ## Try for ten minutes to make nodes break their promise (ARGS='--help')
	@bash .ci/prepare-tests
	@bash rpc/client-ts/build
	go run ./cmd/chaos $(ARGS)

.PHONY: chaos-replicas
chaos-replicas: ## Do the same with three replicas, directly and behind PgBouncer (ARGS='--for 1m')
	@bash .ci/prepare-tests $(POSTGRES) $(POOLERS)
	@$(MAKE) chaos ARGS='$(REPLICA_TRIAL) $(ARGS)'
	@$(MAKE) chaos ARGS='$(REPLICA_TRIAL) --pgbouncer /usr/sbin/pgbouncer $(ARGS)'

.PHONY: promise-http
promise-http: build ## Check the promise briefly with an HTTP origin, also on a busy machine
	@bash .ci/prepare-tests
	@bash rpc/client-ts/build
	$(PROMISE) --nodes 3 --faults node-kill,node-stop,bus-cut,bus-deaf-one,redis-restart,origin-500 \
	  --faults origin-late,replayed-events,peer-cut $(ARGS)
	$(PROMISE) --nodes 3 --plaintext --faults node-kill,peer-cut $(ARGS)

.PHONY: promise-postgres
promise-postgres: build ## Check the promise briefly with PostgreSQL, also on a busy machine
	@bash .ci/prepare-tests $(POSTGRES)
	@bash rpc/client-ts/build
	$(PROMISE) --nodes 3 --origin postgres --faults relay-kill,relay-freeze,truncate \
	  --faults trigger-off,format-upgrade,postgres-restore,redis-restart $(ARGS)
	$(PROMISE) --nodes 2 --origin postgres --redis none --confirm-no \
	  --faults relay-freeze,origin-cut-one $(ARGS)

.PHONY: trials
trials: build ## Run short trials with each bus, a cluster, overlapping faults, and PostgreSQL
	@bash .ci/prepare-tests $(POSTGRES)
	@bash rpc/client-ts/build
	@bash .ci/trials

.PHONY: mutations
mutations: build ## Show that chaos catches nodes that break a rule (ARGS='--seeds 3')
	@bash .ci/prepare-tests $(POSTGRES)
	@bash rpc/client-ts/build
	go run ./cmd/chaos mutations $(ARGS)

.PHONY: wake
wake: build ## Check the answers of nodes that continue after a stop (ARGS='--times 10')
	@bash .ci/prepare-tests
	go run ./cmd/chaos wake $(ARGS)

.PHONY: split
split: build ## Split a cluster into halves and heal it (ARGS='--nodes 6')
	@bash .ci/prepare-tests
	go run ./cmd/chaos split $(ARGS)

##@ Restarts and upgrades

.PHONY: drill
drill: build ## Count the decisions that ordinary events cost (EVENTS=failover)
	@bash .ci/prepare-tests $(POSTGRES) $(POOLERS) $(HAPROXY) $(NGINX) pgrep:procps prometheus
	@bash rpc/client-ts/build
	cd rpc/client-ts && node_modules/.bin/tsc --ignoreConfig --strict --module nodenext --types node \
	  --rootDir test --outDir drill test/drill-app.mts
	NODE_BINARY=$(CURDIR)/bin/tenantry REQUIRE_POSTGRES=1 REDIS='$(REDIS)' \
	  $(GO_TEST) -parallel 2 -count 1 -v -run '^TestDrill$$/($(EVENTS))' ./cmd/tenantry/acceptance

.PHONY: drill-replicas
drill-replicas: ## Run the drill with two replicas, without Redis
	@$(MAKE) drill REDIS=none

.PHONY: e2e
e2e: build ## Let nodes come, go, and fail, also behind a balancer, and read the alerts (ARGS='--nodes 3')
	@bash .ci/prepare-tests prometheus
	go run ./cmd/chaos e2e $(ARGS)
	go run ./cmd/chaos move --slower $(SLOWER) $(ARGS)
	go run ./cmd/chaos balancer $(ARGS)
	go run ./cmd/chaos alerts $(ARGS)

.PHONY: e2e-tls
e2e-tls: build ## Replace certificates, keys, and tokens under load (ARGS='--nodes 5')
	@bash .ci/prepare-tests
	go run ./cmd/chaos secure $(ARGS)

.PHONY: e2e-libraries
e2e-libraries: build ## Restart, freeze, and kill nodes under both libraries (ARGS='--nodes 5')
	@bash .ci/prepare-tests
	@bash rpc/client-ts/build
	go run ./cmd/chaos libraries $(ARGS)

.PHONY: upgrade
upgrade: build ## Upgrade nodes from PREVIOUS under load, and go back (PREVIOUS=v1.2.3)
	@bash .ci/prepare-tests $(POSTGRES)
	@bash .ci/build-previous $(PREVIOUS) bin/tenantry-previous
	go run ./cmd/chaos upgrade --previous bin/tenantry-previous $(ARGS)
	go run ./cmd/chaos upgrade --previous bin/tenantry-previous --preset --changed '$(CHANGED)' \
	  --tenants 40 --reads 40 --writes 5 --decisions 15 $(ARGS)
	go run ./cmd/chaos upgrade --previous bin/tenantry-previous --origin postgres --tenants 20 \
	  --items 3 --reads 40 --writes 5 --decisions 15 $(ARGS)

.PHONY: upgrade-oldest
upgrade-oldest: build ## Upgrade nodes from OLDEST under load, and go back
	@bash .ci/prepare-tests
	@bash .ci/build-previous $(OLDEST) bin/tenantry-oldest
	@# A decision about an item in dispute can take over 3 s here. It gets the 5 s of the middleware.
	go run ./cmd/chaos upgrade --previous bin/tenantry-oldest --timeout 2500ms $(ARGS)

##@ Load and recovery

.PHONY: soak
soak: build ## Show that a node does not grow in ten minutes (ARGS='--for 1m')
	@bash .ci/prepare-tests
	go run ./cmd/chaos soak $(ARGS)

.PHONY: neighbor
neighbor: build ## Show that floods of a tenant or client cost nobody else (ARGS='--faults resets')
	@bash .ci/prepare-tests
	go run ./cmd/chaos neighbor $(ARGS)

.PHONY: bad-day
bad-day: build ## Show that nodes spare a limited origin after faults (ARGS='--rows drop')
	@bash .ci/prepare-tests
	go run ./cmd/chaos bad-day $(ARGS)

.PHONY: overload
overload: build ## Show that nodes with a CPU quota survive peaks (ARGS='--rows peak'; needs root or sudo)
	@bash .ci/prepare-tests $(POSTGRES)
	go run -exec '$(AS_ROOT)' ./cmd/chaos overload $(ARGS)

.PHONY: recovery
recovery: build ## Measure how a node with up to 10,000 tenants recovers (ARGS='--tenants 100')
	@bash .ci/prepare-tests
	go run ./cmd/chaos recovery $(ARGS)

.PHONY: large-recovery
large-recovery: ## Count the lists that a dropped connection costs (TENANTS=100000)
	@$(MAKE) recovery \
	  ARGS='--tenants $(or $(TENANTS),10000) --writes 0 --reads 100 --faults redis-kill-pubsub $(ARGS)'

.PHONY: origin-trials
origin-trials: build ## Run recovery and bad-day briefly, on a machine with spare time
	@bash .ci/prepare-tests
	go run ./cmd/chaos recovery --quiet 1s --settle 10s --tenants 200 --writes 0 --reads 100 \
	  --readers 8 --faults redis-kill-pubsub
	go run ./cmd/chaos bad-day --rows drop,first --clients plain --tenants 300 --watch 30s

##@ Measurements

.PHONY: handoff
handoff: build ## Measure the handover of 1,000 and 10,000 tenants (ARGS='--tenants 1000')
	@bash .ci/prepare-tests
	go run ./cmd/chaos handoff $(ARGS)

.PHONY: scale
scale: build ## Measure the load of a node in clusters of 1, 2, 4, and 8 (ARGS='--nodes 1,3')
	@bash .ci/prepare-tests
	go run ./cmd/chaos scale $(ARGS)

.PHONY: fifty
fifty: build ## Start 50 nodes, restart them, and lose a zone (ARGS='--nodes 6')
	@bash .ci/prepare-tests
	go run ./cmd/chaos fifty $(ARGS)

.PHONY: bench
bench: build ## Compare a node with its yardsticks, as docs/performance.md does (BENCH=regexp)
	@bash .ci/prepare-tests $(NGINX) $(HAPROXY) $(POSTGRES) $(RAILS)
	@bash .ci/build-previous $(PREVIOUS) bin/tenantry-previous
	@bash cmd/tenantry/measure/run '$(BENCH)'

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

.PHONY: console-cost
console-cost: build ## Measure the CPU time and memory that open pages cost a node
	@bash .ci/prepare-tests chromium
	@bash rpc/console/build
	@cd rpc/console && node test/cost.mjs $(ARGS)
