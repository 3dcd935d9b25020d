#!/usr/bin/env bash
# Test: a cluster heals: splits in two, three and five, one-way and partial cuts, flapping, a cut longer than autoclean.
# Takes: 90 s
#
# ROUNDS=20 repeats each shape 20 times. Each result is printed as `heal SHAPE MILLISECONDS`, and must be within 3 s with TIMED=1.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
# The waits are measured.
POLL_MS_MAX=50
lab 5
all="s1 s2 s3 s4 s5"
name() { echo "emqx@$1.emqx.io"; }
for h in $all; do node $h "$(name $h)" cluster.autoclean=8s; start $h & done
wait
for h in s2 s3 s4 s5; do says "Join the cluster successfully." ctl $h cluster join "$(name s1)"; done
names=$(for h in $all; do name $h; done)
whole=$(status $names)
all_see "$all" "$whole"
# A client on each node stays connected through everything.
for h in $all; do LAB_TIMEOUT=3600 on $h mosquitto_sub -h 127.0.0.1 -t stays -i "stays-$h" -k 600 >/dev/null & done
for h in $all; do until_ok 60 ctl $h clients show "stays-$h" || fail "no client on $h"; done
since() { for h in $all; do ctl "$h" clients show "stays-$h" | grep -o ' connected_at=[0-9]*'; done; }
clients=$(since)
pids=$(for h in $all; do pid $h; done)

now() { date +%s%3N; }
# one_cluster : succeeds if all nodes run and print the same status.
one_cluster() {
	local h first= said
	for h in $all; do
		said=$(ctl $h cluster status --json) || return 1
		[[ $said == *'"stopped_nodes":[]'* ]] || return 1
		: "${first:=$said}"
		[[ $said == "$first" ]] || return 1
	done
	for h in $all; do [[ $said == *"$(name $h)"* ]] || return 1; done
}
sees_less() { [[ $(ctl "$1" cluster status) != "$whole" ]]; }

shape() { # NAME SECONDS HOST-THAT-NOTICES CUT...
	local what=$1 secs=$2 notices=$3 round=$4 cut began took
	shift 4
	for cut in "$@"; do $NET $cut; done
	until_ok 60 sees_less $notices || fail "$notices does not notice: $what"
	# QoS 0 needs no quorum.
	for h in s1 s5; do on $h mosquitto_pub -h 127.0.0.1 -t "w/$what/$round/$h" -m "of $h" -r; done
	sleep "$secs"
	$NET heal
	began=$(now)
	until_ok 60 one_cluster || fail "$what: not one cluster: $(for h in $all; do ctl $h cluster status; done)"
	took=$(($(now) - began))
	echo "heal $what $took"
	on_a_quiet_machine $took 3000 "$what"
	for h in s1 s5; do
		began=$(now)
		until_ok 60 has_retained s3 "w/$what/$round/$h" "of $h" || fail "$what: what was written on $h is gone"
		on_a_quiet_machine $(($(now) - began)) 4000 "$what: the message of $h"
	done
	[[ $(since) == "$clients" ]] || fail "$what: clients were dropped"
}

for ((round = 1; round <= ${ROUNDS:-1}; round++)); do
	shape two 1 s1 $round "partition s1,s2 s3,s4,s5"
	shape three 1 s1 $round "partition s1 s2,s3,s4,s5" "partition s2,s3 s4,s5"
	shape five 1 s1 $round "partition s1 s2,s3,s4,s5" "partition s2 s3,s4,s5" "partition s3 s4,s5" "partition s4 s5"
	shape oneway 1 s1 $round "oneway s1 s2,s3,s4,s5"
	shape some 1 s1 $round "partition s1 s3,s4,s5"
	shape arp 1 s1 $round "partition --arp s1,s2 s3,s4,s5"
	for ((n = 0; n < 4; n++)); do
		$NET partition s1,s2 s3,s4,s5
		sleep 1
		$NET heal
		sleep 1
	done
	shape flapping 0 s1 $round "partition s1,s2 s3,s4,s5"
done

echo "-- longer than autoclean: both sides have removed one another, and still merge"
shape cleaned 12 s1 last "partition s1,s2 s3,s4,s5"

echo "-- a client id that is connected on both sides: the newest connection stays"
$NET partition s1,s2 s3,s4,s5
until_ok 60 sees_less s1
on s1 mosquitto_sub -V 5 -h 127.0.0.1 -t dup -i dup -k 600 -d >"$DIR/older" 2>&1 &
until_ok 60 ctl s1 clients show dup
on s5 mosquitto_sub -V 5 -h 127.0.0.1 -t dup -i dup -k 600 >"$DIR/newer" 2>&1 &
until_ok 60 ctl s5 clients show dup
$NET heal
until_ok 60 one_cluster
until_ok 60 grep -qi "taken over\|rc142\|(142)" "$DIR/older" || fail "the older client was not told: $(tail -n 3 "$DIR/older")"
ctl s5 clients show dup | grep -q "connected=true" || fail "the newer client is gone"
[[ $(for h in $all; do pid $h; done) == "$pids" ]] || fail "a process was restarted"
