##@ Test

# The slowest come first, because they run side by side.
CHECKS := lint docs vet typescript-lint python-lint docs-lint check-proto check-format check-modules check-vulnerabilities shell-lint

# The stages of the three tiers. Each is a target. STAGES="..." runs only some, and WITHOUT="..." leaves some out.
TEST_STAGES   := go-tests python-tests typescript-tests
CI_STAGES     := fixed-seeds no-race applications modules check core-race
VERIFY_STAGES := long search faults compatibility integrations packaging

# These stages have parts, which are timed and resumed one by one. STAGES and WITHOUT may name them too.
applications.parts  := shop-audit python-long typescript-long
long.parts          := long-tests race deep python-deep typescript-deep attacks
search.parts        := model new-seeds simulated-mutants
faults.parts        := chaos postgres mutants schedules shop-faults
compatibility.parts := old-clients upgrades django5 runtimes
integrations.parts  := backups offloading proxies recipes browser
packaging.parts     := packages kubernetes deployment
parts  = $(foreach stage,$(1),$(or $($(stage).parts),$(stage)))
stages = $(filter-out $(call parts,$(WITHOUT)),$(call parts,$(or $(STAGES),$(1))))

.PHONY: applications $(VERIFY_STAGES)
applications $(VERIFY_STAGES):
	@scripts/stages.sh $@ $($@.parts)

# The compiler, the checkers and the tests spend much of their time collecting garbage, so this trades memory for time. And
# without cgo, as in a release, programs link much faster.
HURRIED := $(call parts,$(TEST_STAGES) $(CI_STAGES)) $(CHECKS) demo quick test-programs long-tests race conformance deep
$(HURRIED): export GOGC ?= 400
$(HURRIED): export CGO_ENABLED ?= 0

# How many packages run at once, and how many tests in each. Stages run one after the other, so that a test on the wall clock
# does not wait for a core.
JOBS ?= $(shell getconf _NPROCESSORS_ONLN)

# The packages that take longest start first, so that they do not end up running alone.
PACKAGES ?= ./server ./cmd/switchyard ./internal/test/model ./...

# make test leaves these to make ci, and so does not even build their tests.
# Simulators and models:
LONG_PACKAGES := internal/measure/% internal/test/model internal/test/history
# The layers below the store, whose suites inject faults:
LONG_PACKAGES += $(addprefix internal/shard/,engine/% membership rebalancer/% router storage/%) retry/grpcretry
# The examples, and packages all of whose tests need PostgreSQL:
LONG_PACKAGES += examples examples/% internal/test/guides outbox cmd/switchyard/internal/relay
# The harnesses of later stages:
LONG_PACKAGES += $(addprefix internal/test/,chaos conformance crashtest deploy erasure faults harness hotpath kepttasks kubernetes oldclients \
	packages pgtest proxies recipes runner shop shop/%)
long-packages   = $(addprefix github.com/switchyard-dev/switchyard/,$(LONG_PACKAGES))
listed-packages = $(or $(shell $(GO) list -e $(PACKAGES)),$(error there are no packages in $(PACKAGES)))

# $(call go-test,TIER,FLAGS OF THE RUNNER). The programs that tests build link faster without symbols.
go-test = TEST_TIER=$(1) GOFLAGS="-ldflags=-s $$($(GO) env GOFLAGS)" $(RUNNER) -events $(BIN)/logs/$@.json $(2) -- -p $(JOBS) -parallel $(JOBS)
RUNNER := $(BIN)/test/runner

.PHONY: runner
runner:
	@$(GO) build -buildvcs=false -o $(RUNNER) ./internal/test/runner

# The program that internal/test/harness builds, for the tests in other languages.
.PHONY: test-server
test-server:
	@$(GO) build -buildvcs=false -ldflags=-w -o $(BIN)/test/switchyard ./cmd/switchyard

.PHONY: quick
quick: runner ## Test the Go packages that differ from HEAD: make quick BASE=origin/main
	@changed=$$(GO='$(GO)' scripts/changed-packages.sh $(or $(call given,BASE,),HEAD)); \
		$(GO) vet $$changed; $(call go-test,test) -short $$changed

.PHONY: test
test: ## The server, a cluster and the SDKs; needs Python and Node.js
	@scripts/prerequisites.sh test
	@$(MAKE) --no-print-directory -j 3 test-programs sdks
	@scripts/stages.sh test $(call stages,$(TEST_STAGES))

.PHONY: test-programs
test-programs:
	@GO='$(GO)' scripts/build-with-progress.sh $(BIN)/test/switchyard -buildvcs=false -ldflags=-w

.PHONY: ci
ci: ## What CI adds, such as linters and the race detector
	@scripts/prerequisites.sh ci
	@scripts/stages.sh ci $(call stages,$(CI_STAGES))

# What a part of make verify has passed with: the files, and the variables that change its work.
VERIFIED = $(shell { git rev-parse HEAD^{tree}; git diff --binary HEAD; git ls-files -o --exclude-standard | git hash-object --stdin-paths; \
	echo '$(RUNS) $(BESIDE) $(DURATION) $(DELIVER) $(SCENARIO) $(ENGINE) $(value SEED)'; } | git hash-object --stdin)

.PHONY: verify
verify: ## The long runs that have not yet passed on these files: make verify STAGES="faults search" RUNS=5
	@RESUME=$(if $(wildcard .git),$(VERIFIED)) scripts/stages.sh verify $(call stages,$(VERIFY_STAGES))

# The scheduled workflow has a job for each part.
.PHONY: verify-stages
verify-stages:
	@echo $(call parts,$(VERIFY_STAGES))

##@ Stages of make test and make ci

.PHONY: go-tests
go-tests: runner ## The Go tests of make test, with the baselines and the data of each release
	@$(call go-test,test) -count=1 $(or $(filter-out $(long-packages),$(listed-packages)),$(PACKAGES))

.PHONY: long-tests
long-tests: runner ## A part of make verify: the packages that go-tests leaves out, without the race detector
	@$(call go-test,test) -count=1 $(or $(filter $(long-packages),$(listed-packages)),$(PACKAGES))

# The repetition shows that a seed still decides the whole run.
.PHONY: fixed-seeds
fixed-seeds: ## Whole clusters in virtual time, on the same seeds each time
	@$(SIMULATE) -from 1 -seeds 24
	@$(SIMULATE) -seed 2 -repeat 2

# By default the race detector waits a second before a program exits, and maps new pages for every allocation above 64 KiB.
# It needs cgo, but the programs that tests build do not. The tag spares Pebble a C library that releases lack too.
RACE := -race -tags pebblegozstd

race-test = CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 clear_shadow_mmap_threshold=4194304 suppressions='$(CURDIR)/make/race.supp' $${GORACE:-}" \
	$(call go-test,ci) -count=1 $(RACE) -exec 'env CGO_ENABLED=$(CGO_ENABLED)'

# With these, make ci would take too long on two cores. make test runs them without the race detector, except for the model on
# PostgreSQL. So these packages must have no test of the kind tier.CI.
SLOW_RACE_PACKAGES := internal/console internal/cluster/alerts \
	$(addprefix internal/matching/feature/,bulk dependencies erasure failurehandlers history search steps unique)
SLOW_RACE_TESTS    := ^(TestCommandScripts|Test(Runs|Limit|Features)_.*OnPostgreSQL)$$
core-race-packages  = $(filter-out $(addprefix github.com/switchyard-dev/switchyard/,$(SLOW_RACE_PACKAGES)),$(listed-packages))

.PHONY: core-race race unit
core-race: runner ## Most packages with the race detector, and the tests that need PostgreSQL or promtool
	@$(race-test) -skip '$(SLOW_RACE_TESTS)' $(core-race-packages)
race: runner ## A part of make verify: the same for every package, or for PACKAGES
	@$(race-test) $(PACKAGES)
unit: race

# .ci/run does this while the earlier stages run, in the time that their tests spend waiting. That is why check and core-race come last.
.PHONY: compile-ahead
compile-ahead:
	@-nice -n 19 $(MAKE) --no-print-directory -k vet lint
	@CGO_ENABLED=0 GOGC=400 exec nice -n 19 $(GO) list -C bench -export -deps -test ./... >/dev/null
	@CGO_ENABLED=1 GOGC=400 exec nice -n 19 $(GO) list -export -deps -test $(RACE) $(core-race-packages) >/dev/null

.PHONY: no-race process sequential simulations
no-race: runner sdks shop-programs ## What race leaves out: real processes, the examples, conformance, and the simulations of single parts
	@$(WITH_SDKS) $(call go-test,ci,-only NoRace) -count=1
process sequential simulations: no-race

# bench/balance has only measurements. The tests of the browser's module need Chromium, and make browser runs them.
.PHONY: modules
modules: runner ## Vet the other Go modules, and run their tests
	@for module in bench tools/release; do \
		echo $$module; $(GO) vet -C $$module ./...; $(call go-test,ci,-C $$module -events $(BIN)/logs/$$module.json) -count=1 ./...; \
	done
	@$(GO) vet -C bench/balance ./...
	@$(GO) vet -C internal/test/browser ./...

.PHONY: check
check: ## All that runs no test: formats, linters, type checkers, vulnerabilities, and the documentation site
	@$(MAKE) --no-print-directory -k -j $(JOBS) $(CHECKS)

.PHONY: check-format
check-format:
	@scripts/check-format.sh

.PHONY: check-proto
check-proto:
	@scripts/check-proto.sh

.PHONY: check-modules
check-modules:
	@$(GO) mod verify
	@$(GO) mod tidy -diff

.PHONY: vet
vet:
	@$(GO) vet ./...

.PHONY: check-vulnerabilities
check-vulnerabilities:
	@scripts/check-vulnerabilities.sh

.PHONY: lint
lint: ## staticcheck with the settings of staticcheck.conf
	@$(TOOL) staticcheck ./...

.PHONY: shell-lint
shell-lint:
	@shellcheck --severity warning scripts/*.sh .ci/* examples/shop/start.sh examples/assistant/start.sh
