#!/usr/bin/env bash
# Test: coap-node, and an LwM2M 1.1 device on aiocoap, against an application on another node; the example of the guide.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
gateway_ports emqx_lwm2m
root=$PWD page=$PWD/docs/guide/lwm2m.md
cd "$nodes/a"
export NODE_PATH=$TARGET_DIR/clients/coap-node/node_modules${NODE_PATH:+:$NODE_PATH}
export PYTHONPATH=$TARGET_DIR/clients/aiocoap${PYTHONPATH:+:$PYTHONPATH}
trap 'kill $(jobs -p) 2>/dev/null || true; end' EXIT

run_pages 1 <(sed '/^```js$/,$d' "$page")
# This subscriber keeps the route for the answer in place.
mosquitto_sub -p "$mqtt" -t lwm2m/meter-1/up/resp >uplinks &
routed_to_b lwm2m/meter-1/up/resp
own_ports "$(blocks js "$page")" >meter.js
# On a busy machine the device would send an empty ACK after 50 ms, and the example would print that.
echo "const coap = require('coap'), create = coap.createServer;
coap.createServer = options => create({ ...options, piggybackReplyMs: 60000 });" >patient.js
# With this variable coap-node does not look for the network interfaces of the host.
npm_lifecycle_event=test node -r ./patient.js meter.js >meter.log &
until_ok 60 grep -qF 2.01 meter.log
until_ok 60 grep -q register uplinks
routed 'lwm2m/meter-1/dn/#'
run_pages 1 <(sed -n '/^```js$/,$p' "$page")

timeout 300 "$(python_with_paho)" "$root/tests/clients/lwm2m_devices.py" "$gateway" "$mqtt" "$nodes" "$(blocks json "$page")"
