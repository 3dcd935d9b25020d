# The commands of this project. `.ci/run` calls only these. Each installs what it needs first.
#
# CARGO_TARGET_DIR is honoured. JOBS=n limits the build. SEED=n picks the run of `make sim`.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
CARGO ?= cargo
export CARGO

.PHONY: help fuzz soak release image packages dist cluster cluster-stop test test-all test-sample test-quick test-rust test-groups test-scripts test-stored test-upgrade test-unsafe test-sinks test-install test-containers test-clients test-lab check fix bench bench-guard bench-guard-all sim sim-planted chaos stories docs site

help:
	@awk -F'## ' '/^[a-z-]+:.*## /{split($$1,a,":"); printf "  make %-15s %s\n", a[1], $$2}' Makefile

release: ## the release directory _rel/emqx
	@tools/setup.sh build
	@tools/release.sh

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

cluster: ## three nodes on this host, joined; sends a message across them
	@tools/setup.sh trial
	@tools/release.sh trial
	@tools/cluster.sh start

cluster-stop: ## ends what `make cluster` started
	@tools/cluster.sh stop

test: ## units, scenarios, a short simulation, sockets and stored data; needs no root, no server and no browser
	@tools/setup.sh first
	@tools/test.sh first

test-all: ## also servers, installations, real clients, several hosts and operator stories; ONLY="rust lab stories/leave" picks areas or scripts
	@for area in $(or $(sort $(foreach it,$(ONLY),$(firstword $(subst /, ,$(it))))),test); do tools/setup.sh $$area; done
	@tools/test.sh all $(ONLY)

test-sample: ## the five minutes of `make test-all` that CI runs: a database, clients, a browser and a network split
	@tools/setup.sh sample
	@tools/test.sh sample

test-quick: ## units, scenarios and a short simulation; builds no program and starts no node
	@tools/setup.sh build
	@tools/test.sh quick

test-rust: ## all Rust tests, also those with servers
	@tools/setup.sh rust
	@tools/test.sh rust

test-groups: ## all tests of replicated sessions with twelve session groups: scenarios, sockets, hosts and stories
	@tools/setup.sh test
	@tools/test.sh groups

test-scripts: ## all of `make test-all` but units and sockets
	@tools/setup.sh scripts
	@tools/test.sh scripts

test-stored: ## opens the stored data of each release
	@tools/setup.sh lab
	@tools/test.sh stored

test-upgrade: ## upgrades with the real programs of earlier releases; ONLY="a b" picks some
	@tools/setup.sh upgrade
	@tools/test.sh upgrade $(ONLY)

test-unsafe: ## the unit tests of each module with unsafe code, under valgrind
	@tools/setup.sh unsafe
	@tools/unsafe.sh

test-sinks: ## each sink against its server, also those that `make test-all` leaves out: RabbitMQ, ClickHouse, TimescaleDB and S3
	@tools/setup.sh sinks
	@tools/test.sh sinks

test-install: ## each way to install the program
	@tools/setup.sh install
	@tools/test.sh install

test-containers: ## image, compose file and chart under real Docker, Podman and Kubernetes; ONLY="a b" picks some; INSTALLATION=_rel/emqx
	@tools/setup.sh containers
	@tools/test.sh containers $(ONLY)

test-clients: ## real clients against the release
	@tools/setup.sh clients
	@tools/test.sh clients

test-lab: ## several hosts, made of network namespaces
	@tools/setup.sh lab
	@tools/test.sh lab

stories: ## the procedures of docs/guide on real nodes under traffic; ONLY="a b" picks some
	@tools/setup.sh lab
	@tools/test.sh stories $(ONLY)

check: ## format, lints, licences, advisories, links of the site, layout; writes nothing
	@tools/setup.sh trial
	$(CARGO) fmt --all --check
	tools/clippy.sh -- -D warnings
	@tools/setup.sh check
	$(CARGO) deny --locked check licenses bans sources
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

bench: ## the same load on FlockMQ and on its peers, with a report in target/bench; ONLY=compare or loads, ROUNDS=n, EMQX44=dir; ONLY=shipped for the shipped settings, ONLY=durable for sessions on disk, ONLY=rules, ONLY=gateways, ONLY=sinks, ONLY=tenants, ONLY=views, ONLY=operations
	@tools/setup.sh bench
	@tools/bench.sh

bench-guard: ## instruction counts of the hot path against the table in the repository; builds no node
	@tools/setup.sh guard
	$(CARGO) run --release --locked -p flockmq-guard --example count -- crates/bench/instructions.tsv

bench-guard-all: release ## the same with the cases of a whole node
	@tools/setup.sh guard
	@. tools/lib.sh && build_release_bench && "$$(target_dir)/release/emqx_bench" guard --ours _rel/emqx

sim: ## the simulated cluster: SEED=n repeats one run, SEEDS=n runs so many, SEED=small only with one to three nodes, SEED=routine without faults, FAILURES=n ends after so many, DENY=NAME withdraws an excuse, SESSION_GROUPS=1|12|division on up to nine hosts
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
	@tools/docs.sh

site: ## the manual as a site with navigation and search, in _rel/site
	@tools/setup.sh site
	@tools/site.sh
