##@ The shop and the assistant

SHOP_TYPESCRIPT := examples/shop/typescript

$(SHOP_TYPESCRIPT)/node_modules/.package-lock.json: $(SHOP_TYPESCRIPT)/package-lock.json | $(TYPESCRIPT)/dist/cjs/index.js
	@cd $(SHOP_TYPESCRIPT) && npm ci --loglevel=error --include=dev --ignore-scripts --no-audit --no-fund

# The build checks the types.
$(SHOP_TYPESCRIPT)/dist/web.js: $(SHOP_TYPESCRIPT)/node_modules/.package-lock.json $(TYPESCRIPT)/dist/cjs/index.js $(wildcard $(SHOP_TYPESCRIPT)/src/*)
	@cd $(SHOP_TYPESCRIPT) && npm run --silent build

# ESLint resolves the types of the shop's dependencies.
typescript-lint: $(SHOP_TYPESCRIPT)/node_modules/.package-lock.json

.PHONY: shop-programs
shop-programs: $(VENV)/installed $(SHOP_TYPESCRIPT)/dist/web.js

# examples/shop/README.md explains the variables. SEED, RUNS, BESIDE and ENGINE are those of make chaos.
SHOP   ?= all
FAULTS ?= week
EACH   ?= 15s
run-shop = $(GO) run ./internal/test/faults -shop

# The nodes inherit this, and the soak is about their usual memory.
shop: export GOGC ?= $(if $(filter soak,$(FAULTS)),,400)
shop: export CGO_ENABLED ?= 0
# Otherwise each restart of a Python program compiles Django again.
shop shop-audit: export PYTHONDONTWRITEBYTECODE :=

.PHONY: shop
shop: shop-programs ## Audit examples/shop after a week of faults, or after some: make shop SHOP=django FAULTS=pauses SEED=7
	@echo 'Building the harness.' >&2
	@$(run-shop) '$(SHOP)' -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -engine $(ENGINE) -time $(EACH) -release '$(RELEASE)' $(FLAGS) $(FAULTS)

.PHONY: shop-audit
shop-audit: shop-programs test-server ## A part of make ci: the shop without faults, in all languages
	@$(run-shop) all -program $(abspath $(BIN))/test/switchyard -time 5s none

.PHONY: shop-faults
shop-faults: ## A part of make verify: the shop under all faults of the cluster, on both engines, and under those of the application; and the assistant
	@$(MAKE) --no-print-directory shop FAULTS=cluster ENGINE=raft
	@$(MAKE) --no-print-directory shop FAULTS=cluster ENGINE=postgres
	@$(MAKE) --no-print-directory shop FAULTS=bad-release,worker-kills
	@$(MAKE) --no-print-directory shop FAULTS=deploys,relay-outage,switchover,key-rotation
	@$(MAKE) --no-print-directory assistant
	@$(MAKE) --no-print-directory assistant FLAGS=-quotas

RECIPES ?= current

assistant: export CGO_ENABLED ?= 0
assistant: export PYTHONDONTWRITEBYTECODE :=

.PHONY: assistant
assistant: $(VENV)/installed ## Audit examples/assistant under kills, late clicks and deploys: make assistant RUNS=5 RECIPES=04c242f4
	@$(GO) run ./internal/test/faults -assistant '$(RECIPES)' -seed $(SEED) -runs $(RUNS) -beside $(BESIDE) -engine $(ENGINE) $(FLAGS)
