#!/usr/bin/env bash
# Test: a cluster of an earlier release with `quorum` is upgraded node by node; the first node goes back once, and at the end all do.
# Takes: 60 s
set -euo pipefail
. "$(dirname "$0")/../stories/lib.sh"
. tests/upgrade/lib.sh
story 3
INSTALLATION=$old cluster s1 s2 s3
((SESSION_GROUPS == 1)) || expect_replicas 12
begin_traffic
clients archive away

# replace_program HOST INSTALLATION
replace_program() {
	step "$1 gets $2"
	stop_nodes "$1"
	cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"
	start_nodes "$1"
	await_members "$1"
	clients settle
}
replace_program s1 "$new"
await_listeners s1
says "" ctl s1 conf set zone.external.max_inflight 33
for h in s2 s3; do eventually shows 33 ctl $h conf get zone.external.max_inflight; done

step "the new node is evacuated among old ones"
prints '{"evacuations":[],"rebalances":[]}' ctl s1 rebalance status --json
says started ctl s1 rebalance start --evacuation --wait-health-check 1 --wait-takeover 1
says "The node is empty" ctl s1 rebalance wait
clients settle
says stopped ctl s1 rebalance stop

replace_program s1 "$old"
for h in s1 s2 s3; do replace_program $h "$new"; done
clients archive back
clients settle
expect_healthy

clients archive away
for h in s1 s2 s3; do replace_program $h "$old"; done
end_traffic
