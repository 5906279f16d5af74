# make help lists the targets, and CONTRIBUTING.md says what they need.
# The tools (buf and its plugins, staticcheck) are pinned in tools/go.mod and built by `go tool`.

GO     ?= go
PYTHON ?= python3
TOOL   := $(GO) tool -modfile=tools/go.mod
BIN    := bin
DIST   := dist
SHELL  := /bin/bash
.SHELLFLAGS := -euo pipefail -c

# The version that a node announces, and its commit, in case Go does not record them.
STAMP = -ldflags '-X github.com/switchyard-dev/switchyard/internal/base/version.stamp=$(shell git describe --always --abbrev=8 --dirty=+dirty 2>/dev/null) \
	-X github.com/switchyard-dev/switchyard/internal/base/version.commit=$(shell git rev-parse HEAD 2>/dev/null)'

.DEFAULT_GOAL := help

USUAL := demo cluster build install quick test ci verify simulate model shop cost docs format proto

.PHONY: help help-all
help:
	@for target in $(USUAL); do \
		awk -F ':.*## ' -v target=$$target '$$1 == target {sub(/: make .*/, "", $$2); printf "  make %-9s %s\n", $$1, $$2}' $(MAKEFILE_LIST); \
	done
	@echo '  make help-all  All targets, with examples of their variables'
	@printf '\nStages, for STAGES= and WITHOUT=\n  test    %s\n  ci      %s\n  verify  %s\n' '$(TEST_STAGES)' '$(CI_STAGES)' '$(VERIFY_STAGES)'

help-all:
	@awk -F ':.*## ' '/^##@ / {print "\n" substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Build and run

.PHONY: demo
demo: ## Tasks with results, a retry, and a server killed without loss
	@GO='$(GO)' scripts/build-with-progress.sh $(BIN)/switchyard $(STAMP)
	@scripts/demo.sh $(BIN)/switchyard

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
release: ## Archives, packages, images, the chart, SBOMs and checksums in dist/: make release PLATFORMS=linux/amd64
	$(GO) run -C tools/release . -out '$(DIST)' -platforms '$(PLATFORMS)'

.PHONY: release-all
release-all: ## The same with the wheels and the npm package, all of one version; needs Python and Node.js
	PYTHON='$(PYTHON)' $(GO) run -C tools/release . -out '$(DIST)' -platforms '$(PLATFORMS)' -sdks

.PHONY: clean
clean: ## Remove what was built
	rm -rf $(BIN) dist

include make/tests.mk make/sdks.mk make/docs.mk make/verify.mk make/shop.mk make/measure.mk

##@ Maintain

.PHONY: format
format: ## gofmt all Go files, buf format all proto files
	gofmt -w $$(git ls-files -co --exclude-standard '*.go' | grep -v -E '\.pb(\.gw)?\.go$$')
	$(TOOL) buf format -w

.PHONY: tidy
tidy: ## Tidy go.mod
	$(GO) mod tidy

.PHONY: proto
proto: ## Generate api/ from proto/
	$(TOOL) buf generate
	$(GO) generate ./internal/matching/routing/peers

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
record-release: ## Record COMMIT, by default HEAD, as release NUMBER, by default the next: the list, the baselines and its data
	@scripts/record-release.sh $(or $(COMMIT),HEAD) $(NUMBER)

.PHONY: screenshots
screenshots: build ## The console's pictures in docs/img, after a company has worked for an hour: make screenshots WORK=15m
	cd $(BROWSER_MODULE) && $(GO) run ./screenshots -binary $(abspath $(BIN)/switchyard) -out $(abspath docs/img) -time $(or $(WORK),1h)
