#!/usr/bin/env bash
# Test: a site and a centre of three nodes. The uplink is cut, the site loses power, and a node of the centre is killed.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
[[ -d /usr/lib/postgresql ]] || skip "needs PostgreSQL"
. tests/lab/chaos/sink.sh
story 4 'mqtt.sites=hall-*' broker.last_seen=30d
trap 'end_story; rm -rf "$sink_dir"' EXIT
install_nodes s1 s2 s3 s4
new_disk s4 || skip "no ext4 image can be mounted here"
says "" on s1 ./bin/flockmq cert issue "$DIR/plant" mill
for h in s1 s2 s3; do
	configure listener.ssl.external.cacertfile "$DIR/plant/client-ca.pem" $h
	for key in verify=verify_peer peer_cert_as_username=cn certificate_is_login=true; do configure "listener.ssl.external.${key%=*}" "${key#*=}" $h; done
done
form_cluster s1 s2 s3
start_nodes s4
make_database

step "the commands of the guides"
example() { awk -v kind="\`\`\`$2" -v wanted="$3" '/^```/ { is_in = $0 == kind && ++count == wanted; next } is_in' "docs/guide/$1.md"; }
flockmq() { on "$at" ./bin/flockmq "$@"; }
SECRET=a-long-secret CENTRE=s1.emqx.io at=s1
sql "CREATE ROLE broker LOGIN; $(example sinks/postgresql sql 1)"
eval "$(example sinks/postgresql sh 1 | sed "s/127.0.0.1:5432/$(sink_address)/; s|sensors/+|hall-7/dev/+/reading|")"
says "" flockmq streams create meters 'hall-7/#'
eval "$(example sites sh 1)"
at=s4
eval "$(example sites sh 2)"
at=s1
state() { flockmq devices show "$1" --json | jq -r '.reason // "online"'; }
is_in_state() { [[ $(state "$1") == "$2" ]]; }
eventually is_in_state hall-7 online

# measure COUNT : notes each acknowledged reading with its device, and the times before and after it.
number=0
measure() {
	local device before
	for _ in $(seq "$1"); do
		device=pump-$((++number % 3)) before=$(date +%s%3N)
		prints "" mqtt pub s4 -i $device -t dev/$device/reading -m "{\"celsius\": $number}"
		echo "($number, '$device', $before, $(date +%s%3N))" >>"$DIR/acknowledged"
	done
}
is_stored_once() {
	[[ $(sql "SELECT count(*), count(n), count(DISTINCT n) FROM readings LEFT JOIN (VALUES $(paste -sd, "$DIR/acknowledged")) AS sent (n, device, a, b)
		ON celsius = n AND clientid = device AND extract(epoch FROM time) * 1000 BETWEEN a - 1000 AND b + 1000") == "$number|$number|$number" ]]
}
measure 5
eventually is_stored_once

step "only the acknowledgements of the centre are lost, and then all"
$NET oneway s1 s4
measure 5
$NET partition s4 s1,s2,s3
measure 10

step "the site loses power"
kill_nodes s4
drop_unsynced s4
start_nodes s4
await_listeners s4
measure 5

step "a node of the centre is killed"
with_certificate() { mqtt "$1" "$2" -p 8883 --insecure --cafile "$DIR/$2/etc/certs/cacert.pem" --cert "$DIR/$3.pem" --key "$DIR/$3.key" -i mill "${@:4}"; }
cp "$DIR"/plant/clients/mill.pem "$DIR/stolen.pem"
cp "$DIR"/plant/clients/mill.key "$DIR/stolen.key"
with_certificate sub s3 stolen -t none >/dev/null &
eventually is_in_state mill online
says "Revoked the key of CN=mill" flockmq cert revoke "$DIR/stolen.pem"
eventually is_in_state mill administrative_action
says "Issued 1" flockmq cert issue "$DIR/plant" mill --renew
with_certificate sub s3 plant/clients/mill -t none >/dev/null &
eventually is_in_state mill online
lost_at=$(date +%s%3N)
lose s3
eventually is_in_state mill node_down
on_a_quiet_machine $(($(date +%s%3N) - lost_at)) 15000 "the state of a device of the lost node"
echo "ok: the device is offline after $(($(date +%s%3N) - lost_at)) ms"

step "the uplink returns"
$NET heal
until_ok 120 slowly is_stored_once || fail "the table has: $(sql 'SELECT * FROM readings ORDER BY celsius')"
(($(flockmq streams read meters --json | wc -l) > number)) || fail "no message was repeated"
says "The rule has run on" flockmq rules replay readings --stream meters
measure 1
eventually is_stored_once
eventually is_in_state hall-7 online
at=s4 prints normal state pump-1

step "a request reaches a device at the site, and the revoked key stays out"
{ mqtt sub s4 -i pump-1 -t dev/pump-1/cmd -C 1 -W 30 | mqtt pub s4 -t dev/pump-1/cmd/reply -l; } &
at=s4 eventually is_in_state pump-1 online
at=s4 eventually shows dev/pump-1/cmd flockmq subscriptions list
at=s2 prints reboot flockmq request hall-7/dev/pump-1/cmd reboot
start_nodes s3
await_listeners s3
for h in s1 s3; do shows Banned with_certificate pub $h stolen -t none -n; done
prints "" with_certificate pub s3 plant/clients/mill -t none -n
expect_no_crash
