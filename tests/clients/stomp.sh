#!/usr/bin/env bash
# Test: stomp.py (1.0, 1.1 and 1.2, by TCP and TLS) and stompjs against MQTT clients on another node; the examples of the guide.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
gateway_ports emqx_stomp
root=$PWD
cd "$nodes/a"

run_pages 4 <(sed '/^## Logins/,$d' "$root/docs/guide/stomp.md")
timeout 300 /usr/bin/python3 "$root/tests/clients/stomp_python.py" "$gateway" "$mqtt" guest
mosquitto_sub -h 127.0.0.1 -p "$mqtt" -q 1 -i js -c -t js/up -E
NODE_PATH=$TARGET_DIR/clients/stompjs/node_modules timeout 120 node "$root/tests/clients/stomp_js.js" "$gateway" "$mqtt"
check "mosquitto_sub -p 1883 -q 1 -i js -c -t js/up -C 1" zurück

run_pages 1 <(sed -n '/^## Logins/,$p' "$root/docs/guide/stomp.md")
timeout 300 /usr/bin/python3 "$root/tests/clients/stomp_python.py" "$gateway" "$mqtt" a-long-secret etc/certs/cacert.pem
