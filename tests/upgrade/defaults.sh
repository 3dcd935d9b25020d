#!/usr/bin/env bash
# Test: a node of 0.6 with anonymous devices, ACL rules and a sink with a self-signed certificate gets the program and the files of this release: by the upgrade page with no refusal, and without it with no loss.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
. tests/upgrade/lib.sh
lab 2
AS_SHIPPED=1
mkdir "$DIR/cli"

echo "-- a web service with a self-signed certificate"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 9 -keyout "$DIR/cli/key.pem" -out "$DIR/cli/cert.pem" -subj /CN=another 2>/dev/null
on cli python3 "$PWD/tests/stored/receiver.py" 200 200 >"$DIR/received" &
LAB_TIMEOUT=900 on cli socat openssl-listen:9443,fork,reuseaddr,verify=0,cert=cert.pem,key=key.pem tcp:127.0.0.1:9000 2>/dev/null &
until_ok 20 grep -q listening "$DIR/received"

# device HOST pub|sub OPTION... : a client of MQTT 3.1.1 on another host.
device() { on cli "mosquitto_$2" -h "$1.emqx.io" -q 1 "${@:3}"; }
is_refused() { ! "$@" || fail "$* was not refused"; }
has_record() { until_ok 30 grep -q "$1" "$DIR/received" || fail "the sink lacks $1"; }

# install HOST : a node of 0.6, with a device for which two orders wait.
install() {
	INSTALLATION=$old make_node "$DIR/$1" "emqx@$1.emqx.io"
	start "$1"
	says ok ctl "$1" acl add username backend 'readings/#' sub allow
	says ok ctl "$1" acl add _all 'orders/secret' sub deny
	ctl "$1" resources create web_hook -i service -c "{\"url\": \"https://$($NET addr cli):9443\"}"
	ctl "$1" rules create 'SELECT payload FROM "readings/#"' \
		'[{"name": "data_to_webserver", "params": {"$resource": "service", "delivery": "at_least_once"}}]'
	device "$1" sub -i pump-7 -c -t orders/pump-7 -E
	for order in open close; do device "$1" pub -t orders/pump-7 -m $order; done
	device "$1" pub -t readings/pump-7 -m "before-$1"
	has_record "before-$1"
}

# upgrade HOST : replaces the program and the files, as the package does with unedited ones.
upgrade() {
	stop "$1"
	rm -r "${DIR:?}/$1/bin" "$DIR/$1"/etc/{*.conf,plugins}
	make_node "$DIR/$1" "emqx@$1.emqx.io"
	start "$1"
}

echo "-- by the upgrade page"
install s1
steps=$(awk '/^```$/ {on = 0} on; /^```sh$/ {on = 1}' docs/guide/upgrade-0.6.md)
[[ $steps == *allow_anonymous* ]] || fail "docs/guide/upgrade-0.6.md has no steps"
on s1 bash -ec "PATH=\$PWD/bin:\$PATH; $steps"
upgrade s1
prints $'open\nclose' device s1 sub -i pump-7 -c -t orders/pump-7 -C 2 -W 30
device s1 pub -t readings/pump-7 -m after-s1
has_record after-s1
! grep -h "a login failed" "$DIR"/s1/log/emqx.log* || fail "a client was refused"

echo "-- without reading it"
install s2
upgrade s2
is_refused device s2 sub -i pump-7 -c -t orders/pump-7 -E
until_ok 10 grep -q "flockmq users add" "$DIR"/s2/log/emqx.log.1
says ok ctl s2 users add pump-7 secret
login=(-i pump-7 -u pump-7 -P secret -c)
# No rule allows its topics yet. It gets neither its orders, nor a PUBACK for a reading that would be dropped.
prints "" eval 'device s2 sub "${login[@]}" -t orders/pump-7 -W 2 2>/dev/null || true'
is_refused device s2 pub "${login[@]}" -t readings/pump-7 -m denied
for topic in orders/pump-7 readings/pump-7; do says ok ctl s2 acl add username pump-7 $topic pubsub allow; done
# The filter shows that the stored subscription brings the orders.
prints $'open\nclose' device s2 sub "${login[@]}" -t readings/pump-7 -C 2 -W 30
device s2 pub "${login[@]}" -t readings/pump-7 -m after-s2
has_record after-s2
says "service" ctl s2 security
