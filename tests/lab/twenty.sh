#!/usr/bin/env bash
# Test: twenty nodes that start at once with automatic discovery form a cluster within 30 s, three nodes within 5 s.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
# The waits are measured.
POLL_MS_MAX=50
lab 20
now() { date +%s%3N; }
grown() { # COUNT LIMIT-MS : starts new nodes at once, and expects one cluster in time
	local count=$1 hosts="" h began took seeds names
	hosts=$(seq -f 's%g' "$count")
	seeds=$(for h in $hosts; do echo "emqx@$h.emqx.io"; done | paste -sd,)
	names=$(for h in $hosts; do echo "emqx@$h.emqx.io"; done)
	for h in $hosts; do
		end_node "$DIR/$h" 2>/dev/null || true
		rm -rf "${DIR:?}/$h"
		node "$h" "emqx@$h.emqx.io" cluster.discovery=static "cluster.static.seeds=$seeds" node.shards=1
	done
	for h in $hosts; do start "$h" >/dev/null & done
	wait
	# The time counts from the moment when the last start has returned.
	began=$(now)
	all_see "$(echo $hosts)" "$(status $names)" >/dev/null
	took=$(($(now) - began))
	echo "grown $count $took"
	on_a_quiet_machine $took "$2" "$count nodes"
	arrives s1 "s$count"
}
grown 3 5000
grown 20 30000
for h in $(seq -f 's%g' 20); do end_node "$DIR/$h" & done
wait
