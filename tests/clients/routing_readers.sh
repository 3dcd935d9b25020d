#!/usr/bin/env bash
# Test: Node-RED, aiomqtt and Paho's callbacks, which route each message by its filter, replay a stream with 3.1.1 and 5.0.
# Takes: 20 s
set -euo pipefail
[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
NODE_COUNT=1
. "$(dirname "$0")/lib.sh"
filter=$("$nodes/a/bin/flockmq" streams create meters 'dev/#' | awk '{print $NF}')
seq 100 | mosquitto_pub -p "$(port "$A")" -q 1 -t dev/7/temp -l
PYTHONPATH=$TARGET_DIR/clients/aiomqtt timeout 60 python3 tests/clients/routing_readers.py "$(port "$A")" "$filter"

# A flow for each version appends the payloads of its reader to a file.
mkdir "$nodes/red"
for version in 4 5; do
	cat <<-END
		{"id": "b$version", "type": "mqtt-broker", "broker": "127.0.0.1", "port": "$(port "$A")", "protocolVersion": "$version"},
		{"id": "i$version", "z": "flow", "type": "mqtt in", "broker": "b$version", "topic": "$filter", "qos": "1", "datatype": "utf8", "wires": [["f$version"]]},
		{"id": "f$version", "z": "flow", "type": "file", "filename": "$nodes/red/got-$version", "filenameType": "str", "appendNewline": true, "overwriteFile": "false"},
	END
done | { echo '['; cat; echo '{"id": "flow", "type": "tab"}]'; } >"$nodes/red/flows.json"
echo 'module.exports = {httpAdminRoot: false, httpNodeRoot: false, telemetry: {enabled: false}};' >"$nodes/red/settings.js"
timeout 120 node "$TARGET_DIR/clients/node-red/node_modules/node-red/red.js" --userDir "$nodes/red" flows.json &
red=$!
trap 'kill $red; wait $red || true; end' EXIT
have_all() { for version in 4 5; do seq "$1" | cmp -s - "$nodes/red/got-$version" || return 1; done; }
until_ok 90 have_all 100
mosquitto_pub -p "$(port "$A")" -q 1 -t dev/8/temp -m 101
until_ok 20 have_all 101
echo "ok: Node-RED has got the history, and then a live message"
