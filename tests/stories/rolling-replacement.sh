#!/usr/bin/env bash
# Test: nodes with new addresses and empty disks replace all nodes, twice, with no pause between the steps.
# Takes: 65 s
set -euo pipefail
NAMES=addresses
. "$(dirname "$0")/lib.sh"
story 9 cluster.autoclean=8s
use_seeds "${hosts[@]}"
cluster s1 s2 s3
install_nodes s4 s5 s6 s7 s8 s9
begin_traffic
clients archive away
add() { start_nodes "$1"; eventually is_ready "$1"; }
remove() { stop_nodes "$1"; unplug "$1"; }

step "each new node is ready before an old one stops"
for n in 1 2 3; do add s$((n + 3)); remove s$n; done
clients settle
expect_serving

step "each old node stops before a new one starts"
for n in 4 5 6; do remove s$n; add s$((n + 3)); done
clients settle

# The signals are good again when cluster.autoclean has removed the old names.
end_traffic
