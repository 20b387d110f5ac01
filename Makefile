# make run           a server with JetStream on port 4222 and streams in ./data; FLAGS='-m 8222'
# make test          the quick tests, in minutes; TESTS=tests/mqtt runs others, PYTEST_FLAGS=-x
# make test-all      every test once, the slow ones included, except those of the release gate
# make test-release  the release gate: also those, each Python, sanitizers and arm64; it resumes
# make test-wheel    make dist, and the README's examples with that wheel, outside the checkout
# make soak          random searches with new seeds; MINUTES=60, SEARCHES='fleet oracle'
# make install       only what they begin with: the environment .venv, and all that is compiled
# make dist          a wheel in dist/ that installs without Go or a compiler
#
# EXTRAS=dev adds extras, PYTHON=python3.15 selects the Python of a new environment, and
# PUBSUB_EXTENSIONS=no skips compiling; PUBSUB_RAFT=no only the Raft library, which needs Go.
# docs/howto/install.rst has more.

PYTHON = python3
EXTRAS =
FLAGS =
TESTS =
PYTEST_FLAGS =
PIP_FLAGS =
MINUTES = 60
SEARCHES =

PIP = .venv/bin/python -m pip --disable-pip-version-check
PYTEST = .venv/bin/python -m pytest -n auto $(PYTEST_FLAGS)
# Each file .venv/with-EXTRA records an installation. The extra "compile" is what setup.py needs.
INSTALLED = $(addprefix .venv/with-,$(EXTRAS) compile)

.PHONY: run test test-all test-release test-wheel soak install compile dist
# Two runs of pip must not share an environment.
.NOTPARALLEL:

run: compile
	@.venv/bin/python -c 'import sys, pubsub.runtime.extensions as e; sys.stderr.write(e.build_report())'
	exec .venv/bin/pubsub-server --jetstream --store_dir data $(FLAGS)

# tests/support/tiers.py defines the tiers.
test: .venv/with-$(if $(TESTS),test,quick) compile
	$(PYTEST) $(or $(TESTS),--tier=quick)

test-all: install
	$(PYTEST) --slow $(or $(TESTS),--tier=quick --tier=rest)

test-release:
	.ci/run release

soak:
	MINUTES='$(MINUTES)' SEARCHES='$(SEARCHES)' .ci/run install soak

install: .venv/with-test compile

test-wheel: WHEEL_FLAGS = --readme
dist test-wheel: .venv/bin/pip
	@$(PIP) install --quiet 'auditwheel; sys_platform == "linux"' 'patchelf; sys_platform == "linux"'
	PATH="$(CURDIR)/.venv/bin:$$PATH" .venv/bin/python -m tests.wheels --current $(WHEEL_FLAGS)

# Not by pip, which hides the progress. setup.py knows which modules are current.
compile: $(INSTALLED)
	@.venv/bin/python setup.py --quiet build_ext --inplace

.venv/with-%: setup.py pyproject.toml pubsub/_release.py .venv/bin/pip
	@echo "pubsub: installing the libraries into .venv ($*)"
	@PUBSUB_EXTENSIONS=no $(PIP) install --quiet $(PIP_FLAGS) --editable '.[compile,$*]'
	@touch $@ .venv/with-compile $(if $(filter test dev,$*),.venv/with-quick)

.venv/bin/pip:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 14))' || { \
	    echo "pubsub needs Python 3.14 or newer: install it, or name it with PYTHON=..." >&2; exit 1; }
	@$(PYTHON) -m venv .venv || { \
	    echo "$(PYTHON) cannot create .venv; on Debian and Ubuntu: apt-get install python3-venv" >&2; \
	    exit 1; }
