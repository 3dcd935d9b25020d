#!/usr/bin/env bash
# Test: streams and queues wait until no member has the last release. That cannot return while one exists, and can after their deletion.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair
start_pair

run() { stop "$1"; cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"; start "$1"; }
is_refused() {
	local said
	! said=$(ctl s1 "$@" 2>&1) && [[ $said == *"release 0.6 on all members"* ]]
}

echo "-- one node is new"
run s1 "$new"
await_pair
is_refused streams create meters 'dev/#' && is_refused queues create print 'jobs/#' || fail "a member of 0.5 does not prevent a creation"
on s1 mosquitto_sub -i device -c -q 1 -t t -E

echo "-- both are new"
run s2 "$new"
await_pair
until_ok 30 ctl s1 streams create meters 'dev/#' || fail "no stream can be created"
says "" ctl s2 queues create print 'jobs/#'
on s2 mosquitto_pub -q 1 -t dev/1 -m 21
prints 21 on s1 mosquitto_sub -t '$stream/meters@earliest' -C 1 -W 10

echo "-- the last release is refused as a new member"
stop s2
mv "$DIR/s2" "$DIR/s2.new"
INSTALLATION=$old node s2 emqx@old.emqx.io
start s2
! ctl s2 cluster join emqx@s1.emqx.io || fail "a node of 0.5 has joined a cluster with a stream"
stop s2
rm -r "$DIR/s2"
mv "$DIR/s2.new" "$DIR/s2"
start s2
await_pair

echo "-- without them the way back is open"
says ok ctl s1 streams delete meters --yes
says ok ctl s1 queues delete print
on s2 mosquitto_pub -q 1 -t t -m kept
for h in s1 s2; do
	run $h "$old"
	await_pair
done
prints kept on s2 mosquitto_sub -i device -c -q 1 -t t -C 1 -W 10
