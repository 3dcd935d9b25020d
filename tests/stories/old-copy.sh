#!/usr/bin/env bash
# Test: a voter starts on a backup of data/, and on a volume snapshot, while one other voter is behind and one is down.
# Takes: 45 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
cluster s1 s2 s3
begin_traffic
clients archive away

# restore_s1 : all go on beyond the copy, and only s1 and s2 get the latest messages. Then s2 is down, and s1 returns without them.
restore_s1() {
	await_health
	clients settle
	$NET partition s3 s1,s2
	eventually lists s1 s1 s2
	clients settle
	kill_nodes s1 s2
	rm -rf "$DIR/s1/data"
	mv "$DIR/copy" "$DIR/s1/data"
	$NET heal
	start_nodes s1
	await_members s1 s3
	expect_trouble sessions_no_quorum s1 s3
	# The time of this refusal would be enough for an election.
	expect_refusal s3 orders/new
	start_nodes s2
	clients settle
}
mqtt sub s1 -i orders -c -x 3600 -t orders/new -E

step "a backup of a stopped node"
stop_nodes s1
cp -a "$DIR/s1/data" "$DIR/copy"
start_nodes s1
restore_s1

step "a snapshot of a running node"
await_health
signal_nodes STOP s1
cp -a "$DIR/s1/data" "$DIR/copy"
signal_nodes CONT s1
restore_s1
end_traffic messages_refused
