#!/usr/bin/env bash
# Test: Mbed TLS verifies the test certificates and those of `init --secure` by an address, also with RSA suites alone.
# Takes: 20 s
set -euo pipefail
[[ -e /usr/include/mbedtls/ssl.h ]] || { echo "there is no Mbed TLS"; exit 77; }
NODE_COUNT=1
. "$(dirname "$0")/lib.sh"
cc -Wall -Werror -O1 -o "$nodes/device" tests/clients/mbed_tls.c -lmbedtls -lmbedx509 -lmbedcrypto
node=$nodes/a certs=$nodes/a/etc/certs tls=$(($(port "$A") + 2))
rsa_suites=(TLS-ECDHE-RSA-WITH-AES-128-GCM-SHA256 TLS-RSA-WITH-AES-128-CBC-SHA)

# connects CAFILE [SUITE]
connects() { "$nodes/device" 127.0.0.1 "$tls" "$@"; }

connects "$certs/cacert.pem"
"$node/bin/emqx" cert renew-test --rsa
# The keys keep their kind.
"$node/bin/emqx" cert renew-test
"$node/bin/emqx_ctl" pem_cache clean all
for suite in "${rsa_suites[@]}"; do connects "$certs/cacert.pem" "$suite"; done
! connects "$certs/cacert.pem.old1" || die "the old CA still verifies the node"
"$node/bin/emqx" stop

for kind in "" --rsa; do
	"$node/bin/emqx" init --secure "$nodes/plant$kind" --hosts 127.0.0.1 $kind >/dev/null
	mv "$nodes/plant$kind/127.0.0.1" "$nodes/b"
	set_key "$nodes/b/etc/emqx.conf" node.name "${names[0]}"
	set_key "$nodes/b/etc/emqx.conf" listener.ssl.external "127.0.0.1:$tls"
	for listener in tcp:0 ws:3 wss:4; do
		set_key "$nodes/b/etc/emqx.conf" "listener.${listener%:*}.external" "127.0.0.1:$((ports + ${listener#*:}))"
	done
	set_key "$nodes/b/etc/plugins/emqx_management.conf" management.listener.http "127.0.0.1:$((ports + 6))"
	set_key "$nodes/b/etc/plugins/emqx_dashboard.conf" dashboard.listener.http "127.0.0.1:$((ports + 7))"
	"$nodes/b/bin/emqx" start
	connects "$nodes/plant$kind/ca.pem"
	for suite in ${kind:+"${rsa_suites[@]}"}; do connects "$nodes/plant$kind/ca.pem" "$suite"; done
	"$nodes/b/bin/emqx" stop
	rm -r "$nodes/b"
done
echo "ok: Mbed TLS connects"
