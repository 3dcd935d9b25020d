#!/usr/bin/env bash
# Test: DTLS for CoAP and LwM2M with libcoap and openssl s_client, also with loss and new ports; the examples of its page.
# Takes: 35 s
# With the argument `memory` it measures idle associations instead.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
root=$PWD python=$(python_with_paho)
gateway_ports emqx_coap
gateway_ports emqx_lwm2m
cd "$nodes/a"
run_pages 9 "$root/docs/guide/dtls.md"
"$python" "$root/tests/clients/dtls.py" "$gateway_dtls" "$mqtt" "$@"
