# Everything here needs Go, gcc, make, Python and Node.js; nothing else is installed by hand.
# The tools (buf and its plugins, staticcheck) are pinned in tools/go.mod and
# built by `go tool`.

GO     ?= go
TOOL   := $(GO) tool -modfile=tools/go.mod
BIN    := bin
DIST   := dist
SHELL  := /bin/bash
.SHELLFLAGS := -euo pipefail -c

# The compiler, the checkers and the tests spend much of their time collecting garbage. This trades memory for that time.
test quick check unit sequential process deep: export GOGC ?= 400

# These packages run without the race detector, because they test the shipped binary.
PROCESS_PACKAGES := ./internal/test/crashtest/... ./internal/test/faults/... ./internal/test/upgrade/...

# This runs with the SDKs of other languages, in make conformance.
CONFORMANCE := ./internal/test/conformance

# These run without the race detector too. They have much to compute and take one step at a time: simulators, pure rules and
# models. Package hotpath counts allocations, which the race detector adds to.
SEQUENTIAL_PACKAGES := ./internal/test/model/... ./internal/test/history ./internal/measure/simulate/... \
	./internal/matching/partition/... ./internal/matching/scaling ./internal/matching/keyhome ./internal/matching/slots ./internal/shard \
	./internal/test/baseline/... ./internal/test/hotpath ./internal/diagnose/forecast ./internal/matching/schedules/cron ./internal/base/input

# The race detector makes these so slow that they have it only in make deep.
RACE_WHEN_DEEP := ./internal/shard/engine/raftengine/grouptest ./internal/shard/storage/transferrpc ./internal/test/chaos \
	./cmd/switchyard ./internal/console ./internal/shard/storage

# In MIXED_PACKAGES, only the tests that match SEQUENTIAL_TESTS run without it.
MIXED_PACKAGES   := ./balance ./internal/shard/engine/raftengine
SEQUENTIAL_TESTS := ^Test(Members|P2C|Panic|PeakEWMA|Ring|WeightClasses|Window)_

# make quick does not even link these. Nearly all their tests need processes, whole replica sets or long simulations.
SLOW_PACKAGES := $(CONFORMANCE) ./examples/... ./internal/test/chaos ./internal/test/crashtest ./internal/test/upgrade ./internal/measure/... \
	./internal/shard/engine/raftengine/grouptest ./internal/shard/storage/transferrpc ./internal/shard/rebalancer/routed

# The version that a node announces, and its commit, in case Go does not record them.
STAMP = -ldflags '-X github.com/switchyard-dev/switchyard/internal/base/version.stamp=$(shell git describe --always --abbrev=8 --dirty=+dirty 2>/dev/null) \
	-X github.com/switchyard-dev/switchyard/internal/base/version.commit=$(shell git rev-parse HEAD 2>/dev/null)'

all-but = $$($(GO) list ./... | grep -v -F -x -f <($(GO) list $(1)))

# Longer fuzzing: make fuzz FUZZTIME=1m, or FUZZTIME=10000000x for a number of runs. FUZZ=Port selects tests by name.
FUZZTIME ?= 10s

.DEFAULT_GOAL := help

.PHONY: help
help: ## Show the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: demo
demo: ## Build, start a server, add a task for every Go file here, process them, clean up
	@scripts/demo.sh

.PHONY: cluster
cluster: ## A cluster on this machine until Ctrl-C: make cluster SETS=1 MEMBERS=3
	@SETS=$(or $(SETS),1) MEMBERS=$(or $(MEMBERS),3) scripts/cluster.sh

.PHONY: build
build: ## Build bin/switchyard
	$(GO) build $(STAMP) -o $(BIN)/switchyard ./cmd/switchyard

.PHONY: install
install: ## Install switchyard into GOBIN
	$(GO) install $(STAMP) ./cmd/switchyard

.PHONY: release
release: ## Archives, packages, images, SBOMs and checksums in dist/: make release PLATFORMS=linux/amd64
	$(GO) run -C tools/release . -out '$(DIST)' -platforms '$(PLATFORMS)'

# ---- tests -----------------------------------------------------------------

.PHONY: test
test: check unit sequential process python typescript conformance ## Everything: checks, unit tests with -race, simulations, process tests, the SDKs

.PHONY: quick
quick: vet ## A first answer while you work: vet, and the short tests, without the race detector
	@echo "== short tests"
	@scripts/test.sh -short $(call all-but,$(SLOW_PACKAGES))

.PHONY: check
check: check-format check-proto check-modules vet check-vulnerabilities lint ## All checks that run no test

.PHONY: check-format
check-format:
	@echo "== gofmt"
	@scripts/check-format.sh

.PHONY: check-proto
check-proto:
	@echo "== proto: lint, breaking changes, generated code"
	@scripts/check-proto.sh

.PHONY: check-modules
check-modules:
	@echo "== modules: verify, tidy"
	@$(GO) mod verify
	@$(GO) mod tidy -diff

.PHONY: vet
vet:
	@echo "== vet"
	@$(GO) vet ./...

.PHONY: check-vulnerabilities
check-vulnerabilities:
	@echo "== govulncheck"
	@scripts/check-vulnerabilities.sh

.PHONY: lint
lint: ## staticcheck with the settings of staticcheck.conf
	@echo "== staticcheck"
	@$(TOOL) staticcheck ./...

.PHONY: unit
unit: ## Unit tests with the race detector, fuzz seeds included
	@echo "== unit tests (-race)"
	@command -v promtool >/dev/null || echo "promtool is missing, so the alert rules are not tested; it comes with Prometheus"
	@PATH="$$PATH:/usr/sbin$$(printf ':%s' /usr/lib/postgresql/*/bin)"; \
	if ! command -v initdb >/dev/null; then echo "PostgreSQL is missing, so the PostgreSQL engine and the queue's model on it are not tested"; \
	elif ! command -v pgbouncer >/dev/null; then echo "PgBouncer is missing, so the PostgreSQL engine is not tested through a pooler"; fi
	@scripts/test.sh -race $(call all-but,$(CONFORMANCE) $(PROCESS_PACKAGES) $(SEQUENTIAL_PACKAGES) $(RACE_WHEN_DEEP) $(MIXED_PACKAGES))
	@scripts/test.sh -race -skip '$(SEQUENTIAL_TESTS)' $(MIXED_PACKAGES)

.PHONY: sequential
sequential: ## Simulations, explorations and models, without the race detector
	@echo "== sequential tests"
	@scripts/test.sh $(SEQUENTIAL_PACKAGES) $(RACE_WHEN_DEEP)
	@scripts/test.sh -run '$(SEQUENTIAL_TESTS)' $(MIXED_PACKAGES)

.PHONY: process
process: ## Process tests: kill -9, torn log, full disk, vanished workers, the data of each release
	@echo "== process tests"
	@scripts/test.sh -count=1 $(PROCESS_PACKAGES)

# The Python SDK has an environment of its own, which is made again when its requirements change.
PYTHON ?= python3
VENV   := $(abspath sdk/python/.venv)
IN_SDK := cd sdk/python && PATH="$(VENV)/bin:$(abspath $(BIN)):$$PATH"

$(VENV)/installed: sdk/python/pyproject.toml sdk/python/requirements-dev.txt
	@$(PYTHON) -m venv --clear $(VENV)
	@$(VENV)/bin/pip install -q --disable-pip-version-check -r sdk/python/requirements-dev.txt -e sdk/python
	@touch $@

.PHONY: python
python: build $(VENV)/installed ## The Python SDK: ruff, mypy and pytest
	@echo "== python"
	@$(VENV)/bin/ruff check -q --config sdk/python/pyproject.toml $$(git ls-files '*.py')
	@$(VENV)/bin/ruff format -q --check --config sdk/python/pyproject.toml $$(git ls-files '*.py')
	@$(IN_SDK) mypy
	@$(IN_SDK) pytest -q -n 4

.PHONY: python-deep
python-deep: build $(VENV)/installed ## The wheels, installed outside the checkout, and Celery while processes are killed
	$(IN_SDK) pytest -m 'packages or deep'

.PHONY: django6
django6: build ## The backend on Django 6, which needs Python 3.12 or newer: make django6 PYTHON312=python3.13
	$(or $(PYTHON312),python3.12) -m venv sdk/python/.venv-django6
	sdk/python/.venv-django6/bin/pip install -q 'django>=6.1,<7' pytest pytest-timeout -e sdk/python
	$(IN_SDK) .venv-django6/bin/pytest tests/test_django.py

.PHONY: wheels
wheels: ## The Python SDK and its server in dist/python: make wheels GOOS=darwin GOARCH=arm64
	$(PYTHON) -m pip wheel -q --no-deps -w $(DIST)/python ./sdk/python ./sdk/python-server

TYPESCRIPT    := sdk/typescript
IN_TYPESCRIPT := cd $(TYPESCRIPT) && PATH="$(abspath $(TYPESCRIPT))/node_modules/.bin:$(abspath $(BIN)):$$PATH"
NODE_FILES     = $$(git ls-files '*.ts' '$(TYPESCRIPT)/*js' 'bench/*js' 'examples/polyglot/*js')

$(TYPESCRIPT)/node_modules/.package-lock.json: $(TYPESCRIPT)/package-lock.json
	@cd $(TYPESCRIPT) && npm ci --loglevel=error --include=dev --ignore-scripts --no-audit --no-fund

# The build checks the types.
$(TYPESCRIPT)/dist/cjs/index.js: $(TYPESCRIPT)/node_modules/.package-lock.json $(TYPESCRIPT)/build.js $(shell find $(TYPESCRIPT)/src)
	@cd $(TYPESCRIPT) && node build.js

.PHONY: typescript
typescript: build $(TYPESCRIPT)/dist/cjs/index.js ## The TypeScript SDK: tsc, ESLint, Prettier and its tests
	@echo "== typescript"
	@$(TYPESCRIPT)/node_modules/.bin/eslint --config $(TYPESCRIPT)/eslint.config.js $(NODE_FILES)
	@$(TYPESCRIPT)/node_modules/.bin/prettier --log-level warn --config $(TYPESCRIPT)/package.json --check $(NODE_FILES)
	@$(IN_TYPESCRIPT) vitest run --reporter dot --exclude test/packages.test.ts
	@$(IN_TYPESCRIPT) node --test --test-reporter dot test/node/*.test.js

.PHONY: typescript-deep
typescript-deep: build $(TYPESCRIPT)/dist/cjs/index.js ## The npm package, from a tarball and from the last commit, outside the checkout
	$(IN_TYPESCRIPT) vitest run test/packages.test.ts

.PHONY: npm-package
npm-package: $(TYPESCRIPT)/node_modules/.package-lock.json ## The TypeScript SDK as a tarball in dist/npm
	mkdir -p $(DIST)/npm && cd $(TYPESCRIPT) && npm pack --silent --pack-destination $(abspath $(DIST)/npm)

.PHONY: conformance
conformance: $(VENV)/installed $(TYPESCRIPT)/dist/cjs/index.js ## The conformance suite of all SDKs
	@echo "== conformance"
	@SWITCHYARD_PYTHON=$(VENV)/bin/python SWITCHYARD_NODE=node scripts/test.sh -count=1 $(CONFORMANCE)

.PHONY: runtimes
runtimes: $(TYPESCRIPT)/dist/cjs/index.js ## The producer's part of that suite on Bun and Deno, which must be on PATH; conda-forge has both
	SWITCHYARD_BUN=bun SWITCHYARD_DENO=deno $(GO) test -count=1 $(CONFORMANCE) -run '/(bun|deno)'

.PHONY: deep
deep: ## The long forms of explorations, simulations and crash tests
	@scripts/test.sh -race $(RACE_WHEN_DEEP)
	@scripts/test.sh -count=1 -timeout 0 ./internal/matching/keyhome ./internal/shard ./internal/shard/engine/raftengine ./internal/shard/engine/wal \
		./internal/shard/storage ./internal/shard/storage/transferrpc ./internal/measure/simulate/balance ./internal/test/crashtest ./internal/matching/delivery ./examples -deep
	@scripts/test.sh -count=1 -timeout 0 -run TestScale ./internal/console -deep
	@scripts/test.sh -count=1 -timeout 0 -run TestRollingDeploy ./internal/test/sdk -deep
	@scripts/test.sh -count=1 -timeout 0 -run 'TestExplain_|TestWorkersWanted_|TestKeys_underLoad|TestSchedules_fireOnce' ./internal/matching -deep

# Faults, in long: make chaos SEED=7 RUNS=10 SCENARIO="kill stale". SCENARIO=store is the store in one
# process, for DURATION; the others are clusters of real processes (go run ./internal/test/faults -h). All of
# them when it is empty. BESIDE=2 runs two clusters side by side; PAGE=docs/reliability.md puts the figures there.
# DELIVER is how soon after the faults all tasks must have been delivered; a busy machine needs more.
# ENGINE=postgres puts the clusters on PostgreSQL, and ENGINE=pgbouncer reaches that through PgBouncer.
SEED     ?= $(shell date +%s)
DURATION ?= 2m
RUNS     ?= 1
BESIDE   ?= 1
DELIVER  ?= 10s
SCENARIO ?=
ENGINE   ?= raft
PAGE     ?=

.PHONY: chaos
chaos: ## Everything under faults: the store, and RUNS runs of each SCENARIO on real processes; tells figures
ifneq ($(or $(filter store,$(SCENARIO)),$(if $(SCENARIO),,all)),)
	$(GO) test -count=1 -timeout 0 -v -run '_long$$' ./internal/test/chaos -seed $(SEED) -duration $(DURATION)
endif
ifneq ($(or $(filter-out store,$(SCENARIO)),$(if $(SCENARIO),,all)),)
	$(GO) run ./internal/test/faults -engine $(ENGINE) -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) -page "$(PAGE)" $(filter-out store,$(SCENARIO))
endif

.PHONY: postgres
postgres: ## The scenarios of make chaos that apply to PostgreSQL, and its own: directly, and through PgBouncer
	$(GO) run ./internal/test/faults -engine postgres -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) $(SCENARIO)
	$(GO) run ./internal/test/faults -engine pgbouncer -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) $(SCENARIO)

.PHONY: mutants
mutants: ## Put known faults back, one at a time: the scenarios must catch each within ten runs
	$(GO) run ./internal/test/faults -mutants

.PHONY: model
model: ## Random programs over all features of a queue against a small model, on one node and on three, on both engines
	$(GO) test -count=1 -timeout 0 ./internal/test/model -model.seed $(SEED) -run Programs -skip PostgreSQL -model.time 5m
	$(GO) test -count=1 -timeout 0 ./internal/test/model -model.seed $(SEED) -run Features -skip PostgreSQL -model.programs 1000 -model.pairs -v
	$(GO) test -count=1 -timeout 0 ./internal/test/model -model.seed $(SEED) -run PostgreSQL -model.time 3m -model.programs 100

.PHONY: schedules
schedules: ## 10,000 schedules on real processes, a kill every minute, each fire once: make schedules DURATION=1h
	$(GO) run ./internal/test/faults -seed $(SEED) -schedules 10000 -time $(DURATION)

.PHONY: old-clients
old-clients: $(VENV)/installed ## The command lines, examples and SDKs of the releases, against this server
	$(GO) test -count=1 -timeout 0 ./internal/test/oldclients -releases

.PHONY: upgrades
upgrades: old-clients ## The releases, built from git history: their data, their clients, and ten rolling upgrades under load
	$(GO) test -count=1 -timeout 0 ./internal/test/upgrade -releases
	$(GO) run ./internal/test/faults -seed $(SEED) -deliver $(DELIVER) -releases
	$(GO) run ./internal/test/faults -seed $(SEED) -deliver $(DELIVER) -beside $(BESIDE) -runs 10 upgrade

.PHONY: proxies
proxies: ## Producers and workers through nginx, HAProxy and Caddy, which must be installed, as docs/proxies.md configures them
	$(GO) test -count=1 -timeout 30m ./internal/test/proxies -proxies

.PHONY: packages
packages: ## The packages, archive, image and compose files, installed and run; needs root and the programs in its doc.go
	cd tools/release && $(GO) vet . && $(GO) test .
	$(GO) test -count=1 -timeout 60m ./internal/test/packages -packages

.PHONY: kubernetes
kubernetes: ## The Helm chart against a real API server, and its pods as processes
	$(GO) test -count=1 -timeout 30m ./internal/test/kubernetes -kubernetes

.PHONY: deployment
deployment: ## The commands of docs/deploy.md, from the package to a secure cluster with backups
	$(GO) test -count=1 -timeout 30m ./internal/test/deploy -deploy

.PHONY: backups
backups: ## Backups in S3, against SeaweedFS, whose program weed must be on PATH
	$(GO) test -count=1 ./internal/cluster/backup/archive -run S3 -s3

.PHONY: attacks
attacks: ## Hostile clients against a real process: its resident memory must stay within the budget
	$(GO) test -count=1 -v -run TestAttacks ./internal/test/crashtest -attacks

# The console in Chromium, which must be on PATH. npm only fetches axe-core, which checks accessibility.
BROWSER_MODULE := internal/test/browser
AXE_VERSION    := 4.14.1
AXE_SHA256     := 29348999450cdf2849a8e70b7912fc2da85a849da39c0d0d5394f51d4a9ed95c
AXE            := $(BIN)/axe-$(AXE_VERSION).min.js

$(AXE):
	mkdir -p $(BIN) && cd $(BIN) && npm pack --silent axe-core@$(AXE_VERSION)
	tar -xzOf $(BIN)/axe-core-$(AXE_VERSION).tgz package/axe.min.js >$@.new
	echo '$(AXE_SHA256)  $@.new' | shasum -a 256 -c -
	mv $@.new $@

.PHONY: browser
browser: build $(AXE) ## The console in Chromium: pages, changes, rights, hostile texts, accessibility
	cd $(BROWSER_MODULE) && $(GO) vet ./... && $(GO) test -count=1 -timeout 30m . -binary $(abspath $(BIN)/switchyard) -axe $(abspath $(AXE))

.PHONY: screenshots
screenshots: build ## The console's pictures in docs/img, after a company has worked for an hour: make screenshots WORK=15m
	cd $(BROWSER_MODULE) && $(GO) run ./screenshots -binary $(abspath $(BIN)/switchyard) -out $(abspath docs/img) -time $(or $(WORK),1h)

.PHONY: verify
verify: deep python-deep django6 typescript-deep runtimes attacks backups proxies browser chaos postgres model mutants schedules upgrades packages kubernetes deployment ## What takes too long for make test: make verify RUNS=5 BESIDE=2

.PHONY: fuzz
fuzz: ## Run every fuzz test for FUZZTIME
	@scripts/fuzz.sh $(FUZZTIME) '$(FUZZ)'

.PHONY: bench
bench: ## Go benchmarks of the packages (the comparison with others: bench/README.md)
	$(GO) test -run '^$$' -bench . -benchmem ./...

.PHONY: cost
cost: ## CPU per task and memory of the server and its clients, against a commit: make cost BASE=main PAIRS=5 ONLY=caller,drain
	@$(GO) run ./internal/measure/cost -base '$(or $(BASE),HEAD)' -pairs $(or $(PAIRS),5) -only '$(ONLY)'

.PHONY: bench-moves
bench-moves: ## What moves cost those who use the bucket, and what happens when members die meanwhile
	$(GO) run ./internal/measure/storebench moves
	$(GO) run ./internal/measure/storebench moves -beside -mib 1024
	$(GO) run ./internal/measure/storebench moves -trouble -mib 100 -runs 1

.PHONY: bench-store
bench-store: ## What replica sets of one and of three do, and how long a failover takes
	$(GO) run ./internal/measure/storebench speed
	$(GO) run ./internal/measure/storebench failover
	$(GO) run ./internal/measure/storebench mapreduce

.PHONY: bench-rebalance
bench-rebalance: ## How long an added replica set takes to fill, and what traffic notices of it
	$(GO) run ./internal/measure/storebench rebalance
	$(GO) run ./internal/measure/storebench rebalance -members 3
	$(GO) run ./internal/measure/storebench rebalance -rows 10 -load

.PHONY: bench-backup
bench-backup: build ## What a backup of 5 million tasks costs producers, the size of the next one, and restores
	$(GO) run ./internal/measure/backupbench -program $(abspath $(BIN)/switchyard)

.PHONY: bench-results
bench-results: build ## Measure awaits and kept results; about 25 minutes
	$(GO) run ./internal/measure/resultbench -program $(abspath $(BIN)/switchyard)

.PHONY: check-bench
check-bench: ## Build and vet the comparison with others (a module of its own, many dependencies)
	cd bench && $(GO) build ./... && $(GO) vet ./...

# ---- generated code --------------------------------------------------------

.PHONY: proto
proto: ## Generate api/ from proto/
	$(TOOL) buf generate
	$(GO) generate ./internal/matching/peers

# Every package with a directory testdata/baseline has tests that record into it.
BASELINE_PACKAGES = $(sort $(patsubst %/testdata/baseline/,./%,$(dir $(shell git ls-files -co --exclude-standard '*/testdata/baseline/*'))))

.PHONY: baselines
baselines: $(VENV)/installed $(TYPESCRIPT)/dist/cjs/index.js ## At a release: add what is new to the baselines; fails if anything in them was removed or changed
	$(TOOL) buf breaking --against proto/baseline.txtpb
	$(GO) test -count=1 -run '^TestBaseline_' $(BASELINE_PACKAGES) -baseline.record
	$(IN_SDK) RECORD_BASELINE=1 pytest -q tests/test_baseline.py
	$(IN_TYPESCRIPT) RECORD_BASELINE=1 vitest run test/baseline.test.ts
	$(TOOL) buf build --exclude-source-info -o proto/baseline.txtpb

.PHONY: record-release
record-release: ## Record COMMIT, by default HEAD, as a release: the list, the baselines and its data
	@scripts/record-release.sh $(or $(COMMIT),HEAD)

.PHONY: format
format: ## gofmt all Go files, buf format all proto files
	gofmt -w $$(git ls-files -co --exclude-standard '*.go' | grep -v -E '\.pb(\.gw)?\.go$$')
	$(TOOL) buf format -w

.PHONY: tidy
tidy: ## Tidy go.mod
	$(GO) mod tidy

.PHONY: clean
clean: ## Remove what was built
	rm -rf $(BIN) dist
