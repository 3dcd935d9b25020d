#!/usr/bin/env bash
# Test: the dashboard in a browser: every page at three widths, accessibility, and what an operator does with it.
set -euo pipefail
SETTINGS="listener.ws.external.mqtt_path=/devices zone.external.max_mqueue_len=20 zone.external.max_mqueue_bytes=4MB module.slow_subs.threshold=100ms"
. "$(dirname "$0")/lib.sh"
[[ -z ${BROKERS:-} ]] || { echo "it needs the dashboard of a node of its own"; exit 77; }
browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || { echo "there is no browser"; exit 77; }
TOOLS=$TARGET_DIR/pages BROWSER=$browser timeout 900 node tests/clients/dashboard.js "$nodes/a" "$(port "$A")" "$nodes/b" "$(port "$B")"
