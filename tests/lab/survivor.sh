#!/usr/bin/env bash
# Test: as shipped, the devices on one of two nodes only pause when the other one stops, leaves, dies, goes silent or returns from a split.
# Takes: 40 s
#
# The pauses are printed as lines `pause …`.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
needs_one_group "one of two nodes goes on alone"
lab 2
DEVICES=5
for h in s1 s2; do node $h "emqx@$($NET addr $h)"; start $h; done
status_has() { [[ $(ctl "$1" durable status 2>&1 || true) == *"$2"* ]]; }
are_one() { [[ $(ctl s1 durable status | grep '^Voters:') == *,* ]] && status_has s1 ": voter" && status_has s1 ": leader"; }
join() {
	says "Join the cluster successfully." ctl s2 cluster join "$(name_of s1)"
	until_ok 60 are_one
}
restart() {
	start s2
	until_ok 60 are_one
}
join

$NET spawn s1 wills mosquitto_sub -h "$(mqtt_host)" -t 'wills/#' -v >/dev/null
until_ok 30 routed s1 'wills/#' s1
$NET spawn s1 devices python3 "$PWD/tests/lab/devices.py" "$(mqtt_host)" $DEVICES >/dev/null
events=$($NET log s1 devices) wills=$($NET log s1 wills) judged=0
since() { tail -n "+$(($1 + 1))" "$events"; }
all_work() { (($(since "$1" | awk '$2 == "took" && ++n[$1] == 3' | wc -l) == DEVICES)); }

# judge WHAT LIMIT-MS [RECONNECTS] : waits until each device has had new messages, and checks the time since the last call.
judge() {
	local end pause lost
	until_ok 90 all_work "$(wc -l <"$events")" || fail "the devices stand still: $1"
	end=$(wc -l <"$events")
	read -r pause lost < <(head -n "$end" "$events" | tail -n "+$((judged + 1))" |
		awk '$2 == "took" && $3 > pause { pause = $3 } $2 == "lost" && ++n[$1] > lost { lost = n[$1] } END { print pause + 0, lost + 0 }')
	judged=$end
	echo "pause $pause ms, reconnects $lost: $1"
	((lost <= ${3:-0})) || fail "a device has lost $lost connections: $1"
	on_a_quiet_machine "$pause" "$2" "the pause ($1)"
}
judge "both nodes run" 1000

stop s2
judge "the other node stops" 1500
restart
says "Leave the cluster successfully." ctl s2 cluster leave
judge "it returns and leaves" 1500
join
says "Remove the node from cluster successfully." ctl s1 cluster force-leave "$(name_of s2)"
judge "it joins and is removed" 3000
until_ok 30 sees s2 "$(status "$(name_of s2)")"
join

kill9 s2
judge "it is killed" 3000
restart
judge "it starts again" 1500

frozen=$(pid s2)
kill -STOP "$frozen"
judge "it goes silent" 6000
kill -KILL "$frozen"
until_ok 30 gone "$frozen"
restart
judge "it starts after its silence" 1500

$NET partition s1 s2
judge "the network splits" 6000
until_ok 60 status_has s2 ALONE
on s1 mosquitto_pub -h "$(mqtt_host)" -t wills/end -m mark
until_ok 30 grep -q mark "$wills"
prints "wills/end mark" cat "$wills"

# The other side has counted the devices as lost, and may have published their wills.
$NET heal
until_ok 60 are_one
judge "the split ends" 6000 1
