#!/usr/bin/env bash
# Test: a single node grows to four by `cluster join`; its sessions then survive its death.
# Takes: 45 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 4
cluster s1
begin_traffic
clients archive away

for h in s2 s3 s4; do
	step "$h joins"
	# A node is a broker of its own until it has joined.
	drain $h
	install_nodes $h
	start_nodes $h
	says "Nothing has been changed." ctl $h cluster join "$(name_of s1)" --dry-run
	says "Join the cluster successfully." ctl $h cluster join "$(name_of s1)"
	admit $h
	clients settle
done
await_health

step "the first node dies, and the others have all that it had"
lose s1
clients archive back
clients settle
says "successfully" ctl s2 cluster force-leave "$(name_of s1)"
end_traffic
