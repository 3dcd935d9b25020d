#!/usr/bin/env bash
# Test: six nodes with twelve session groups lose one of three racks, and serve all clients. The groups replace its nodes.
# Takes: 150 s
set -euo pipefail
SESSION_GROUPS=12 RACKS=3
. "$(dirname "$0")/lib.sh"
story 6
cluster "${hosts[@]}"
expect_replicas 6
begin_traffic
clients archive away

step "the first rack dies"
lose s1 s4
expect_trouble partition s2
clients settle
expect_serving

step "the operator removes its nodes, and the others take their replicas"
for h in s1 s4; do says "Remove the node from cluster successfully." ctl s2 cluster force-leave "$(name_of $h)"; done
expect_replicas 9

step "new nodes make a third rack again"
drain s1 s4
plug s1 s4
install_nodes s1 s4
start_nodes s1 s4
for h in s1 s4; do join_node $h s2; done
admit s1 s4
expect_replicas 6
end_traffic messages_
