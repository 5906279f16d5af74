##@ Parts of make verify

.PHONY: deep
deep: runner ## The long forms of explorations, simulations and crash tests
	@$(call go-test,verify,-only 'Long Verify') -count=1 -timeout 0 -p 1

.PHONY: python-deep
python-deep: test-server $(VENV)/installed ## The wheels, installed outside the checkout, and Celery while processes are killed
	$(IN_SDK) pytest -m 'packages or deep'

.PHONY: django5
django5: test-server ## The backend on Django 5.2, with the backport django-tasks
	$(PYTHON) -m venv sdk/python/.venv-django5
	sdk/python/.venv-django5/bin/pip install -q --no-compile 'django>=5.2,<6' django-tasks pytest pytest-timeout -e sdk/python
	$(IN_SDK) .venv-django5/bin/pytest tests/test_django.py tests/test_django_backends.py

.PHONY: typescript-deep
typescript-deep: test-server $(TYPESCRIPT)/dist/cjs/index.js ## The npm package, from a tarball and from the last commit, outside the checkout; 2,000 programs of steps
	$(IN_TYPESCRIPT) DIFFERENTIAL_PROGRAMS=2000 vitest run test/packages.test.ts test/differential.test.ts

.PHONY: runtimes
runtimes: $(TYPESCRIPT)/dist/cjs/index.js ## The producer's part of that suite on Bun and Deno, which must be on PATH; conda-forge has both
	SWITCHYARD_BUN=bun SWITCHYARD_DENO=deno $(GO) test -count=1 ./internal/test/conformance -run '/(bun|deno)'

# Faults, in long: make chaos SEED=7 RUNS=10 SCENARIO="kill stale". SCENARIO=store is the store in one
# process, for DURATION; the others are clusters of real processes (go run ./internal/test/faults -h). All of
# them when it is empty. BESIDE=2 runs two clusters side by side.
# DELIVER is how soon after the faults all tasks must have been delivered; a busy machine needs more.
# ENGINE=postgres puts the clusters on PostgreSQL, and ENGINE=pgbouncer reaches that through PgBouncer.
# PLACEMENT=ring starts the clusters on the hash ring.
SEED     ?= $(shell date +%s)
DURATION ?= 2m
RUNS     ?= 1
BESIDE   ?= 1
DELIVER  ?= 10s
SCENARIO ?=
ENGINE   ?= raft
PLACEMENT ?= master

.PHONY: chaos
chaos: ## Everything under faults: the store, and RUNS runs of each SCENARIO on real processes; tells figures
ifneq ($(or $(filter store,$(SCENARIO)),$(if $(SCENARIO),,all)),)
	$(GO) test -count=1 -timeout 0 -v -run '_long$$' ./internal/test/chaos -seed $(SEED) -duration $(DURATION)
endif
ifneq ($(or $(filter-out store,$(SCENARIO)),$(if $(SCENARIO),,all)),)
	$(GO) run ./internal/test/faults -placement $(PLACEMENT) -engine $(ENGINE) -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) $(filter-out store,$(SCENARIO))
endif
ifeq ($(SCENARIO)$(PLACEMENT)$(ENGINE),masterraft)
	$(GO) run ./internal/test/faults -placement ring -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) kill stale ties
endif

# make simulate SEED=7 repeats one run; FAULTS=3,4 keeps only those faults, LOGS=1 adds the logs, and REPEAT=20 compares runs.
# Without SEED it searches new seeds for TIME or for HOURS of simulated time, beginning at FROM.
SIMULATE := $(GO) run ./internal/test/simulation
given = $(if $(filter command line,$(origin $(1))),$(2) '$($(1))')

.PHONY: simulate
simulate: ## Search for faults in whole clusters in virtual time: make simulate TIME=1h, or SEED=7 for one run and its timeline
	@$(SIMULATE) $(call given,SEED,-seed) $(call given,FAULTS,-faults) $(call given,REPEAT,-repeat) $(if $(filter-out 0 false no,$(LOGS)),-logs) \
		$(call given,FROM,-from) $(call given,TIME,-time) $(if $(HOURS),-hours '$(HOURS)')

.PHONY: new-seeds
new-seeds: ## Ten simulated hours on seeds that have not run before: make new-seeds HOURS=100
	$(SIMULATE) -from $(SEED)000 -hours $(or $(HOURS),10)

.PHONY: simulated-mutants
simulated-mutants: ## Put known faults back: an ordinary search of the simulator must find each
	$(SIMULATE) -mutants -from $(SEED)000 -seeds 1000

.PHONY: postgres
postgres: ## The scenarios of make chaos that apply to PostgreSQL, and its own: directly, and through PgBouncer
	$(GO) run ./internal/test/faults -placement $(PLACEMENT) -engine postgres -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) $(SCENARIO)
	$(GO) run ./internal/test/faults -placement $(PLACEMENT) -engine pgbouncer -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -deliver $(DELIVER) $(SCENARIO)

.PHONY: mutants
mutants: ## Put known faults back, one at a time: the scenarios must catch each within ten runs
	$(GO) run ./internal/test/faults -mutants

.PHONY: model
model: ## Random programs over all features of a queue, against a model
	$(GO) test -count=1 -timeout 0 ./internal/test/model -model.seed $(SEED) -run Programs -skip PostgreSQL -model.time 5m
	$(GO) test -count=1 -timeout 0 ./internal/test/model -model.seed $(SEED) -run Features -skip PostgreSQL -model.programs 1000 -model.pairs -v
	$(GO) test -count=1 -timeout 0 ./internal/test/model -model.seed $(SEED) -run PostgreSQL -model.time 3m -model.programs 100

.PHONY: schedules
schedules: ## 10,000 schedules on real processes, a kill every minute, each fire once: make schedules DURATION=1h
	$(GO) run ./internal/test/faults -seed $(SEED) -schedules 10000 -time $(DURATION)

.PHONY: old-clients
old-clients: sdks ## The command lines, examples and SDKs of the releases, against this server
	$(GO) test -count=1 -timeout 0 -v ./internal/test/oldclients -releases

.PHONY: upgrades
upgrades: ## The releases, built from git history: their data, and ten rolling upgrades under load
	$(GO) test -count=1 -timeout 0 ./internal/test/upgrade -releases
	$(GO) run ./internal/test/faults -seed $(SEED) -deliver $(DELIVER) -releases
	$(GO) run ./internal/test/faults -seed $(SEED) -deliver $(DELIVER) -beside $(BESIDE) -runs 10 upgrade

.PHONY: proxies
proxies: ## Producers and workers through nginx, HAProxy and Caddy, which must be installed, as docs/proxies.md configures them
	$(GO) test -count=1 -timeout 30m ./internal/test/proxies -proxies

.PHONY: recipes
recipes: $(TYPESCRIPT)/dist/cjs/index.js ## The pages of docs/guides/recipes, with Knex, postgres.js, and Debian's Rails and Laravel
	@scripts/prerequisites.sh recipes
	TEST_TIER=verify $(GO) test -count=1 -timeout 30m ./internal/test/recipes -recipes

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

# The test in Go starts SeaweedFS, and then makes the other two targets.
.PHONY: offloading python-offloading typescript-offloading
offloading: test-server sdks ## Large values in S3 through killed workers, in each SDK; also needs weed
	$(GO) test -count=1 ./examples/s3store -offloading

python-offloading:
	$(IN_SDK) pytest -q tests/test_codec_recipes.py -k s3

typescript-offloading:
	$(IN_TYPESCRIPT) vitest run test/s3.test.ts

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
browser: build $(AXE) $(VENV)/installed ## The console in Chromium: pages, changes, rights, hostile texts, accessibility
	cd $(BROWSER_MODULE) && $(GO) vet ./... && $(GO) test -count=1 -timeout 30m . -binary $(abspath $(BIN)/switchyard) -axe $(abspath $(AXE))
