#!/usr/bin/env bash
# Lints all code, also that of the optional drivers. The arguments go to `cargo clippy`.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
# Clippy links nothing, so empty settings replace the build scripts that would compile these C libraries.
host=$($CARGO -vV | sed -n 's/^host: //p') without_c=()
for library in rdkafka zstd z; do without_c+=(--config "target.$host.$library.rustc-link-lib=[]"); done
exec $CARGO clippy "${without_c[@]}" --workspace --all-targets --locked $(lean_features) --features kafka,mongo,rabbit "$@"
