#!/usr/bin/env bash
# Test: rules decode and encode seeded messages as Google's library for Protobuf and cbor2 do.
# Takes: 10 s
set -euo pipefail
[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
NODE_COUNT=1
. "$(dirname "$0")/lib.sh"
flockmq=$nodes/a/bin/flockmq
protoc -I tests/clients --python_out "$nodes" payloads.proto
"$flockmq" schemas create all --protobuf tests/clients/payloads.proto --message All
# rule NAME VALUE : answers each message at NAME with that value.
rule() { "$flockmq" rules create "SELECT $2 AS v FROM \"$1\"" '[{"name": "republish", "params": {"target_topic": "out", "target_qos": 0, "payload_tmpl": "${v}"}}]'; }
rule protobuf/json "json_encode(schema_decode('all', payload))"
rule protobuf/again "bin2hexstr(schema_encode('all', schema_decode('all', payload)))"
rule cbor/json "json_encode(cbor_decode(payload))"
rule cbor/again "bin2hexstr(cbor_encode(cbor_decode(payload)))"
PYTHONPATH=$nodes /usr/bin/python3 tests/clients/payloads.py "$(port "$A")" "${SEED:-1}"
