#!/usr/bin/env bash
# Test: mqtt.js and a browser compress their WebSocket messages, with each parameter of permessage-deflate.
# Takes: 25 s
set -euo pipefail
# The listener with TLS has the example of the manual, and the other one has the defaults.
SETTINGS="listener.ws.external.compress=true $(grep -E '^listener\.wss\.external\.(compress|deflate_opts)' "$(dirname "$0")/../../docs/guide/listeners.md" | tr -d ' ')"
. "$(dirname "$0")/lib.sh"
[[ -z ${BROKERS:-} ]] || { echo "it needs the settings of a node of its own"; exit 77; }
browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || { echo "there is no browser"; exit 77; }
TOOLS=$TARGET_DIR/pages BROWSER=$browser timeout 300 node tests/clients/compression.mjs "$(port "$A")" "$nodes/a/etc/certs/cacert.pem"
