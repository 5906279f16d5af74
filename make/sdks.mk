##@ SDKs

VENV       := $(abspath sdk/python/.venv)
TYPESCRIPT := sdk/typescript
WITH_SDKS  := SWITCHYARD_PYTHON=$(VENV)/bin/python SWITCHYARD_NODE=node

# Their tests start hundreds of processes, which must not each compile the same modules again.
IN_SDK        := cd sdk/python && PYTHONDONTWRITEBYTECODE= PATH="$(VENV)/bin:$(abspath $(BIN))/test:$$PATH"
IN_TYPESCRIPT := cd $(TYPESCRIPT) && PATH="$(abspath $(TYPESCRIPT))/node_modules/.bin:$(abspath $(BIN))/test:$$PATH"
NODE_FILES     = $$(git ls-files '*.ts' '$(TYPESCRIPT)/*js' 'bench/*js' 'examples/polyglot/*js')

$(TYPESCRIPT)/node_modules/.package-lock.json: $(TYPESCRIPT)/package-lock.json
	@cd $(TYPESCRIPT) && npm ci --loglevel=error --include=dev --ignore-scripts --no-audit --no-fund

# The build checks the types.
$(TYPESCRIPT)/dist/cjs/index.js: $(TYPESCRIPT)/node_modules/.package-lock.json $(TYPESCRIPT)/build.js $(shell find $(TYPESCRIPT)/src)
	@cd $(TYPESCRIPT) && node build.js

$(VENV)/installed: sdk/python/pyproject.toml sdk/python/requirements-dev.txt
	@$(PYTHON) -m venv --clear $(VENV)
	@$(VENV)/bin/pip install -q --no-compile --disable-pip-version-check -r sdk/python/requirements-dev.txt -e sdk/python
	@touch $@

.PHONY: sdks
sdks: $(VENV)/installed $(TYPESCRIPT)/dist/cjs/index.js

.PHONY: python python-lint python-tests python-long
python: python-lint python-tests python-long ## The Python SDK: ruff, mypy and pytest

python-lint: $(VENV)/installed
	@$(VENV)/bin/ruff check -q --config sdk/python/pyproject.toml $$(git ls-files '*.py')
	@$(VENV)/bin/ruff format -q --check --config sdk/python/pyproject.toml $$(git ls-files '*.py')
	@$(IN_SDK) mypy
	@$(IN_SDK) lint-imports --no-cache
	@cd examples/shop/django && $(VENV)/bin/mypy --strict --cache-dir $(abspath sdk/python/.mypy_cache) shop manage.py gunicorn.conf.py
	@cd examples/assistant && $(VENV)/bin/mypy --strict --cache-dir $(abspath sdk/python/.mypy_cache) .

# make ci runs these instead of make test: Celery, seeded programs, the manual's examples, and workers that crash or hang.
PYTHON_LONG := $(addprefix tests/,test_celery.py test_celery_control.py test_differential.py test_docs.py test_failures.py test_full_disk.py)

python-tests: test-server $(VENV)/installed
	@$(IN_SDK) pytest -q -n 4 --durations 5 $(addprefix --ignore=,$(PYTHON_LONG))

python-long: test-server $(VENV)/installed
	@$(IN_SDK) pytest -q -n 4 --durations 5 $(PYTHON_LONG)

.PHONY: typescript typescript-lint typescript-tests typescript-long typescript-redis
typescript: typescript-lint typescript-tests typescript-long ## The TypeScript SDK: tsc, ESLint, Prettier and its tests

typescript-lint: $(TYPESCRIPT)/dist/cjs/index.js
	@$(TYPESCRIPT)/node_modules/.bin/eslint --config $(TYPESCRIPT)/eslint.config.js $(NODE_FILES)
	@$(TYPESCRIPT)/node_modules/.bin/prettier --log-level warn --config $(TYPESCRIPT)/package.json --check $(NODE_FILES)

# Likewise: the manual's examples, which need Redis, the tests of types, the differential test of steps, and workers that crash or hang.
TYPESCRIPT_LONG := $(addprefix test/,docs.test.ts types.test.ts failures.test.ts full-disk.test.ts differential.test.ts)

typescript-tests: test-server $(TYPESCRIPT)/dist/cjs/index.js
	@$(IN_TYPESCRIPT) TEST_TIER=test vitest run --reporter dot $(addprefix --exclude=,test/packages.test.ts $(TYPESCRIPT_LONG))
	@$(IN_TYPESCRIPT) node --test --test-reporter dot test/node/*.test.js

typescript-long: test-server $(TYPESCRIPT)/dist/cjs/index.js
	@$(IN_TYPESCRIPT) TEST_TIER=ci vitest run --reporter dot $(TYPESCRIPT_LONG)
typescript-redis: typescript-long

.PHONY: conformance
conformance: runner sdks ## The conformance suite of all SDKs
	@$(WITH_SDKS) $(call go-test,ci) -count=1 ./internal/test/conformance

.PHONY: wheels
wheels: ## The Python SDK and its server in dist/python: make wheels GOOS=darwin GOARCH=arm64
	$(PYTHON) -m pip wheel -q --no-deps -w $(DIST)/python ./sdk/python ./sdk/python-server

.PHONY: npm-package
npm-package: $(TYPESCRIPT)/node_modules/.package-lock.json ## The TypeScript SDK as a tarball in dist/npm
	mkdir -p $(DIST)/npm && cd $(TYPESCRIPT) && npm pack --silent --pack-destination $(abspath $(DIST)/npm)
