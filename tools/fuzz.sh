#!/usr/bin/env bash
# Runs fuzz targets with libFuzzer, one at a time, and builds only their crates.
#
# Usage: tools/fuzz.sh CPU_SECONDS [NAME...]
# A name is a crate, or the beginning of the names of targets with `-` for a space: rules, websocket, coap-message.
# SEED=n repeats a run. KEEP=1 stores the inputs that were found. BUILD_ONLY=1 runs nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
seconds=${1:?usage: tools/fuzz.sh CPU_SECONDS [NAME...]}
shift

# Each line has a crate and one of its targets.
all=$(grep -rEo --include='*.rs' '\bfuzz\("[^"]+"' crates | tr ' ' - | sed -E 's|^crates/([^/]+)/.*"(.*)"|\1 \2|' | sort -u)
chosen=
for name in "${@:-}"; do
	chosen+=$(grep -E "^$name " <<<"$all" || grep -E " $name" <<<"$all")$'\n' || die "$name is none of these crates and targets:"$'\n'"$all"
done

# libFuzzer measures coverage through instrumentation. `--target` keeps it out of build scripts. The binaries that are built along
# are never run, so their unresolved references to libFuzzer do not matter.
export RUSTFLAGS="--cfg fuzzing -Cpasses=sancov-module -Clink-arg=-Wl,--unresolved-symbols=ignore-all"
for option in level=4 inline-8bit-counters pc-table trace-compares; do RUSTFLAGS+=" -Cllvm-args=-sanitizer-coverage-$option"; done

# Full optimisation would take longer than most runs. Only the libraries in which targets spend their time get some.
export CFLAGS=${CFLAGS:--O0}
options=(--target host-tuple --profile fuzz --locked ${JOBS:+-j "$JOBS"} ${BUILD_ONLY:+--no-run})
options+=(--config profile.fuzz.opt-level=1 --config 'profile.fuzz.package."*".opt-level=0' --config profile.fuzz.package.flockmq-config.opt-level=0)
for library in libfuzzer-sys bytes coap-lite httparse memchr num-bigint regex-automata regex-syntax roxmltree serde_json zlib-rs; do
	options+=(--config "profile.fuzz.package.$library.opt-level=1")
done

# A crate has its targets in the test `fuzz`, or among its unit tests in modules of that name if they need private items.
tests=() units=()
for crate in $(cut -d ' ' -f 1 <<<"$chosen" | sort -u); do
	package=(-p "flockmq-$crate")
	# The targets of TLS and DTLS have to meet the OpenSSL of the release.
	! grep -q '^vendored-openssl' "crates/$crate/Cargo.toml" || package+=(--features vendored-openssl)
	if [[ -f crates/$crate/tests/fuzz.rs || -f crates/$crate/tests/fuzz/main.rs ]]; then tests+=("${package[@]}"); else units+=("${package[@]}"); fi
done
run() { env SECONDS="$seconds" TARGETS="$(cut -d ' ' -f 2 <<<"$chosen")" $CARGO test "${options[@]}" "$@" -- --nocapture --test-threads=1; }
((${#tests[@]} == 0)) || run "${tests[@]}" --test fuzz
((${#units[@]} == 0)) || run "${units[@]}" --lib fuzz::
