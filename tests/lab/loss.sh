#!/usr/bin/env bash
# Test: no false alarm at 10 and 30 % packet loss or when a node pauses for less than a second; a silent node is detected in time.
# Takes: 90 s
#
# SECS=600 is the length of each loss. Results are printed as lines `alarm …` and `found …`.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
# The waits are measured.
POLL_MS_MAX=50
lab 3
all="s1 s2 s3"
name() { echo "emqx@$1.emqx.io"; }
for h in $all; do node $h "$(name $h)"; start $h & done
wait
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join "$(name s1)"; done
whole=$(status "$(name s1)" "$(name s2)" "$(name s3)")
all_see "$all" "$whole"
alarms() { cat "$DIR"/s?/log/emqx.log.* | grep -c "a member is down" || true; }
quiet() { # WHAT
	local n
	sleep 0.3
	n=$(($(alarms) - known))
	echo "alarm $1 $n"
	((n == 0)) || { grep -h "a member is up\|a member is down" "$DIR"/s?/log/emqx.log.*; fail "$n false alarms: $1"; }
}

echo "-- a silent node is detected: within 2 s on a good network"
found() { # LIMIT-MS WHAT
	local began=$(date +%s%3N) took
	$NET port s3 down
	until_ok 30 sees s1 "$(status "$(name s1)" "$(name s2)" -- "$(name s3)")" || fail "s3 is not missed"
	took=$(($(date +%s%3N) - began))
	echo "found $2 $took"
	on_a_quiet_machine $took "$1" "missing s3"
	$NET port s3 up
	$NET impair off
	all_see "$all" "$whole"
}
# The cut itself and polling may take half a second.
found 2500 clean

echo "-- as fast after its link has flapped for ten seconds"
for n in 1 2 3 4 5; do
	$NET port s3 down
	sleep 1
	$NET port s3 up
	sleep 1
done
all_see "$all" "$whole"
found 2900 flapped
known=$(alarms)

echo "-- paused for less than a second"
for n in 1 2 3; do
	began=$(date +%s%3N)
	$NET pause s2
	sleep 0.8
	$NET resume s2
	took=$(($(date +%s%3N) - began))
	sleep 1
	on_a_quiet_machine $took 1500 "the pause"
	# An alarm is right if a busy machine has made the pause longer.
	if [[ ${TIMED:-} == 1 ]] || ((took < 1100)); then quiet pause; else all_see "$all" "$whole" && known=$(alarms); fi
done
for loss in 10 30; do
	echo "-- $loss % of all packets are lost for ${SECS:=15} s"
	$NET impair all all loss=$loss seed=$loss
	sleep $SECS
	quiet "loss $loss"
	$NET impair off
done

echo "-- within 10 s on a bad network"
# The failure detector adapts to packet loss, and forgets it again within a minute or two.
$NET impair all all loss=30 seed=1
sleep 5
found 10500 lossy
