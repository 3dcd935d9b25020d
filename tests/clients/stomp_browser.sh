#!/usr/bin/env bash
# Test: stompjs in a browser, over WebSocket and with a persistent session; the listener's origins and TLS.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/dashboard/lib.sh"
gateway_ports emqx_stomp
conf=$nodes/a/etc/plugins/emqx_stomp.conf web=127.0.0.1:$gateway_dtls
set_key "$conf" stomp.websocket "$web"
"$nodes/a/bin/emqx_ctl" plugins load emqx_stomp

BROWSER=$browser STOMPJS=$TARGET_DIR/clients/stompjs/node_modules/@stomp/stompjs NODE_PATH=$TARGET_DIR/pages/node_modules \
	timeout 600 node tests/clients/stomp_browser.js "ws://$web/stomp" "$mqtt"

set_key "$conf" stomp.websocket.ssl on
set_key "$conf" stomp.websocket.check_origins https://shop.example
set_key "$conf" stomp.listener.certfile etc/certs/cert.pem
set_key "$conf" stomp.listener.keyfile etc/certs/key.pem
"$nodes/a/bin/emqx_ctl" plugins reload emqx_stomp
# answers ORIGIN TEXT : a plain request of such a page gets this text.
answers() { [[ $(curl -sk --noproxy '*' -m 60 -H "Origin: $1" "https://$web/stomp") == *"$2"* ]]; }
until_ok 60 answers https://shop.example "a port for STOMP over WebSocket"
answers https://other.example "may not connect" || die "a page of another origin was not refused"
