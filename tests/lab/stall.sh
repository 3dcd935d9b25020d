#!/usr/bin/env bash
# Test: a node that stalls for a second while much passes through the replicated log disconnects nobody and publishes no will.
# Takes: 15 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 3
for h in s1 s2 s3; do node $h "emqx@$($NET addr $h)" mqtt.session_durability=quorum; start $h; done
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join "$(name_of s1)"; done
status_has() { ctl s1 durable status | grep -q "$1"; }
all_vote() { ctl s1 durable status --json | jq -e 'all(.nodes[].replica | (.groups // [.])[]; .voters | length == 3)'; }
until_ok 20 all_vote
# The subscribers live as long as the test, whose writes take minutes on a busy disk.
client() { LAB_TIMEOUT=900 on "$1" "mosquitto_$2" -h "$(mqtt_host)" -q 1 "${@:3}"; }

client s1 sub -i sink -c -t large -F %l >"$DIR/sink" &
client s1 sub -t will >"$DIR/wills" &
client s3 sub -i device -c -t small --will-topic will --will-payload gone -d -C 1 >"$DIR/device" &
device=$!
until_ok 20 status_has "^2 replicated sessions"
until_ok 10 routed s3 will s1
until_ok 10 routed s3 large s1
until_ok 10 routed s1 small s3

head -c 1000000 /dev/zero >"$DIR/large"
stalled=$(pid s3)
received() { wc -l <"$DIR/sink"; }
has_received() { (($(received) > $1)); }
# More has to pass than the leader keeps in memory. On a busy machine less may pass during one stall.
for _ in 1 2 3 4; do
	publishers=() before=$(received)
	for _ in 1 2 3 4; do client s1 pub -t large -f "$DIR/large" --repeat 30 & publishers+=($!); done
	until_ok 20 has_received "$before"
	kill -STOP "$stalled"
	before=$(received)
	sleep 1
	passed=$(($(received) - before))
	kill -CONT "$stalled"
	wait "${publishers[@]}"
	echo "$passed MB have passed during the stall"
	((passed < 30)) || break
done

client s1 pub -t small -m after
wait $device
grep -qx after "$DIR/device" || fail "the device did not get its message"
[[ $(grep -c 'sending CONNECT' "$DIR/device") == 1 ]] || fail "the device was disconnected"
client s1 pub -t will -m end
until_ok 10 grep -q end "$DIR/wills"
prints end cat "$DIR/wills"
