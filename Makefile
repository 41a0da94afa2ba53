# The only entry point, for people and for CI. `make` alone prints the targets below; the text
# after `##` is a target's line in that table, and `##@` begins a group.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
export CLIPPY_CONF_DIR := $(CURDIR)/protocol-tests/lint
# The compat tests share two cores with Java servers: a few scenarios at a time.
COMPAT_THREADS ?= 3
# The release whose schemas, levels and keys kraftd implements.
REFERENCE := 4.4.0
# The release of the brokers, tools and Java controllers in drills, runbooks and the switch.
export KAFKA ?= $(REFERENCE)
# `make test` compiles with clippy as the compiler, so that linting needs no pass of its own.
LINTING := $(CURDIR)/target/clippy-rustc
CRATES := kraftd kraftd-common kraftd-core kraftd-diagnosis kraftd-shell
# Cargo with this level of optimisation for the project's own crates, and the debug assertions.
at_level = env RUSTC_WORKSPACE_WRAPPER= cargo \
  $(foreach crate,$(CRATES),--config profile.dev.package.$(crate).opt-level=$(1))
# The one optimised build of all long tests.
OPTIMISING := $(call at_level,2)
# The commit of the last release, from which `make upgrade` rolls.
PREVIOUS_RELEASE := 8512b176
# The first seed of the random tests in `make promises`.
FRESH_SEED := $(shell cat .ci/seed)
# The programs in protocol-tests/tasks.
TASKS := target/tasks
export MAKE

.PHONY: help
help:
	@awk -F':.*## ' '/^##@/{print "\n" substr($$0, 5)} /^[a-z-]+:.*## /{printf "  make %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Every day

.PHONY: run
run: cargo ## build, format ./data if it is new, start one controller on it, with its status page
	cargo build
	@compat/run.sh

.PHONY: demo
demo: cargo java ## kraftd and real Kafka brokers with the status page: a failover, a broker's crash, status and history
	cargo build
	@compat/demo.sh

.PHONY: check
check: cargo ## type-check all targets
	cargo check --all-targets
	cargo check --test compat

# The crate with the module that T begins with, as src/core/raft for T=raft::log.
MODULE = $(filter-out tests,$(firstword $(subst ::, ,$(T))))
CRATE ?= $(if $(MODULE),$(foreach name,core diagnosis shell,$(if $(wildcard src/$(name)/$(MODULE)),$(name))))

.PHONY: unit
unit: cargo ## only the unit tests: the fastest result after an edit (T=raft:: or CRATE=core|diagnosis|shell builds only that crate)
	cargo test $(addprefix --package kraftd-,$(CRATE)) --lib -- $(T)

.PHONY: quick
quick: cargo ## unit tests, protocol-tests, some comparisons on model brokers and 30 seeds of the simulation: no Java, no network (T=filter)
	cargo test --lib --test protocol --example release-diff $(if $(WITHOUT_MODELS),,--test twins --test sim) -- --test-threads=4 $(T)

.PHONY: test
test promises test-all: export RUSTC_WORKSPACE_WRAPPER := $(LINTING)
test: cargo java python $(LINTING) $(TASKS) ## lint, quick, compat, sim-short and suite-quick: the first half of CI (T=filter)
	@$(MAKE) --no-print-directory -j2 building $(if $(T),compat-jars,suite-jars)
	@$(MAKE) --no-print-directory -j2 running $(if $(T),,models)

.PHONY: promises
promises: cargo java python space preload namespaces packages $(LINTING) $(TASKS) ## a scenario with real Kafka for each remaining promise of the README, memory limits and fresh seeds: the second half of CI (T=filter KAFKA=3.9.2)
	@$(MAKE) --no-print-directory -j2 promise-programs promise-jars
	@$(MAKE) --no-print-directory -j3 promise-scenes $(if $(T),,promise-scripts fresh-seeds)

# Each is a target, with its variables after colons. ALL has a short form of each suite, and SOAK
# the variants. The seed 3 of diff-java has other levels and settings than that of CI.
ALL := test promises upgrade rustdoc macos sim-fixed model-twins:STEPS=4 power diff-java:COUNT=2000:SEED=3 \
  diff-java:COUNT=2000:KAFKA=3.9.2 long-form chaos:TIME=120:JAVA_VOTER=1 agreement:SEEDS=5:COUNT=800 \
  twins:T=differences quorum-twins:SCENES=aged/led/at-once drills:T=each_kind_of outages \
  watched:SCENES=kraftd/outage slips:SCENES=switch/ runbooks strimzi kerberos power-cuts:CUTS=2:T=series \
  page package deployments
SOAK := suite long-sim model-twins planted growth diff-java diff-jdks long-compat long-chaos bench-sick observer \
  twins agreement drills slips \
  promises:KAFKA=3.9.2 upgrade:KAFKA=3.9.2 drills:COMPAT_CONTROLLER=java drills:KILLS=3:KAFKA=3.9.2 \
  runbooks:KAFKA=3.9.2 adoption:KAFKA=3.9.2 \
  agreement:KAFKA=3.9.2 quorum-twins:KAFKA=3.9.2 outages:COMPAT=full outages:COMPAT=full:KAFKA=3.9.2 \
  watched:COMPAT=full watched:KAFKA=3.9.2 slips:KAFKA=3.9.2 power-cuts power-cuts:CUTS=3:KAFKA=3.9.2

.PHONY: test-all
test-all: $(LINTING) $(TASKS) ## what a release runs: CI, then a short form of each other suite; continues where it stopped (FRESH=1 starts anew)
	@$(TASKS) in-turn $@ $(ALL)

.PHONY: soak
soak: $(TASKS) ## the long durations and counts, and Kafka 3.9; takes hours, and continues like test-all
	@$(TASKS) in-turn $@ $(SOAK)

.PHONY: fix
fix: cargo ## apply clippy's suggestions and rustfmt
	cargo clippy --fix --allow-dirty --allow-staged --all-targets
	cargo clippy --fix --allow-dirty --allow-staged --test compat
	cargo fmt --all
	rustfmt --edition 2024 $(WITHOUT_CARGO)

.PHONY: golden
golden: cargo ## rewrite the scripted traces, tables and recorded outputs; review them with `git diff`
	GOLDEN=1 cargo test --lib --test protocol -- ::manual:: scenario traffic::versions golden::

##@ Parts of make test

.PHONY: lint
lint: lint-rest ## format and clippy
	cargo clippy --all-targets -- -D warnings
	cargo clippy --test compat -- -D warnings

.PHONY: compat
compat: cargo space compat-jars ## kraftd beside real Kafka brokers, controllers and tools (T=filter, COMPAT=full for all variants)
	cargo test --no-fail-fast --test compat $(if $(COMPAT)$(T),--test compat-long) -- --test-threads=$(COMPAT_THREADS) $(T)

.PHONY: sim-short
sim-short: cargo ## the simulation: 44 seeds, and each script once
	nice -n 19 cargo test --test sim -- --short

.PHONY: suite-quick
suite-quick: java python test-programs ## a selection of Kafka's own integration tests, with the debug binary
	@T="$(T)" JOBS="$(JOBS)" OUT="$(OUT)" compat/suite.sh target/debug/kraftd quick.txt

##@ Parts of make test-all and make soak

FAST_SIM := $(OPTIMISING) test --test sim --

.PHONY: rustdoc
rustdoc: cargo ## the documentation of the code
	RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --quiet

MACOS := aarch64-apple-darwin

# A type check links nothing, so `true` stands in for the C compiler, which would need Apple's SDK.
.PHONY: macos
macos: cargo ## type-check the program for macOS
	@[[ -d $$(rustc --print target-libdir --target $(MACOS)) ]] || rustup target add $(MACOS) \
	  || { echo "This target needs Rust's standard library for $(MACOS), or rustup to fetch it." >&2; exit 1; }
	mkdir -p target && printf '#!/bin/sh\n: >"$$2"\n' >target/empty-archive && chmod +x target/empty-archive
	CC_$(subst -,_,$(MACOS))=true AR_$(subst -,_,$(MACOS))=$(CURDIR)/target/empty-archive \
	  cargo check --locked --bin kraftd --target $(MACOS)

.PHONY: growth
growth: cargo ## the instructions of each request and job, in a cluster of ten times the size too; needs Valgrind (T=part of a name)
	@type valgrind callgrind_control &>/dev/null || { echo "This target needs Valgrind: 'valgrind' is not in PATH." >&2; exit 1; }
	RUSTC_WORKSPACE_WRAPPER= cargo run --release --example growth -- "$(T)"

.PHONY: model-twins
model-twins: cargo ## all sequences of up to STEPS=5 failures of model brokers, under kraftd's rules and the Java controller's
	TWIN_STEPS=$(or $(STEPS),5) $(OPTIMISING) test --test twins -- --nocapture

.PHONY: agreement
agreement: cargo java ## whether Kafka's image classes and real brokers end up with the controller's metadata (T=images SEED=1 SEEDS=20 COUNT=2000 KAFKA=3.9.2 PREVIOUS=older binary)
	SEEDS=$(or $(SEEDS),20) cargo test --no-fail-fast --test compat --test compat-suites -- --test-threads=1 --nocapture agreement::$(T)

.PHONY: upgrade
upgrade: target/previous/$(PREVIOUS_RELEASE) ## a rolling upgrade from the previous release, and the rollback (KAFKA=3.9.2)
	PREVIOUS=$(CURDIR)/$< $(MAKE) --no-print-directory agreement T=rolling

.PHONY: twins
twins: cargo java $(if $(T),,quorum-twins) ## quorum-twins, then failures and everyday operations of Java brokers, under both controllers (T=part of a name)
	cargo test --test compat-suites -- --test-threads=1 --nocapture twins::$(T)

.PHONY: quorum-twins
quorum-twins: cargo java ## operator mistakes on a voter and in static configs, compared with the Java controller's recorded outcomes, and their fixes (SCENES="parts of names" KAFKA=3.9.2 JOBS=6)
	@unshare --map-root-user --net ip link add switch type bridge 2>/dev/null \
	  || { echo "This target needs Linux with user namespaces, 'unshare' and iproute2." >&2; exit 1; }
	compat/classes.sh $(KAFKA)
	cargo test --test compat-suites --no-run
	unshare --map-root-user --mount sh -ec 'mount --bind compat/mistakes/hosts.txt /etc/hosts; \
	  cargo test --test compat-suites -- --nocapture mistakes::table'

.PHONY: sim-fixed
sim-fixed: cargo ## the simulation: 240 seeds and each script twice, which must show every expected event (HASHES=1)
	$(FAST_SIM) --fixed $(if $(HASHES),--hashes)

.PHONY: sim
sim: cargo ## the simulation on all cores: TIME=60 seconds or SEEDS=n, FROM=seed; the trace of SEED=n or SCRIPT=n (0: list)
	$(FAST_SIM) $(if $(SEED),--seed "$(SEED)") \
	  $(if $(SCRIPT),--script "$(SCRIPT)") $(if $(FROM),--from "$(FROM)") \
	  $(if $(SEEDS),--seeds "$(SEEDS)",--seconds "$(or $(TIME),60)")

.PHONY: power
power: cargo ## storage with a power cut at every call of 30 random workloads, and of each recovery; then with each fsync left out
	cargo test --test protocol-long
	POWER=0..30 cargo test --test protocol-long -- --nocapture any_cut

.PHONY: planted
planted: cargo $(TASKS) ## the tests must find each bug in protocol-tests/sim/planted.patch (BUGS="n m")
	@PLANTING="$(call at_level,1)" $(TASKS) planted $(BUGS)

.PHONY: observer
observer: cargo java ## kraftd observe beside a Java quorum, 10 minutes (COMPAT=full adds 3.9); the gradual migration, 30 minutes
	compat/jars.sh $(REFERENCE) 3.9.2
	KRAFTD_OBSERVER_SECONDS=600 cargo test --test compat -- --test-threads=1 --nocapture observer::
	ADOPTION_SECONDS=1800 $(MAKE) adoption

.PHONY: adoption
adoption: cargo java ## one kraftd voter in a Java quorum: it follows, leads, and is rolled back (KAFKA=3.9.2)
	COMPAT=full cargo test --test compat -- --nocapture quorum::adoption

.PHONY: chaos
chaos: cargo java preload ## voters and Java brokers on sick machines, in random rounds: TIME=900 seconds, from SEED=1; JAVA_VOTER=1
	@command -v openssl >/dev/null || { echo "This target needs OpenSSL: 'openssl' is not in PATH." >&2; exit 1; }
	rm -rf target/chaos && mkdir -p target/chaos
	CHAOS_TIME=$(or $(TIME),900) CHAOS_SEED=$(SEED) CHAOS_JAVA=$(JAVA_VOTER) COMPAT_LOGS=$(CURDIR)/target/chaos \
	  cargo test --test compat-suites -- --nocapture sick::chaos

KRAFTD_DRILLS := $(addprefix failures::,undo access settings disks unseen) looks_like_a_crash

.PHONY: drills
drills: cargo java preload ## follow kraftd's advice with Java brokers; crash detection and its false alarms (T=filter KILLS=200 KAFKA=3.9.2 COMPAT_CONTROLLER=java)
	COMPAT=full KILLS=$(or $(KILLS),200) cargo test --test compat-suites -- --test-threads=1 --nocapture \
	  $(or $(T),failures::drills $(if $(COMPAT_CONTROLLER),,$(KRAFTD_DRILLS)))

.PHONY: outages
outages: cargo java preload ## sick Java brokers: failover, advice and false alarms (COMPAT=full KAFKA=3.9.2 SCENES="parts of names" BURNERS=n)
	rm -rf target/outages && mkdir -p target/outages
	COMPAT_LOGS=$(CURDIR)/target/outages cargo test --test compat-suites -- --test-threads=2 --nocapture outages::

.PHONY: watched
watched: cargo java preload namespaces ## full disks, slow brokers, floods and mistakes: reported, fixed, and no false alarms (COMPAT=full KAFKA=3.9.2 SCENES="parts of names")
	cargo test --test compat-suites --no-run
	unshare --map-root-user --mount cargo test --test compat-suites -- --test-threads=2 --nocapture watched::

.PHONY: slips
slips: cargo java ## the guide's procedures with one step skipped, repeated or half done (SCENES="parts of names" KAFKA=3.9.2 JOBS=3)
	cargo test --test compat-suites -- --nocapture slips::table

.PHONY: power-cuts
power-cuts: cargo java ## power cuts of a secured cluster, and the guide for hanging transactions (CUTS=10 BURNERS=2 KAFKA=3.9.2 T=series COMPAT_CONTROLLER=java)
	rm -rf target/power-cuts && mkdir -p target/power-cuts
	CUTS=$(or $(CUTS),10) BURNERS=$(or $(BURNERS),2) COMPAT_LOGS=$(CURDIR)/target/power-cuts \
	  cargo test --test compat-suites -- --test-threads=1 --nocapture power_cuts::$(T)

.PHONY: bench-sick
bench-sick: cargo java preload ## the time to the next write with a hung disk, slow disks and a slow link, beside Java (ROUNDS=3 T=a word of a name)
	SICK_ROUNDS=$(ROUNDS) SCENES="$(T)" cargo test --test compat-benchmarks -- --nocapture sick::scenes

.PHONY: diff-java
diff-java: cargo java ## random requests to the Java controller and kraftd, responses and records compared (SEED=n COUNT=5000 KAFKA=3.9.2)
	compat/jars.sh $(REFERENCE) $(KAFKA)
	DIFF_SEED=$(or $(SEED),$(FRESH_SEED)) DIFF_COUNT=$(or $(COUNT),5000) \
	  cargo test --no-fail-fast --test compat --test compat-promises -- --nocapture \
	  differential::$(if $(filter 3.%,$(KAFKA)),kafka_3,random_requests)

# The home of a JDK: an installed one, or else one that the target fetches.
jdk = $(firstword $(patsubst %/bin/javac,%,$(wildcard /usr/lib/jvm/*-$(1)-*/bin/javac)) $(CURDIR)/target/jdk$(1)/lib/jvm)

.PHONY: diff-jdks
diff-jdks: export JDK17 ?= $(call jdk,17)
diff-jdks: export JDK25 ?= $(call jdk,25)
diff-jdks: cargo ## random certificate chains, judged by kraftd, JDK 17 and JDK 25 (SEED=1 COUNT=20000 JDK17=home JDK25=home)
	@for release in 17 25; do home=JDK$$release; [[ -x $${!home}/bin/javac ]] \
	  || { [[ $${!home} == $(CURDIR)/target/* ]] && micromamba create -qy -p target/jdk$$release -c conda-forge openjdk=$$release; } \
	  || { echo "This target needs JDK $$release: set $$home to its folder, or install micromamba to fetch it." >&2; exit 1; }; \
	done
	cargo test --lib -- --nocapture net::tls::tests::jdks::

.PHONY: suite
suite: java python optimised ## Kafka's own integration tests with kraftd as every controller (T=part of a name, JOBS=2, OUT=)
	@T="$(T)" JOBS="$(JOBS)" OUT="$(OUT)" compat/suite.sh target/optimised/kraftd handed.txt

.PHONY: runbooks
runbooks: java python test-programs ## every command of the guide, beside real Kafka (T=scenario KAFKA=3.9.2)
	compat/jars.sh $(REFERENCE) $(KAFKA)
	python3 -B compat/operations/runbooks.py $(T)

.PHONY: strimzi
strimzi: export PATH := $(PATH):$(CURDIR)/target/kubernetes/bin
strimzi: cargo java ## Strimzi's start, plugins and secrets with a real kube-apiserver, rolled to kraftd and back
	@type etcd kube-apiserver kubectl &>/dev/null \
	  || micromamba create -qy -p target/kubernetes -c conda-forge etcd kubernetes-server kubernetes-client \
	  || { echo "This target needs etcd, kube-apiserver and kubectl, or micromamba to fetch them." >&2; exit 1; }
	STRIMZI=full cargo test --test compat -- --test-threads=1 --nocapture platforms::

.PHONY: kerberos
kerberos: cargo java ## Kerberos (GSSAPI) authentication with the JVM and a real KDC; needs Debian's krb5-kdc
	compat/kerberos/run.sh

.PHONY: monitoring
monitoring: java python packages test-programs ## the dashboard and the alerts in a real Prometheus; a part of make promises
	compat/jars.sh $(REFERENCE)
	@$(MAKE) --no-print-directory alerts

.PHONY: page
page: export CHROMIUM ?= $(shell command -v chromium)
page: node $(if $(BUILD),,optimised) ## the status page in headless Chromium, with axe-core and screenshots (BUILD=dir of binaries)
	npm install --prefix target/page --no-audit --no-fund --ignore-scripts playwright-core@1.64.1 axe-core@4.14.1
	$(if $(CHROMIUM),,target/page/node_modules/.bin/playwright-core install --only-shell chromium)
	BUILD=$(or $(BUILD),target/optimised) node --test-reporter=spec protocol-tests/page/test.mjs

.PHONY: deployments
deployments: java python ## what make package built: under systemd, as containers and as pods; needs root
	@python3 -c 'import yaml' 2>/dev/null || { echo "This target needs the Python package PyYAML." >&2; exit 1; }
	compat/jars.sh $(REFERENCE)
	python3 -B compat/operations/deployments.py $(T)

##@ Other work

.PHONY: release
release: cargo ## the optimised binary and its size
	cargo build --release
	@ls -lh target/release/kraftd | awk '{print $$9, $$5}'

.PHONY: package
package: cargo python ## static binary, Debian package and container image in target/dist (KRAFTD=binary skips the build)
	RUSTC_WORKSPACE_WRAPPER= CARGO_PROFILE_RELEASE_LTO=thin CARGO_PROFILE_RELEASE_OPT_LEVEL=3 \
	  CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 python3 packaging/build.py

.PHONY: bench
bench: cargo java ## benchmarks against the Java controller; fails on a missed target (WHAT="idle start create scale large failover quorum-create fencing leaders watch heartbeats creates tls logins handshakes http pages answers", "crash", "outages" or "elections", SCALE=partitions)
ifeq ($(WHAT),crash)
	$(if $(KRAFTD),COMPAT_KRAFTD="$(KRAFTD)") KILLS=$(KILLS) SCENES="$(SCENES)" cargo test --test compat-benchmarks -- --nocapture crashes::bench
else ifeq ($(WHAT),outages)
	@$(MAKE) --no-print-directory preload
	$(if $(KRAFTD),,cargo build --release --bin kraftd)
	COMPAT_KRAFTD="$(or $(KRAFTD),target/release/kraftd)" cargo test --test compat-benchmarks -- --nocapture outages::bench
else ifeq ($(WHAT),elections)
	$(if $(KRAFTD),,cargo build --release --bin kraftd)
	KRAFTD="$(or $(KRAFTD),target/release/kraftd)" SCALE=$(SCALE) cargo test --test compat-benchmarks -- \
	  --test-threads=1 --nocapture log_ends::bench::$(T)
else
	cargo build --release --bin kraftd --example generate
	@compat/bench/bench.sh
endif

.PHONY: steps
steps: cargo ## the longest step of the core for each event of a large cluster (SCALE=1000000)
	cargo run --release --example steps -- $(or $(SCALE),1000000)

# Cargo calls the wrapper only for the own crates, so the dependencies of the debug build serve as they are.
FUZZ_FLAGS := --cfg fuzzing -Cpasses=sancov-module \
  $(addprefix -Cllvm-args=-sanitizer-coverage-,level=3 inline-8bit-counters pc-table trace-compares)

.PHONY: fuzz
fuzz: cargo ## libFuzzer on one parser, with seeds from fixtures/ (T=certificates SECS=60); needs a C++ compiler
	@mkdir -p target/fuzz
	@# A build script is not linked with libFuzzer, so it must not get these flags.
	@printf '%s\n' '#!/bin/sh' 'case "$$3" in build_script_*) exec "$$@";; esac' \
	  'exec "$$@" $(FUZZ_FLAGS)' >target/fuzz/rustc && chmod +x target/fuzz/rustc
	RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/target/fuzz/rustc cargo build --example fuzz --features fuzz
	cp -f target/debug/examples/fuzz target/fuzz/fuzzer
	name=$(or $(T),certificates); FUZZ=$$name CORPUS=target/fuzz/$$name target/fuzz/fuzzer target/fuzz/$$name \
	  -max_total_time=$(or $(SECS),60) -timeout=10 -artifact_prefix=target/fuzz/$$name-

.PHONY: mutants
mutants: cargo cargo-mutants $(TASKS) ## the share of random mutants that tests without Java catch; takes hours (COUNT=150 SEED=n)
	@$(TASKS) mutants $(or $(COUNT),150) $(SEED)

.PHONY: fixtures
fixtures: java ## record fixtures/ again from real Kafka processes (WHAT=storage|answers|quotas|directories|full|example|batches|traffic|quorum|records|config|levels|authorizer|oauth|tls|secure|log-ends|diverged|mistakes|manifest)
	compat/record.sh $(WHAT)

.PHONY: release-diff
release-diff: cargo java ## the schemas, configs and feature levels in which a Kafka release differs from the one that kraftd implements (KAFKA=4.3.1)
	compat/jars.sh $(REFERENCE) $(KAFKA)
	cargo run --example release-diff -- $(REFERENCE) $(KAFKA)

# The two halves of `make test`. Each has a job beside it, so that no core is idle.
.PHONY: building running
building: $(TASKS)
	@$(TASKS) stages lint-rest test-programs
running: $(TASKS)
	@$(TASKS) stages quick$(if $(T),,:WITHOUT_MODELS=1) compat $(if $(T),,suite-quick)

# These only compute, so they get the time that the other tests leave while they wait.
.PHONY: models
models: sim-short
	nice -n 19 cargo test --test twins

# The two halves of `make promises`. No compiler runs beside the scenes.
.PHONY: promise-programs promise-jars promise-scenes promise-scripts
promise-programs: $(TASKS)
	@$(TASKS) stages $(if $(T),,patch-applies all-features) promise-build
promise-jars: java
	compat/jars.sh $(REFERENCE) 3.9.2 4.0.2 4.1.2 4.2.1 4.3.1 shell-3.9.2 shell-4.4.0 \
	  exporter-0.20.0 exporter-1.0.1
	compat/classes.sh $(KAFKA)
promise-scenes:
	unshare --map-root-user --mount cargo test --test compat-promises -- --test-threads=$(COMPAT_THREADS) $(T)
promise-scripts: $(TASKS)
	@$(TASKS) stages alerts unattended-demo

.PHONY: patch-applies all-features promise-build fresh-seeds alerts unattended-demo
patch-applies:
	patch --dry-run --quiet --force -p1 -i protocol-tests/sim/planted.patch
all-features: cargo packages
	cargo check --locked --all-features --bin kraftd --example fuzz --test kerberos
promise-build: cargo
	cargo test --no-run --test compat-promises --test sim
	cargo build --example generate
fresh-seeds: cargo
	nice -n 19 cargo test --test sim -- --seeds 100 --from $(FRESH_SEED)
alerts:
	python3 -B compat/operations/monitoring.py target/debug/kraftd
unattended-demo:
	STAY=no compat/demo.sh

# The build shares the libraries. Its own profile keeps its files apart from those of this tree.
target/previous/$(PREVIOUS_RELEASE): | cargo
	rm -rf target/previous && mkdir -p target/previous/tree
	git archive $(PREVIOUS_RELEASE) | tar -xm -C target/previous/tree
	cd target/previous/tree && CARGO_TARGET_DIR=$(CURDIR)/target $(call at_level,0) \
	  $(foreach crate,$(CRATES),--config profile.dev.package.$(crate).debug-assertions=false) build --bin kraftd --example generate
	mv target/debug/kraftd $@

.PHONY: compat-jars
compat-jars: java
	compat/jars.sh $(REFERENCE) 3.9.2 shell-4.3.1 strimzi $(if $(COMPAT),4.0.2 4.1.2 4.2.1 4.3.1)
	compat/classes.sh $(REFERENCE)

.PHONY: suite-jars
suite-jars: compat-jars python
	compat/kafka-suite/run-suite --prepare

# CI's test programs in one build, which keeps every core busy. It includes the debug binary, which
# `cargo build` would compile again: the dependencies of tests change the features of libraries.
.PHONY: test-programs
test-programs: cargo
	cargo test --no-run --lib --examples $(addprefix --test ,protocol sim twins compat)

$(LINTING):
	@mkdir -p target && printf '#!/bin/sh\nexec clippy-driver "$$@" -D warnings\n' >$@ && chmod +x $@

$(TASKS): $(wildcard protocol-tests/tasks/*.rs) | cargo
	@mkdir -p target && rustc --edition 2024 -o $@ protocol-tests/tasks/main.rs

WITHOUT_CARGO := compat/preload/lib.rs protocol-tests/tasks/main.rs

.PHONY: lint-rest
lint-rest: cargo
	cargo fmt --all --check
	rustfmt --check --edition 2024 $(WITHOUT_CARGO)
	clippy-driver --edition 2024 --emit metadata --out-dir target -D warnings protocol-tests/tasks/main.rs
	clippy-driver --edition 2024 --crate-type cdylib --emit metadata --out-dir target -D warnings compat/preload/lib.rs

# The copies stay optimised when the next debug build replaces the originals.
.PHONY: optimised
optimised: cargo
	$(OPTIMISING) build --bin kraftd --example generate
	mkdir -p target/optimised/examples
	cp -f target/debug/kraftd target/optimised && cp -f target/debug/examples/generate target/optimised/examples

.PHONY: long-sim
long-sim: cargo
	$(FAST_SIM) --seeds 50000
	$(FAST_SIM) --per-script 200

.PHONY: long-form
long-form: cargo space compat-jars
	cargo test --test compat-long -- --test-threads=$(COMPAT_THREADS) $(T)

.PHONY: long-compat
long-compat:
	COMPAT=full $(MAKE) compat

.PHONY: long-chaos
long-chaos:
	$(MAKE) chaos TIME=1800
	$(MAKE) chaos TIME=1800 JAVA_VOTER=1

# A missing tool fails the target with a message; no test is skipped.
.PHONY: cargo
cargo:
	@command -v cargo >/dev/null || { echo "kraftd is built with Rust 1.95 or newer: 'cargo' is not in PATH." >&2; exit 1; }

.PHONY: cargo-mutants
cargo-mutants:
	@cargo mutants --version >/dev/null 2>&1 || { echo "This target needs cargo-mutants: install it with 'cargo install --locked cargo-mutants'." >&2; exit 1; }

.PHONY: java
java:
	@command -v javac >/dev/null || { echo "kraftd is tested against real Kafka and needs a JDK 17 or newer: 'javac' is not in PATH." >&2; exit 1; }
	@command -v mvn >/dev/null || { echo "kraftd is tested against real Kafka and needs Maven to fetch it: 'mvn' is not in PATH." >&2; exit 1; }

# Real brokers report the level of this volume, and kraftd would rightly warn about it.
.PHONY: space
space:
	@df -Pk "$${TMPDIR:-/tmp}" | awk 'NR == 2 { exit $$4 * 10 < $$2 }' || { echo "These tests need a tenth of their volume free: make space, or set TMPDIR to another volume." >&2; exit 1; }

.PHONY: namespaces
namespaces:
	@unshare --map-root-user --mount true 2>/dev/null \
	  || { echo "This target needs Linux with user namespaces, and 'unshare'." >&2; exit 1; }

# Prometheus for the alerts, and what the features gssapi and fuzz need to compile.
PACKAGES := prometheus libkrb5-dev libclang-dev g++ patch
.PHONY: packages
packages:
	@{ type prometheus promtool krb5-config c++ patch && /sbin/ldconfig -p | grep libclang; } &>/dev/null \
	  || { [[ $$EUID == 0 ]] && apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qqy --no-install-recommends $(PACKAGES); } \
	  || { echo "This target needs these Debian packages, which it installs only as root: $(PACKAGES)." >&2; exit 1; }

.PHONY: preload
preload:
	@getconf GNU_LIBC_VERSION &>/dev/null || { echo "This target preloads a library into its servers, and needs Linux with glibc." >&2; exit 1; }

.PHONY: python
python:
	@command -v python3 >/dev/null || { echo "This target needs Python 3: 'python3' is not in PATH." >&2; exit 1; }

.PHONY: node
node:
	@command -v npm >/dev/null || { echo "This target needs Node.js 20 or newer: 'npm' is not in PATH." >&2; exit 1; }
