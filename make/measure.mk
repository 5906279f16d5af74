##@ Measure and search

# Longer fuzzing: make fuzz FUZZTIME=1m, or FUZZTIME=10000000x for a number of runs. FUZZ=Port selects tests by name.
FUZZTIME ?= 10s

.PHONY: fuzz
fuzz: ## Run every fuzz test for FUZZTIME
	@scripts/fuzz.sh $(FUZZTIME) '$(FUZZ)'

.PHONY: bench
bench: ## Go benchmarks of the packages (the comparison with others: bench/README.md)
	$(GO) test -run '^$$' -bench . -benchmem ./...

.PHONY: cost
cost: ## CPU per task and memory of server and clients, against a commit: make cost BASE=main PAIRS=5 SCALE=1 ONLY=caller,drain
	@$(GO) run ./internal/measure/cost -base '$(or $(BASE),HEAD)' -pairs $(or $(PAIRS),5) -scale $(or $(SCALE),1) -only '$(ONLY)'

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

.PHONY: bench-master
bench-master: build ## No election in ten minutes each of an import, pauses and busy cores; the time of a failover
	$(GO) run ./internal/measure/masterbench -program $(abspath $(BIN)/switchyard)

.PHONY: bench-results
bench-results: build ## Measure awaits and kept results; about 25 minutes
	$(GO) run ./internal/measure/resultbench -program $(abspath $(BIN)/switchyard)

.PHONY: check-bench
check-bench: ## Build and vet the comparison with others (a module of its own, many dependencies)
	cd bench && $(GO) build ./... && $(GO) vet ./...
