#!/usr/bin/env bash
# Writes the generated reference pages. Without UPDATE the same unit tests fail if a page is stale.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
UPDATE=1 $CARGO test --quiet --locked --workspace --lib reference
