##@ Test

# The stages of the three tiers. Each is a target. STAGES="..." runs only some, and WITHOUT="..." leaves some out.
TEST_STAGES   := check-format go-tests python-tests typescript-tests
CI_STAGES     := check-modules check-proto check-vulnerabilities vet lint shell-lint python-lint typescript-lint docs-lint docs \
	sequential simulations fixed-seeds race process shop-audit python-long typescript-long modules
VERIFY_STAGES := long-tests deep python-deep django6 typescript-deep runtimes attacks backups offloading proxies recipes browser chaos postgres \
	model mutants new-seeds simulated-mutants shop-faults schedules old-clients upgrades packages kubernetes deployment
stages = $(filter-out $(WITHOUT),$(or $(STAGES),$(1)))

# The compiler, the checkers and the tests spend much of their time collecting garbage, so this trades memory for time. And
# without cgo, as in a release, programs link much faster.
HURRIED := $(TEST_STAGES) $(CI_STAGES) demo quick long-tests conformance deep
$(HURRIED): export GOGC ?= 400
$(HURRIED): export CGO_ENABLED ?= 0

# Many tests mostly wait, so more of them run at once than there are cores.
JOBS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 2)))

# The packages that take longest start first, so that they do not end up running alone.
PACKAGES ?= ./server ./...

# make test leaves these to make ci, and so does not even build their tests.
# Simulators and models:
LONG_PACKAGES := internal/measure/% internal/test/model internal/test/history
# The layers below the store, whose suites inject faults:
LONG_PACKAGES += $(addprefix internal/shard/,engine/% membership rebalancer/% router storage/%) retry/grpcretry
# The examples, and packages all of whose tests need PostgreSQL:
LONG_PACKAGES += examples examples/% internal/test/guides outbox cmd/switchyard/internal/relay
# The harnesses of later stages:
LONG_PACKAGES += $(addprefix internal/test/,chaos conformance crashtest deploy faults harness hotpath kepttasks kubernetes oldclients packages \
	pgtest proxies recipes runner shop shop/%)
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
quick: vet runner ## A first answer while you work: vet, and the short Go tests of what has changed
	@$(call go-test,test) -short $(PACKAGES)

# The SDKs' tests mostly wait, so they run beside those in Go. All of them share the server, which is therefore built first.
.PHONY: test
test: ## The server, a cluster and the three SDKs; needs Go, Python and Node.js
	@scripts/prerequisites.sh test
	@GO='$(GO)' scripts/build-with-progress.sh $(BIN)/test/switchyard -buildvcs=false -ldflags=-w
	@BACKGROUND='python-tests typescript-tests' scripts/stages.sh test $(call stages,$(TEST_STAGES))

# The checks of other languages use one core each, so they run beside those of Go.
.PHONY: ci
ci: ## What CI adds: linters, simulations, the race detector, processes, the shop, PostgreSQL, the other modules
	@scripts/prerequisites.sh ci
	@BACKGROUND='shell-lint python-lint typescript-lint docs-lint docs' scripts/stages.sh ci $(call stages,$(CI_STAGES))

# What a part of make verify has passed with: the files, and the variables that change its work.
VERIFIED = $(shell { git rev-parse HEAD^{tree}; git diff --binary HEAD; git ls-files -o --exclude-standard | git hash-object --stdin-paths; \
	echo '$(RUNS) $(BESIDE) $(DURATION) $(DELIVER) $(SCENARIO) $(ENGINE) $(value SEED)'; } | git hash-object --stdin)

.PHONY: verify
verify: ## The long runs that have not yet passed on these files: make verify STAGES="chaos model" RUNS=5
	@RESUME=$(if $(wildcard .git),$(VERIFIED)) scripts/stages.sh verify $(call stages,$(VERIFY_STAGES))

# The scheduled workflow has a job for each.
.PHONY: verify-stages
verify-stages:
	@echo $(VERIFY_STAGES)

##@ Stages of make test and make ci

.PHONY: go-tests
go-tests: runner ## The Go tests of make test, with the baselines and the data of each release
	@$(call go-test,test) -count=1 $(or $(filter-out $(long-packages),$(listed-packages)),$(PACKAGES))

.PHONY: long-tests
long-tests: runner ## A stage of make verify: the packages that go-tests leaves out, without the race detector
	@$(call go-test,test) -count=1 $(or $(filter $(long-packages),$(listed-packages)),$(PACKAGES))

.PHONY: simulations
simulations: runner ## The simulations and searches
	@$(call go-test,ci,-only Simulation) -count=1

# The repetition shows that a seed still decides the whole run.
.PHONY: fixed-seeds
fixed-seeds: ## Whole clusters in virtual time, on the same seeds each time
	@$(SIMULATE) -from 1 -seeds 24
	@$(SIMULATE) -seed 2 -repeat 2

# By default the race detector waits a second before a program exits, and maps new pages for every allocation above 64 KiB.
# It needs cgo, but the programs that tests build do not.
# Clusters in one process need so much CPU with it that their elections time out unless fewer packages run at once.
.PHONY: race unit
race: JOBS = $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))
race: runner ## Every package with the race detector, and the tests that need PostgreSQL or promtool
	@CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 clear_shadow_mmap_threshold=4194304 suppressions='$(CURDIR)/make/race.supp' $${GORACE:-}" \
		$(call go-test,ci) -count=1 -race -exec 'env CGO_ENABLED=$(CGO_ENABLED)' $(PACKAGES)
unit: race

.PHONY: sequential
sequential: runner ## The tests that compute on one goroutine, which the stage race leaves out
	@$(call go-test,test,-only Sequential) -count=1

.PHONY: process
process: runner sdks shop-programs ## Real processes: kill -9, a torn log, a full disk, the examples, and conformance
	@$(WITH_SDKS) $(call go-test,ci,-only Process) -count=1

# bench/balance has only measurements. The tests of the browser's module need Chromium, and make browser runs them.
.PHONY: modules
modules: runner ## Vet the other Go modules, and run their tests
	@for module in bench tools/release; do \
		echo $$module; $(GO) vet -C $$module ./...; $(call go-test,ci,-C $$module -events $(BIN)/logs/$$module.json) -count=1 ./...; \
	done
	@$(GO) vet -C bench/balance ./...
	@$(GO) vet -C internal/test/browser ./...

.PHONY: check
check: check-format check-proto check-modules vet check-vulnerabilities lint ## All checks of Go and the protocol that run no test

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
	@shellcheck --severity warning scripts/*.sh .ci/* examples/shop/start.sh
