#!/usr/bin/env bash
# Test: five nodes are scaled down to two by `emqx stop`, in turn and at once, and up again. The three voters go.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 5
use_seeds "${hosts[@]}"
cluster "${hosts[@]}"
begin_traffic
clients archive away
voters() { ctl s1 durable status --json | jq -r '(.groups[0] // .nodes[0].replica).voters[] | ltrimstr("emqx@") | split(".")[0]' | xargs; }

gone=$(voters)
step "one after the other: $gone"
for h in $gone; do stop_nodes $h; unplug $h; done
clients settle
expect_serving

step "up again"
plug $gone
start_nodes $gone
await_health

gone=$(voters)
step "at once: $gone"
stop_nodes $gone
unplug $gone
clients archive back
clients settle
expect_serving

step "up again"
plug $gone
start_nodes $gone
end_traffic
