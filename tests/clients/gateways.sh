#!/usr/bin/env bash
# Test: the examples of the guide on gateways work.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
gateway_ports emqx_coap
page=$PWD/docs/guide/gateways.md
cd "$nodes/a"
run_pages 3 "$page"
