#!/usr/bin/env bash
# Test: the dashboard in a browser: every page at three widths, accessibility, and what an operator does with it.
set -euo pipefail
SETTINGS=mqtt.session_durability=quorum
. "$(dirname "$0")/lib.sh"
[[ -z ${BROKERS:-} ]] || { echo "it needs the dashboard of a node of its own"; exit 77; }
browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || { echo "there is no browser"; exit 77; }
TOOLS=$TARGET_DIR/pages BROWSER=$browser timeout 300 node tests/clients/dashboard.js "http://127.0.0.1:$(($(port "$A") + 7))" "$A" "$(port "$B")" "$("$nodes/b/bin/emqx" pid)"
