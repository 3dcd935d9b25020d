#!/usr/bin/env bash
# Test: the nodes restart one after the other, and then all at once.
# Takes: 70 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
cluster s1 s2 s3
begin_traffic
clients archive away

step "one after the other, with delayed messages"
for h in s1 s2 s3; do says "" ctl $h modules load emqx_mod_delayed; done
restart_in_turn s1 s2 s3
await_listeners s1 s3
mqtt sub s1 -i device -c -x 3600 -t orders -E
mqtt pub s3 -t '$delayed/2/orders' -m later
restart_in_turn s3 s2 s1
clients settle
await_listeners s2
prints later mqtt sub s2 -i device -c -x 3600 -t orders -C 1
expect_healthy

step "all stop at once"
stop_nodes s1 s2 s3
start_nodes s1 s2 s3
clients settle

step "all stop in turn, and start in the same order"
for h in s1 s2 s3; do stop_nodes $h; done
for h in s1 s2 s3; do start_nodes $h; done
end_traffic
