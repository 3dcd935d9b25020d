# The commands of this project. `.ci/run` calls only these. Each installs what it needs first.
#
# CARGO_TARGET_DIR is honoured. JOBS=n limits the build.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
CARGO ?= cargo
export CARGO

.PHONY: help test-quick test test-all check fix bench cluster release cluster-stop docs site sim sim-planted bench-guard bench-guard-all
.PHONY: chaos soak fuzz image packages dist

help:
	@awk -F '## ' '/^## /{print $$2} /^[a-z-]+:.*## /{split($$1,a,":"); printf "  make %-16s %s\n", a[1], $$2}' Makefile

## Every day

test-quick: ## units and scenarios of the state machines, without a node; CRATE="broker sim" picks crates, ONLY=wills names of tests
	@tools/setup.sh trial
	@tools/test.sh quick $(ONLY)

test: ## also all other crates, and real nodes (CRATE=it); needs no root, server or browser; CRATE= and ONLY= as above
	@tools/setup.sh first
	@tools/test.sh first $(ONLY)

test-all: ## also long tests, servers, real clients and several hosts; CRATE= as above, ONLY="lab stories/leave" picks areas (tests/README.md)
	@for area in $(or $(sort $(foreach it,$(ONLY),$(firstword $(subst /, ,$(it))))),$(if $(CRATE),rust,test)); do tools/setup.sh $$area; done
	@tools/test.sh all $(ONLY)

check: ## format, lints, licences, unused dependencies, advisories, links of the site, layout; writes nothing
	@tools/setup.sh trial
	$(CARGO) fmt --all --check
	tools/clippy.sh -- -D warnings
	@tools/setup.sh check
	$(CARGO) deny --locked check licenses bans sources
	$(CARGO) machete --with-metadata
	@tools/advisories.sh
	@tools/pages.sh check
	git ls-files '*.py' | xargs pyflakes3
	@tools/site.sh check
	@tools/tidy.sh

fix: ## formats and applies lint suggestions
	$(CARGO) fmt --all
	tools/clippy.sh --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	@tools/setup.sh check
	@tools/pages.sh fix

bench: ## the same load on FlockMQ and on its peers; ONLY= picks loads (tools/bench.sh), BUILD=release gives the figures of the manual
	@tools/setup.sh $(if $(filter build,$(ONLY)),trial,bench)
	@tools/bench.sh

cluster: ## three nodes on this host, joined; sends a message across them
	@tools/setup.sh trial
	@tools/release.sh trial
	@tools/cluster.sh start

release: ## the release directory _rel/emqx
	@tools/setup.sh build
	@tools/release.sh

## Now and then

cluster-stop: ## ends what `make cluster` started
	@tools/cluster.sh stop

image: ## the container image and its variant for EMQX 5, as archives in _rel/image and in the storage of podman; IMAGE_MB=n limits the size of the first
	@tools/setup.sh image
	@tools/release.sh
	@INSTALLATION=_rel/emqx tools/image.sh
	@INSTALLATION=_rel/emqx tools/image.sh --emqx5

packages: ## the packages for Debian and Red Hat, in _rel/packages
	@tools/setup.sh packages
	@tools/release.sh
	@INSTALLATION=_rel/emqx tools/packages.sh

dist: ## all files of a release, in _rel/dist; a tag v1.2.3 has to match the version in Cargo.toml. Options: SIGNING_KEY, MAINTAINER
	@tools/setup.sh image
	@tools/setup.sh packages
	@tools/sign.sh --check
	@tools/release.sh
	@INSTALLATION=_rel/emqx tools/dist.sh

bench-guard: ## instruction counts of the hot path against the table in the repository; builds no node
	@tools/setup.sh guard
	$(CARGO) run --release --locked -p flockmq-instruction-count --example count -- crates/bench/instructions.tsv

bench-guard-all: release ## the same with the cases of a whole node
	@tools/setup.sh guard
	@. tools/lib.sh && build_release_bench && "$$(target_dir)/release/emqx_bench" guard --ours _rel/emqx

sim: ## the simulated cluster: SEED=pairs:17 repeats one run, SEEDS=n runs so many, SEED=small only with one to three nodes, SEED=routine without faults, FAILURES=n ends after so many, DENY=NAME withdraws an allowed violation, SESSION_GROUPS=1|12|division on up to nine hosts
	$(CARGO) run --profile fuzz --locked -q -p flockmq-sim --example simulate -- $(if $(SEED),--seed $(SEED)) $(if $(SEEDS),--seeds $(SEEDS)) $(addprefix --failures ,$(FAILURES)) $(addprefix --groups ,$(SESSION_GROUPS)) $(addprefix --deny ,$(DENY))

chaos: ## real nodes under faults: ROUNDS=n of them, SEED=n for others, NODES=3 SESSION_GROUPS=1, FAULTS=a,b
	@tools/setup.sh chaos
	@tools/release.sh quick
	@. tools/lib.sh && build_bench
	ROUNDS=$(or $(ROUNDS),100) SEED=$(or $(SEED),1) HOLD_MS=$(or $(HOLD_MS),20000) BALLAST=$(or $(BALLAST),true) SINK=$(or $(SINK),true) \
		NODES=$(or $(NODES),6) RACKS=$(or $(RACKS),3) SESSION_GROUPS=$(or $(SESSION_GROUPS),12) tests/lab/chaos.sh
	ROUNDS=$(or $(ROUNDS),100) SEED=$(or $(SEED),1) $(CARGO) test --locked --test it -- chaos --nocapture

soak: $(if $(NEW),,release) ## the long runs, or ONLY="a b": DEVICES=100000 of the fleet for MINUTES=60, ROUNDS=20 of each split, SECS=600 of each packet loss, SEEDS=100000 of the simulation; reports to target/soak
	@tools/setup.sh soak
	@tools/soak.sh $(ONLY)

sim-planted: ## plants faults in a copy of the sources, which the checks of the simulation have to catch; ONLY="a b" picks some
	@tools/setup.sh build
	@tools/planted.sh $(ONLY)

fuzz: ## each fuzz target until it has used SECONDS=n of a processor; ONLY="rules websocket" picks crates or targets; SEED=n repeats; KEEP=1 keeps what was found
	@tools/setup.sh fuzz
	@tools/fuzz.sh $(or $(SECONDS),60) $(ONLY)

docs: ## writes the generated reference pages
	@tools/speed_plot.py write
	@tools/docs.sh

site: ## the manual as a site with navigation and search, in _rel/site
	@tools/setup.sh site
	@tools/site.sh
