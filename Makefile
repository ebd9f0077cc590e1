# `make help` lists the targets. Every target works in a fresh clone, because it first brings .venv up to date.

BIN := .venv/bin
# Marker files: .venv has the packages for the demo, those for all checks as well, or JupyterLab as well.
DEMO := .venv/.demo
CURRENT := .venv/.current
JUPYTER := .venv/.jupyter
PYTHONS := $(PYTHON) python3.15 python3 python
TESTS := $(BIN)/python -m pytest -n 2 --dist worksteal
QUICK := tests/core tests/reference tests/explain tests/cli tests/support tests/conform/test_in_process.py::test_every_vector_passes_in_process

.PHONY: help demo test test-more test-all quick lint format types types-all imports interop matrix matrix-check lists bench wheel compiled \
	determinism nightly search mutants jupyter notebooks package-check image-check readme-check constraints clean
.DEFAULT_GOAL := help

help: ## | list the targets
	@awk -F ':.*## | *[|] ' '/^[a-z-]+:.*## / { printf "  make %-14s %-8s %s\n", $$1, $$2, $$3 }' Makefile
	@echo "Times were measured in a fresh clone on two cores. Those of demo and test include creating .venv."

demo: $(DEMO) ## 1 min | show the server, the simulator and the conformance suite
	@$(BIN)/refjs demo

test: $(CURRENT) ## 3 min | run the fast tests and one complete run of each area; needs only Python and make
	@$(TESTS) $(if $(TIMES),--times=$(TIMES)) -m fast
	@echo "These were the fast tests. make test-all also runs the rest."

test-more: $(CURRENT) ## | run the tests that make test leaves out, on the compiled core; needs a C compiler
	@$(BIN)/python -m tools.compile_core --more --durations=20

test-all: $(CURRENT) ## | run the tests of both test and test-more on the interpreted core; WRITE=1 updates tests/durations.txt
	@$(TESTS) $(if $(WRITE),--write-durations) -m "not slow and not interop"

quick: $(CURRENT) ## | run only the tests that need no processes or sockets
	@HYPOTHESIS_PROFILE=quick REFJS_GROUP_TRACES=12 $(TESTS) -q -m "not long and not slow and not peer" $(QUICK)

lint: $(CURRENT) ## 1 s | check ruff's rules and formatting
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .

format: $(CURRENT) ## | apply ruff's fixes and formatting
	@$(BIN)/ruff check --fix .
	@$(BIN)/ruff format .

types: $(CURRENT) ## 19 s | run mypy --strict on the source
	@echo "Checking types..."
	@$(BIN)/mypy

types-all: $(CURRENT) ## | run mypy --strict on the tests, tools and benchmarks as well
	@echo "Checking types..."
	@$(BIN)/mypy -p refjs -p sim -p tests -p tools -p benchmarks

imports: $(CURRENT) ## 1 s | check that packages import only from lower layers
	@NO_COLOR=1 $(BIN)/lint-imports --no-logo

interop: $(CURRENT) ## | run the official clients and the `nats` command against refjs and nats-server
	@$(BIN)/python -m pytest --times=build/times/interop.txt -m interop tests/interop tests/sim/pictures -rfEs

matrix: $(CURRENT) ## | write build/matrix.md, which lists the tests that cover each rule
	@$(BIN)/python -m tools.matrix

lists: $(CURRENT) ## | write the look-up pages in docs/lists from their sources
	@$(BIN)/python -m tools.lists

matrix-check: $(CURRENT)
	@$(BIN)/python -m tools.matrix --check

compiled: $(CURRENT) ## 8 min | compile the core into build/compiled, unless it is cached, and run its tests there; FAST=1 runs only the fast tests
	@$(BIN)/python -m tools.compile_core --test $(if $(FAST),--fast)

determinism: $(CURRENT) ## | check that 1,000 simulated runs do not depend on the hash seed
	@$(BIN)/python -m pytest -v -rs -m slow tests/sim/test_determinism.py

jupyter: $(JUPYTER) ## | open the notebooks in JupyterLab; OPTIONS="--no-browser --port 9999" passes options to it
	@$(BIN)/jupyter lab --ip 127.0.0.1 $(if $(filter 0,$(shell id -u)),--allow-root) $(OPTIONS) \
	  --ServerApp.root_dir=. --LabApp.default_url=/lab/tree/notebooks/01_leader_crash.ipynb

notebooks: $(CURRENT) ## | check that the notebooks' stored outputs are current; WRITE=1 updates them, OTHER=1 tries other parameters
	@$(BIN)/python -m tools.notebooks $(if $(WRITE),--write) $(if $(OTHER),--other)

package-check: $(CURRENT) ## | build the package, install it into new environments and use it there
	@$(BIN)/python -m pytest -v -m slow tests/release/package

image-check: $(CURRENT) ## | build the Dockerfile with Buildah and run the image; needs root, buildah, mmdebstrap and iproute2
	@$(BIN)/python -m pytest -v -rs -m slow tests/release/test_image.py

readme-check: $(CURRENT) ## | run the README's commands in a fresh clone on a bare machine; SKIP="make test" omits one
	@$(BIN)/python -m tools.readme_commands $(if $(SKIP),--skip "$(SKIP)")

wheel: $(CURRENT) ## | build dist/*.whl with the compiled core
	@REFJS_CORE=compiled $(BIN)/python -m pip wheel --no-deps --no-build-isolation --wheel-dir dist .
	@ls dist/*.whl

bench: $(CURRENT) ## 20 min | time every feature beside nats-server, and print the worst first; BENCH="--only backup" passes options
	@$(BIN)/python -m benchmarks.wide $(BENCH)

nightly: $(CURRENT) ## | run all tests with many new random examples (many hours); PART=sim selects a named part or a path
	@$(BIN)/python -m tools.nightly $(PART)
	$(if $(PART),,@$(MAKE) notebooks readme-check compiled)

search: $(CURRENT) ## | give new random traces to the reference, the simulator and the storage judges for ten minutes, and save failures in build/search
	@$(BIN)/python -m tests.search $(SEARCH)

mutants: $(CURRENT) ## | run mutation tests on the central modules (long); MUTANTS="--seed 2" selects another sample
	@$(BIN)/python -m tools.mutants --against tests $(MUTANTS)

constraints: ## | update constraints.txt to the newest versions that pyproject.toml allows
	@rm -rf build/constraints && $(FIND_PYTHON) && "$$python" -m venv build/constraints
	@build/constraints/bin/pip install -e '.[dev]'
	@{ echo "# The versions that CI and the Makefile install. \`make constraints\` writes this file."; \
	  build/constraints/bin/pip freeze --all --exclude-editable | grep -v '^pip=='; } > constraints.txt
	@rm -rf build/constraints

clean: ## | remove .venv and all build output
	rm -rf .venv build demo *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

# --- the environment -------------------------------------------------------------------------------------------

# Sets $python to the first suitable interpreter, or says what to install.
define FIND_PYTHON
python=; for p in $(PYTHONS); do \
  if "$$p" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 15))' >/dev/null 2>&1; then \
    python=$$p; break; fi; done; \
if [ -z "$$python" ]; then \
  echo "refjs needs Python 3.15 or newer with the venv module: install it, or run make PYTHON=/path/to/python3.15" >&2; exit 1; fi
endef

# Prints a dot every second until the recipe line ends.
DOTS := (while sleep 1; do printf .; done) & trap "kill $$!; echo" EXIT; trap "exit 130" INT TERM
PIP := $(BIN)/python -m pip --quiet --disable-pip-version-check
# $(call INSTALL,EXTRA[,PACKAGES]).  uv installs in a fraction of pip's time.  It ignores pip's settings, so pip does the work if
# those name an index, or if uv fails.  --no-compile saves time, because most installed modules are never imported.
define INSTALL
{ ! $(BIN)/python -m pip config list | grep -q index && \
  { [ -x $(BIN)/uv ] || $(PIP) install -c constraints.txt uv; } && \
  REFJS_CORE=python $(BIN)/uv pip install --quiet --python $(BIN)/python -c constraints.txt -e '.[$1]' $2; } || \
REFJS_CORE=python $(PIP) install --no-compile -c constraints.txt -e '.[$1]' $2
endef

$(DEMO): pyproject.toml constraints.txt
	@$(FIND_PYTHON); printf "Creating .venv with %s (first run only) " "$$("$$python" --version)"; $(DOTS); \
	"$$python" -m venv --clear .venv && { $(call INSTALL,demo); }
	@touch $@

$(CURRENT): $(DEMO)
	@printf "Adding the test tools to .venv (first run only) "; $(DOTS); $(call INSTALL,dev)
	@touch $@

JUPYTERLAB := 'jupyterlab>=4.2,<5'
$(JUPYTER): $(DEMO)
	@printf "Adding JupyterLab to .venv (first run only) "; $(DOTS); $(call INSTALL,notebooks,$(JUPYTERLAB))
	@touch $@
