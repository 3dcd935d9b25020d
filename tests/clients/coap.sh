#!/usr/bin/env bash
# Test: libcoap (with loss, blocks and DTLS) and aiocoap against MQTT clients on another node; the examples of the guide.
# Takes: 35 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
gateway_ports emqx_coap
root=$PWD
cd "$nodes/a"

run_pages 8 "$root/docs/guide/coap.md"
PYTHONPATH=$TARGET_DIR/clients/aiocoap${PYTHONPATH:+:$PYTHONPATH} timeout 300 "$(python_with_paho)" \
	"$root/tests/clients/coap_clients.py" "$gateway" "$gateway_dtls" "$mqtt" "$nodes"
