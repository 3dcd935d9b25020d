#!/usr/bin/env bash
# Test: as shipped, both sides of a split of two nodes take messages, and all of them arrive after the merge.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
needs_one_group "one of two nodes goes on alone"
lab 2
for h in s1 s2; do node $h "emqx@$($NET addr $h)"; start $h; done
says "Join the cluster successfully." ctl s2 cluster join "$(name_of s1)"
status_has() { [[ $(ctl "$1" durable status 2>&1 || true) == *"$2"* ]]; }
until_ok 20 status_has s1 "$(name_of s2): voter"
client() { on "$1" "mosquitto_$2" -h "$(mqtt_host)" -q 1 "${@:3}"; }
publish() { prints "" client "$1" pub -V 5 -t "$2" -m "$3"; }
take() { client "$1" sub -i "$2" -c -t none -C "$3" -W 50 | sort | xargs; }
client s1 sub -i device -c -t t -E
publish s2 t before

$NET partition s1 s2
for h in s1 s2; do
	until_ok 25 status_has $h "generation 2"
	client $h sub -i "of-$h" -c -t "$h" -E
	publish $h t "from-$h"
	publish $h "$h" own
done

$NET heal
until_ok 30 status_has s1 "3 replicated sessions with 5 messages"
prints "before from-s1 from-s2" take s2 device 3
prints own take s1 of-s2 1
prints own take s2 of-s1 1
