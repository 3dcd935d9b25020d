#!/usr/bin/env bash
# Test: a cluster with twelve session groups grows from three nodes to six, and shrinks to the three new ones.
# Takes: 30 s
set -euo pipefail
SESSION_GROUPS=12 RACKS=3
. "$(dirname "$0")/lib.sh"
story 6
cluster s1 s2 s3
begin_traffic
clients archive away
expect_replicas 12

step "a second node joins in each rack"
drain s4 s5 s6
install_nodes s4 s5 s6
start_nodes s4 s5 s6
for h in s4 s5 s6; do says "Join the cluster successfully." ctl $h cluster join "$(name_of s1)"; done
admit s4 s5 s6
expect_replicas 6
clients settle

for h in s1 s2 s3; do
	step "$h leaves"
	drain $h
	says "Leave the cluster successfully." ctl $h cluster leave
	stop_nodes $h
done
expect_replicas 12
end_traffic
