#!/usr/bin/env bash
# Test: openapi-python-client generates a client from the OpenAPI document without a warning, and that client works.
# Takes: 20 s
set -euo pipefail
[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
NODE_COUNT=1
. "$(dirname "$0")/lib.sh"
export PYTHONPATH=$TARGET_DIR/clients/openapi:$nodes API=http://127.0.0.1:$(($(port "$A") + 6))
program=$PWD/tests/clients/openapi_client.py
cd "$nodes"
curl -fsS -u admin:public "$API/api/v4/openapi.json" >api.json
echo 'post_hooks: []' >generator.yaml
python3 -m openapi_python_client generate --path api.json --meta none --output-path generated --config generator.yaml --fail-on-warning
mosquitto_sub -h 127.0.0.1 -p "$(port "$A")" -i away -c -q 1 -t t -E
python3 "$program"
