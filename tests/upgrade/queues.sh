#!/usr/bin/env bash
# Test: old and new nodes show each other's queues, replicated or in memory, and consume none of them.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair zone.internal.session_durability=memory
start_pair
session s2 replicated -t t -E

check() {
	local h
	prints "" mqtt pub s2 -t t -m $stage
	for h in s1 s2; do
		comes_to "$(seq $stage)" api $h 'clients/replicated/mqueue_messages?payload=plain' '.data.messages[].payload'
		on $h mosquitto_sub -p 11883 -i "in-memory-$stage-$h" -c -q 1 -t "own/$stage/$h" -E
		on $h mosquitto_pub -q 1 -t "own/$stage/$h" -m waiting
		comes_to_say waiting ctl "$(other $h)" queues show "in-memory-$stage-$h"
	done
}
at_each_stage check
prints "$(seq 4)" session s1 replicated -t none -C 4 -W 60
