##@ Documentation

SITE_TOOLS  := tools/docs
SITE_SOURCE := $(BIN)/docs

$(SITE_TOOLS)/.venv/installed: $(SITE_TOOLS)/requirements.txt
	@$(PYTHON) -m venv --clear $(@D)
	@$(@D)/bin/pip install -q --disable-pip-version-check --no-compile -r $<
	@touch $@

$(SITE_TOOLS)/node_modules/.package-lock.json: $(SITE_TOOLS)/package-lock.json
	@cd $(SITE_TOOLS) && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund

.PHONY: docs
docs: $(VENV)/installed $(TYPESCRIPT)/node_modules/.package-lock.json
docs: $(SITE_TOOLS)/.venv/installed $(SITE_TOOLS)/node_modules/.package-lock.json ## The manual and the SDKs' references as a site in dist/site
	@rm -rf $(SITE_SOURCE) '$(DIST)/site'
	@$(SITE_TOOLS)/node_modules/.bin/typedoc --options $(SITE_TOOLS)/typedoc.json --out $(SITE_SOURCE)/api/typescript
	@$(SITE_TOOLS)/.venv/bin/sphinx-build --quiet --fail-on-warning -c $(SITE_TOOLS) -d $(SITE_SOURCE)/.doctrees $(SITE_SOURCE) '$(DIST)/site'
	@echo 'To read it: $(PYTHON) -m http.server --bind 127.0.0.1 --directory $(DIST)/site'

.PHONY: docs-lint
docs-lint: $(VENV)/installed $(SITE_TOOLS)/.venv/installed
	@cd $(SITE_TOOLS) && $(VENV)/bin/mypy --strict --python-executable .venv/bin/python *.py
