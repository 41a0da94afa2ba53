# The only entry point, for people and for CI. `make` prints the everyday targets, and
# `make help-all` all of them: the text after `##` is a target's line, and `##@` begins a group.
# docs/testing.md explains the tests, and protocol-tests/tasks/suites/table.rs lists all suites.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
export CLIPPY_CONF_DIR := $(CURDIR)/protocol-tests/lint
# The release whose schemas, levels and keys kraftd implements.
REFERENCE := 4.4.0
# The release of the brokers, tools and Java controllers in the system tests.
export KAFKA ?= $(REFERENCE)
# Some shells export the user's group under this name. Only the command line may set it.
GROUP :=
CRATES := kraftd $(addprefix kraftd-,common config core diagnosis harness network security storage test-support)
# Cargo with this level of optimisation for the project's own crates, and the debug assertions.
at_level = cargo $(foreach crate,$(CRATES),--config profile.dev.package.$(crate).opt-level=$(1))
# The one optimised build of all long tests.
OPTIMISING := $(call at_level,2)
# The commit of the last release, from which `make upgrade` rolls.
PREVIOUS_RELEASE := 0c8566d0
# The first seed of the random tests in `make ci`.
FRESH_SEED := $(shell cat .ci/seed)
# The programs in protocol-tests/tasks.
TASKS := target/tasks
export MAKE

comma := ,
# The words of the filter, for a test program.
FILTER = $(subst $(comma), ,$(T))

list_targets = awk -F':.*\#\# ' '/^\#\#@/ && groups++ == $(1) {exit} /^\#\#@/ {print "\n" substr($$0, 5)} \
  /^[a-z-]+:.*\#\# / {printf "  make %-13s %s\n", $$1, $$2}' Makefile

.PHONY: help
help:
	@$(call list_targets,1)

include protocol-tests/tasks/prerequisites.mk

# What every build needs, and every test with real Kafka.
BUILDING := rust+cc
WITH_KAFKA := $(BUILDING)+java+maven+linux+space+scripts

##@ Every day

.PHONY: run
run: needs/$(BUILDING) ## build, format ./data if it is new, and start one controller with its status page
	cargo build
	@compat/run.sh

.PHONY: demo
demo: needs/$(BUILDING)+java+maven ## kraftd with real Kafka brokers: a failover, a broker's crash, and the status page
	cargo build
	@compat/demo.sh

# In a plan of stages, each quoted lane runs beside the others until the word `then`. The unit
# tests compute, while the others mostly wait for processes.
.PHONY: test
test: needs/$(WITH_KAFKA)+openssl $(TASKS) ## the tests without Java, and the main system tests with real Kafka 4.4 (T=filter)
	@$(TASKS) stages $@ 'test-build' 'test-jars' \
	  then 'unit; $(if $(T),,sim-seeds)' 'protocol; system-tests GROUP=test'

.PHONY: quick
quick: needs/$(BUILDING)+patch $(TASKS) ## only the tests without Java and network (T=filter)
	@$(TASKS) stages $@ 'unit; protocol; $(if $(T),,sim-seeds; patch-applies)'

# The crate with the module that T begins with, as src/core/raft for T=raft::log. A stage of
# `make test` uses the build of all crates instead.
MODULE = $(if $(IN_STAGE),,$(filter-out tests,$(firstword $(subst ::, ,$(T)))))
CRATE ?= $(if $(MODULE),$(foreach name,core diagnosis network security config storage,$(if $(wildcard src/$(name)/$(MODULE)),$(name))))

.PHONY: unit
unit: needs/$(BUILDING) $(TASKS) ## only the unit tests (T=raft:: or CRATE=storage builds only that crate)
	$(TASKS) filtered cargo test --no-fail-fast $(addprefix --package kraftd-,$(CRATE)) --lib -- $(FILTER)

.PHONY: system-tests
system-tests: export PATH := $(PATH):$(CURDIR)/target/kubernetes/bin
system-tests: needs/$(WITH_KAFKA)+openssl$(if $(STRIMZI),+kubernetes) $(TASKS) ## system tests with real Kafka (S=suite,suite T=filter KAFKA=3.9.2; LIST=1 only lists them)
	@compat/jars.sh $(REFERENCE) $(KAFKA)
	@$(TASKS) system-tests

FAST_SIM := $(OPTIMISING) test --test sim --

.PHONY: sim
sim: needs/$(BUILDING) ## the simulation: TIME=60 seconds or SEEDS=n, FROM=seed; the trace of SEED=n or SCRIPT=n (0: list)
	$(FAST_SIM) $(if $(SEED),--seed "$(SEED)") \
	  $(if $(SCRIPT),--script "$(SCRIPT)") $(if $(FROM),--from "$(FROM)") \
	  $(if $(SEEDS),--seeds "$(SEEDS)",--seconds "$(or $(TIME),60)")

.PHONY: check
check: needs/$(BUILDING) ## type-check all code
	cargo check --all-targets
	cargo check --test compat --test protocol-long

# Cargo does not build this file.
PRELOAD := compat/preload/lib.rs

.PHONY: lint
lint: needs/$(BUILDING)+linters ## rustfmt and clippy
	@code=0; for part in $(LINTS); do $(MAKE) --no-print-directory $$part || code=1; done; exit $$code

.PHONY: fix
fix: needs/$(BUILDING)+linters ## apply clippy's suggestions and rustfmt
	cargo clippy --fix --allow-dirty --allow-staged --all-targets
	cargo clippy --fix --allow-dirty --allow-staged --test compat --test protocol-long
	cargo fmt --all
	rustfmt --edition 2024 $(PRELOAD)

.PHONY: golden
golden: needs/$(BUILDING) ## rewrite the expected traces, tables and outputs; review them with `git diff`
	GOLDEN=1 cargo test --lib --test protocol -- manual:: scenario traffic::versions golden::

# No compiler runs beside the system tests. The models only compute, so they get the processor time that
# the system tests leave while they wait. Kafka's own tests run alone: their time limits are fixed,
# and unlike ours do not grow with the load.
.PHONY: ci
ci: needs/$(WITH_KAFKA)+python+openssl+linters+glibc+namespaces+packages $(TASKS) ## the rest of CI: linters, models, and a system test for each promise of the README (T=filter)
	@$(TASKS) stages $@ '$(if $(T),,lint; all-features; patch-applies); ci-build' 'ci-jars' \
	  then 'system-tests GROUP=ci; system-tests GROUP=promises' 'tools; model-comparison-short; $(if $(T),,$(CI_MODELS))' \
	  then '$(if $(T),,system-tests S=prometheus)' '$(if $(T),,demo STAY=no)' \
	  then '$(if $(T),,system-tests S=kafka-suite GROUP=ci)'

CI_MODELS := sim-short; sim-seeds SEEDS=100 FROM=$(FRESH_SEED) NICE=19
LINTS := lint-format lint-clippy lint-slow-tests

.PHONY: bench
bench: needs/$(BUILDING)$(if $(filter steps,$(WHAT)),,+java+maven) $(TASKS) ## benchmarks beside the Java controller (WHAT=name; see docs/testing.md)
ifeq ($(WHAT),crash)
	$(if $(KRAFTD),COMPAT_KRAFTD="$(KRAFTD)") SCENARIOS="$(FILTER)" $(BENCHMARKS) advice::crashes::bench
else ifeq ($(WHAT),outages)
	@$(MAKE) --no-print-directory needs/glibc
	$(if $(KRAFTD),,cargo build --release --bin kraftd)
	COMPAT_KRAFTD="$(or $(KRAFTD),target/release/kraftd)" SCENARIOS="$(FILTER)" $(BENCHMARKS) outages::bench::
else ifeq ($(WHAT),sick)
	@$(MAKE) --no-print-directory needs/glibc
	SCENARIOS="$(FILTER)" $(BENCHMARKS) chaos::bench::
else ifeq ($(WHAT),elections)
	$(if $(KRAFTD),,cargo build --release --bin kraftd)
	COMPAT_KRAFTD="$(or $(KRAFTD),target/release/kraftd)" $(BENCHMARKS) log_ends::bench::$(T)
else ifeq ($(WHAT),steps)
	cargo run --release --example steps -- $(or $(SCALE),1000000) $(T)
else
	cargo build --release --bin kraftd --example generate --example floor --example crowd
	@compat/bench/bench.sh
endif

BENCHMARKS := $(TASKS) filtered cargo test --test compat -- --test-threads=1 --nocapture

.PHONY: package
package: needs/$(BUILDING)+python+debian$(if $(KRAFTD),,+musl+rust-musl) ## static binaries, Debian packages and an image for amd64 and arm64 in target/dist (KRAFTD=binary packages only that)
	CARGO_PROFILE_RELEASE_LTO=thin CARGO_PROFILE_RELEASE_OPT_LEVEL=3 \
	  CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 python3 packaging/build.py

.PHONY: help-all
help-all: ## also the long suites, and the targets for maintainers
	@$(call list_targets,-1)

##@ Before a release

.PHONY: test-all
test-all: needs/$(BUILDING) $(TASKS) ## all suites and benchmarks, in parts of at most 90 minutes; continues where it stopped (PART=n; LIST=1 only lists them; FRESH=1 starts anew)
	@$(TASKS) test-all

.PHONY: audit
audit: needs/cargo-audit ## check Cargo.lock against RustSec's advisories; needs cargo-audit and the network
	cargo audit

##@ Other suites

.PHONY: protocol
protocol: needs/$(BUILDING) $(TASKS) ## protocol-tests: the program, recorded traffic, Raft's traces and the rules of the tree (T=filter)
	$(TASKS) filtered cargo test --test protocol -- --test-threads=8 $(FILTER)

.PHONY: sim-fixed
sim-fixed: needs/$(BUILDING) ## the simulation: 260 seeds and each script twice or SEEDS=n times, which must show every expected event (HASHES=1)
	$(FAST_SIM) $(if $(SEEDS),--per-script "$(SEEDS)",--fixed) $(if $(HASHES),--hashes)

.PHONY: planted
planted: needs/$(BUILDING)+patch $(TASKS) ## the tests must find each bug in protocol-tests/sim/planted.patch (BUGS="n m")
	@PLANTING="$(call at_level,1)" $(TASKS) planted $(BUGS)

.PHONY: model-comparison
model-comparison: needs/$(BUILDING) $(TASKS) ## all sequences of up to STEPS=5 failures of model brokers, under kraftd's rules and the Java controller's (T=filter)
	COMPARISON_STEPS=$(or $(STEPS),5) $(TASKS) filtered $(OPTIMISING) test --test model-comparison -- --nocapture $(FILTER)

.PHONY: power
power: needs/$(BUILDING) ## storage with a power cut at every call of 30 random workloads, and of each recovery; then with each fsync left out
	cargo test --test protocol-long
	POWER=0..30 cargo test --test protocol-long -- --nocapture any_cut

.PHONY: growth
growth: needs/$(BUILDING)+valgrind ## the cost of each request, job, command and route, in a cluster of ten times the size too (T=part of a name)
	cargo build --release --bin kraftd --example generate --example growth
	target/release/examples/growth "$(T)"

.PHONY: upgrade
upgrade: target/previous/$(PREVIOUS_RELEASE) ## a rolling upgrade from the previous release, and the rollback (KAFKA=3.9.2)
	PREVIOUS=$(CURDIR)/$< $(MAKE) --no-print-directory system-tests S=broker_metadata T=rolling::

.PHONY: page
page: export CHROMIUM ?= $(shell command -v chromium)
page: needs/node $(if $(BUILD),,optimised) ## the status page in headless Chromium, with axe-core and screenshots (BUILD=dir of binaries)
	npm install --prefix target/page --no-audit --no-fund --ignore-scripts playwright-core@1.66.1 axe-core@4.14.2
	$(if $(CHROMIUM),,target/page/node_modules/.bin/playwright-core install --only-shell chromium)
	BUILD=$(or $(BUILD),target/optimised) node --test-reporter=spec protocol-tests/page/test.mjs

# The home of a JDK: an installed one, or else one that the target fetches.
jdk = $(firstword $(patsubst %/bin/javac,%,$(wildcard /usr/lib/jvm/*-$(1)-*/bin/javac)) $(CURDIR)/target/jdk$(1)/lib/jvm)

.PHONY: diff-jdks
diff-jdks: export JDK17 ?= $(call jdk,17)
diff-jdks: export JDK25 ?= $(call jdk,25)
diff-jdks: needs/$(BUILDING) $(TASKS) ## random certificate chains, judged by kraftd, JDK 17 and JDK 25 (SEED=1 COUNT=20000 JDK17=home JDK25=home)
	@for release in 17 25; do home=JDK$$release; [[ -x $${!home}/bin/javac ]] \
	  || { [[ $${!home} == $(CURDIR)/target/* ]] && micromamba create -qy -p target/jdk$$release -c conda-forge openjdk=$$release; } \
	  || { echo "This target needs JDK $$release: set $$home to its folder, or install micromamba to fetch it." >&2; exit 1; }; \
	done
	$(TASKS) filtered cargo test --lib -- --nocapture transport::tls::tests::jdks::

# Cargo calls the wrapper only for the own crates, so the dependencies of the debug build serve as they are.
FUZZ_FLAGS := --cfg fuzzing -Cpasses=sancov-module \
  $(addprefix -Cllvm-args=-sanitizer-coverage-,level=3 inline-8bit-counters pc-table trace-compares)
FUZZED_PARSERS = $(shell awk -F'"' '/^ +target/ {print $$2}' protocol-tests/fuzz/main.rs)

.PHONY: fuzz
fuzz: needs/$(BUILDING) ## libFuzzer on each parser for TIME=60 seconds, with seeds from fixtures/ (T=certificates); needs a C++ compiler
	@mkdir -p target/fuzz
	@# A build script is not linked with libFuzzer, so it must not get these flags.
	@printf '%s\n' '#!/bin/sh' 'case "$$3" in build_script_*) exec "$$@";; esac' \
	  'exec "$$@" $(FUZZ_FLAGS)' >target/fuzz/rustc && chmod +x target/fuzz/rustc
	RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/target/fuzz/rustc cargo build --example fuzz --features fuzz
	cp -f target/debug/examples/fuzz target/fuzz/fuzzer
	for name in $(or $(FILTER),$(FUZZED_PARSERS)); do \
	  FUZZ=$$name CORPUS=target/fuzz/$$name target/fuzz/fuzzer target/fuzz/$$name \
	    -max_total_time=$(or $(TIME),60) -timeout=10 -artifact_prefix=target/fuzz/$$name-; \
	done

.PHONY: rustdoc
rustdoc: needs/$(BUILDING) ## the documentation of the code
	RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --quiet

MACOS := aarch64-apple-darwin

# A type check links nothing, so `true` stands in for the compilers, which would need Apple's SDK.
.PHONY: macos
macos: needs/$(BUILDING)+rust-macos ## type-check the program for macOS
	mkdir -p target && printf '#!/bin/sh\n: >"$$2"\n' >target/empty-archive && chmod +x target/empty-archive
	CC_$(subst -,_,$(MACOS))=true CXX_$(subst -,_,$(MACOS))=true \
	  AR_$(subst -,_,$(MACOS))=$(CURDIR)/target/empty-archive \
	  cargo check --locked --bin kraftd --target $(MACOS)

##@ Other work

.PHONY: release
release: needs/$(BUILDING) ## the optimised binary and its size
	cargo build --release
	@ls -lh target/release/kraftd | awk '{print $$9, $$5}'

.PHONY: mutants
mutants: needs/$(BUILDING)+cargo-mutants $(TASKS) ## the share of random mutants that tests without Java catch; takes hours (COUNT=150 SEED=n)
	@$(TASKS) mutants $(or $(COUNT),150) $(SEED)

.PHONY: fixtures
fixtures: needs/java+maven ## record fixtures/ again from real Kafka processes (WHAT=storage|answers|quotas|directories|full|example|batches|traffic|quorum|records|config|levels|authorizer|oauth|tls|secure|log-ends|diverged|mistakes|manifest)
	compat/record.sh $(WHAT)

.PHONY: release-diff
release-diff: needs/$(BUILDING)+java+maven ## the schemas, configs and feature levels in which a Kafka release differs from the one that kraftd implements (KAFKA=4.3.2)
	compat/jars.sh $(REFERENCE) $(KAFKA)
	cargo run --example release-diff -- $(REFERENCE) $(KAFKA)

# The stages of `make test` and `make ci` that have no line in the help.

TOOLS := --example release-diff --example tasks

# One build for all stages keeps every core busy.
# If it fails, each later stage builds what it can.
.PHONY: test-build ci-build
test-build:
	cargo test --no-run --lib --test protocol --test sim --test compat
ci-build:
	cargo test --no-run --test sim --test model-comparison --test compat $(TOOLS)
	cargo build --example generate --example crowd

.PHONY: test-jars ci-jars
test-jars:
	compat/jars.sh $(REFERENCE) shell-$(REFERENCE)
	compat/classes.sh $(REFERENCE)
ci-jars:
	compat/jars.sh $(REFERENCE) 3.9.2 4.0.2 4.1.2 4.2.1 4.2.2 4.3.2 shell-3.9.2 shell-4.3.1 \
	  strimzi exporter-0.20.0 exporter-1.0.1
	compat/classes.sh $(KAFKA)
	compat/kafka-suite/run-suite --prepare

# Unlike `make sim`, these need no optimised build. The first plays 44 seeds, and each script once.
.PHONY: sim-short sim-seeds
sim-short: needs/$(BUILDING)
	nice -n 19 cargo test --test sim -- --short
sim-seeds: needs/$(BUILDING)
	nice -n $(or $(NICE),0) cargo test --test sim -- --seeds $(or $(SEEDS),12) --from $(or $(FROM),1)

.PHONY: model-comparison-short
model-comparison-short: needs/$(BUILDING) $(TASKS)
	nice -n 19 $(TASKS) filtered cargo test --test model-comparison -- $(FILTER)

# The unit tests of the programs that the Makefile calls.
.PHONY: tools
tools: needs/$(BUILDING) $(TASKS)
	$(TASKS) filtered cargo test --no-fail-fast $(TOOLS) -- $(FILTER)

.PHONY: $(LINTS) all-features patch-applies
lint-format:
	cargo fmt --all --check
	rustfmt --check --edition 2024 $(PRELOAD)
lint-clippy:
	cargo clippy --keep-going --all-targets -- -D warnings
lint-slow-tests:
	cargo clippy --keep-going --test compat --test protocol-long -- -D warnings
	clippy-driver --edition 2024 --crate-type cdylib --emit metadata --out-dir target -D warnings $(PRELOAD)
all-features: needs/$(BUILDING)+linters+packages
	cargo clippy --keep-going --locked --all-features --bin kraftd --example fuzz --test kerberos -- -D warnings
patch-applies:
	patch --dry-run --quiet --force --fuzz=0 -p1 -i protocol-tests/sim/planted.patch

# Programs that other targets need.

# The copies stay optimised when the next debug build replaces the originals.
.PHONY: optimised
optimised: needs/$(BUILDING)
	$(OPTIMISING) build --bin kraftd --example generate
	mkdir -p target/optimised/examples
	cp -f target/debug/kraftd target/optimised && cp -f target/debug/examples/generate target/optimised/examples

# The build shares the libraries. Its own profile keeps its files apart from those of this tree.
target/previous/$(PREVIOUS_RELEASE): | needs/$(BUILDING)
	rm -rf target/previous && mkdir -p target/previous/tree
	git archive $(PREVIOUS_RELEASE) | tar -xm -C target/previous/tree
	cd target/previous/tree && CARGO_TARGET_DIR=$(CURDIR)/target $(call at_level,0) \
	  $(foreach crate,$(CRATES),--config profile.dev.package.$(crate).debug-assertions=false) build --bin kraftd --example generate
	mv target/debug/kraftd $@

$(TASKS): $(wildcard protocol-tests/tasks/*.rs protocol-tests/tasks/*/*.rs) .ci/seed | needs/$(BUILDING)
	@mkdir -p target && rustc --edition 2024 -o $@ protocol-tests/tasks/main.rs
