#!/usr/bin/env bash
# Test: the data of 0.3 makes a cluster only warn about LwM2M names that differ from their keys, also on a new node; registrations survive upgrades and moves.
# Takes: 20 s
set -euo pipefail
SESSION_GROUPS=1
. "$(dirname "$0")/../lab/lib.sh"
. tests/upgrade/lib.sh
lab 3

# with_gateway HOST INSTALLATION
with_gateway() {
	INSTALLATION=$2 node "$1" "emqx@$1.emqx.io"
	echo key-1:1234 >"$DIR/$1/etc/psk.txt"
	set_key "$DIR/$1/etc/plugins/emqx_lwm2m.conf" lwm2m.dtls.psk_ciphers PSK-AES128-CCM8
	start "$1"
	says "loaded successfully" ctl "$1" plugins load emqx_lwm2m
}
# post CODE URL OPTION... : waits until a device gets this code.
post() { until_ok 60 gets "$@" || fail "$2 does not get $1"; echo "ok: $2 gets $1"; }
gets() { $NET exec cli coap-client-openssl -v 6 -B 10 -m post "${@:3}" "$2" 2>&1 | grep -aF "c:$1" >/dev/null; }
under_another_name() { post "$1" "coaps://$2.emqx.io/rd?ep=meter-$2&lwm2m=1.0" -u key-1 -k 1234; }
has_alarm() { ctl "$1" alarms list | grep -F lwm2m_identity_mismatch; }

tar -C "$DIR" --no-same-owner -xf tests/stored/0.3/memory.tar.xz s1/data
with_gateway s1 "$new"
with_gateway s2 "$old"
says "Join the cluster successfully." ctl s2 cluster join emqx@s1.emqx.io
under_another_name 2.01 s1
until_ok 60 has_alarm s1 || fail "the upgraded node has no alarm"

# A device that has moved to the old node stays there when the new one restores its devices.
post 2.01 "coap://s1.emqx.io/rd?ep=mover&lwm2m=1.0"
post 2.01 "coap://s2.emqx.io/rd?ep=mover&lwm2m=1.0"
stop s1
start s1
until_ok 60 routed s2 'lwm2m/meter-s1/dn/#' s1 || fail "the upgraded node does not restore its device"
post 2.04 coap://s2.emqx.io/rd/mover

with_gateway s3 "$new"
under_another_name 4.00 s3
says "Join the cluster successfully." ctl s3 cluster join emqx@s2.emqx.io
under_another_name 2.01 s3
until_ok 60 has_alarm s3 || fail "the new node has no alarm"
post 2.04 coap://s2.emqx.io/rd/mover

for program in "$new" "$old"; do
	stop s2
	cp --remove-destination "$program/bin/emqx" "$DIR/s2/bin/"
	start s2
	post 2.04 coap://s2.emqx.io/rd/mover
done
