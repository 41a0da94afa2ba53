# What the targets need from the machine. The target `needs/rust+java` checks both, and names all
# that is missing. So a target fails in its first seconds, and no test is ever skipped.
#
# `has.NAME` is a command that succeeds if the machine has NAME, and `lacks.NAME` is the message.

RUST_VERSION := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
TEMPORARY := $${TMPDIR:-/tmp}

# Succeeds if the first version number in its input is at least this one.
at_least = grep -oE '[0-9]+\.[0-9.]+' | sed -n 1p | cat <(echo $(1)) - | sort -CV

has.rust = cargo --version && rustc --version | $(call at_least,$(RUST_VERSION))
lacks.rust = kraftd needs Rust $(RUST_VERSION) or newer, with cargo and rustc in PATH.

has.cc = echo '\#include <stdlib.h>' | $${CC:-cc} -E -
lacks.cc = kraftd needs a C compiler with the headers of the C library (Debian: build-essential).

has.java = type java jar keytool && javac --release 25 --version
lacks.java = The tests with real Kafka need a JDK 25 or newer, with java, javac, jar and keytool in PATH.

has.maven = mvn --batch-mode --version | $(call at_least,3.10)
lacks.maven = The tests with real Kafka need Maven 3.10 or newer, with mvn in PATH, to fetch it from Maven Central.

has.python = python3 --version | $(call at_least,3.15)
lacks.python = This target needs Python 3.15 or newer, with python3 in PATH.

has.openssl = openssl version
lacks.openssl = This target needs OpenSSL to create certificates: openssl is not in PATH.

has.linux = [[ -r /proc/self/stat ]] && type flock timeout
lacks.linux = The tests need Linux with /proc, flock (util-linux) and timeout (coreutils).

has.glibc = getconf GNU_LIBC_VERSION
lacks.glibc = This target preloads a library into its servers, and needs Linux with glibc.

# Real brokers report the level of this volume, and kraftd would rightly warn about it.
has.space = df -Pk "$(TEMPORARY)" | awk 'NR == 2 { exit $$4 * 10 < $$2 }'
lacks.space = The tests need a tenth of the volume of $(TEMPORARY) free: make space, or set TMPDIR to another volume.

has.scripts = script=$$(mktemp) && trap 'rm -f "$$script"' EXIT && chmod +x "$$script" && "$$script"
lacks.scripts = The tests need to write and run scripts in $(TEMPORARY): set TMPDIR to a directory that allows that.

has.linters = cargo clippy --version && cargo fmt --version
lacks.linters = This target needs clippy and rustfmt: run 'rustup component add clippy rustfmt'.

has.patch = type patch
lacks.patch = This target needs the program patch, which is not in PATH.

has.namespaces = unshare --map-root-user --mount true
lacks.namespaces = This target needs Linux with user namespaces, and unshare (util-linux).

has.bridges = unshare --map-root-user --net ip link add switch type bridge
lacks.bridges = This target needs network namespaces with bridges, and ip (iproute2).

# Prometheus for the alerts, ip for IPv6, and what the features gssapi and fuzz need to compile.
PACKAGES := prometheus iproute2 libkrb5-dev libclang-dev g++ patch
has.packages = { type prometheus promtool ip krb5-config c++ patch && /sbin/ldconfig -p | grep libclang; } \
  || { [[ $$EUID == 0 ]] && apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qqy --no-install-recommends $(PACKAGES); }
lacks.packages = This target needs these Debian packages, which it installs only as root: $(PACKAGES).

has.debian = [[ $$(dpkg --print-architecture) =~ ^(amd64|arm64)$$ && -f /etc/ssl/certs/ca-certificates.crt ]] && type strip readelf
lacks.debian = This target needs Debian or Ubuntu on amd64 or arm64, with binutils and ca-certificates.

# Each of these packages also installs the compiler for its architecture.
has.musl = type x86_64-linux-musl-gcc aarch64-linux-musl-gcc
lacks.musl = This target needs musl for both architectures. As root, run: \
  dpkg --add-architecture amd64; dpkg --add-architecture arm64; apt-get update; apt-get install musl-dev:amd64 musl-dev:arm64

# Succeeds if Rust has the standard library for this target, or rustup can fetch it.
rust_library = { [[ -d $$(rustc --print target-libdir --target $(1)) ]] || rustup target add $(1); }

has.rust-musl = $(call rust_library,x86_64-unknown-linux-musl) && $(call rust_library,aarch64-unknown-linux-musl)
lacks.rust-musl = This target needs Rust's standard library for x86_64-unknown-linux-musl and aarch64-unknown-linux-musl, or rustup to fetch it.

has.rust-macos = $(call rust_library,$(MACOS))
lacks.rust-macos = This target needs Rust's standard library for $(MACOS), or rustup to fetch it.

has.arm64-packages = [[ -x $${CARGO_TARGET_DIR:-target}/dist/arm64/kraftd ]]
lacks.arm64-packages = This target needs the files that 'make package' builds for arm64 on an amd64 machine.

has.emulation = type qemu-aarch64 skopeo umoci
lacks.emulation = This target needs the Debian packages qemu-user, skopeo and umoci.

has.kubernetes = type etcd kube-apiserver kubectl \
  || micromamba create -qy -p target/kubernetes -c conda-forge etcd kubernetes-server kubernetes-client
lacks.kubernetes = This target needs etcd, kube-apiserver and kubectl, or micromamba to fetch them.

has.kerberos = PATH=$$PATH:/usr/sbin; type krb5kdc kdb5_util kadmin.local krb5-config
lacks.kerberos = This target needs an MIT KDC (Debian: krb5-kdc, krb5-admin-server, libkrb5-dev, libclang-dev).

has.pyyaml = python3 -c 'import yaml'
lacks.pyyaml = This target needs the Python package PyYAML.

has.node = type npm && node --version | $(call at_least,26)
lacks.node = This target needs Node.js 26 or newer, with node and npm in PATH.

has.valgrind = type valgrind callgrind_control
lacks.valgrind = This target needs Valgrind: valgrind is not in PATH.

has.cargo-audit = cargo audit --version
lacks.cargo-audit = This target needs cargo-audit: install it with 'cargo install --locked cargo-audit'.

has.cargo-mutants = cargo mutants --version
lacks.cargo-mutants = This target needs cargo-mutants: install it with 'cargo install --locked cargo-mutants'.

check = $(if $(has.$(1)),,$(error needs/$(1) is not defined)) \
  ( $(has.$(1)) ) &>/dev/null || { echo "$(lacks.$(1))" >&2; code=1; };

needs/%:
	@code=0; $(foreach name,$(subst +, ,$*),$(call check,$(name))) exit $$code
