#!/usr/bin/env bash
# Test: a cluster of an earlier release is upgraded and divided under traffic with QoS 2, and a node is killed at each stage.
# Takes: 60 s
set -euo pipefail
SESSION_GROUPS=1
. "$(dirname "$0")/../stories/lib.sh"
. tests/upgrade/lib.sh
story 4
INSTALLATION=$old cluster s1 s2 s3
begin_traffic
clients archive away

cc -shared -fPIC -o "$DIR/dying.so" tests/it/dying.c -ldl
preload=$DIR/dying.so

# upgrade HOST
upgrade() {
	step "$1 is killed, and starts with the new program"
	kill_nodes "$1"
	cp --remove-destination "$new/bin/emqx" "$DIR/$1/bin/"
	start_nodes "$1"
	await_health
	clients settle
}
upgrade s1
DIE_BEFORE="rename */replica/groups.new" upgrade s2
DIE_BEFORE="unlink */replica/log-*" upgrade s3

clients divided
step "s1 is killed while the shards close the log"
# The division waits for a node that stands still, so this stage lasts.
signal_nodes STOP s3
ctl s1 durable divide --yes >/dev/null 2>&1 &
sleep 1.5
kill_nodes s1
signal_nodes CONT s3
start_nodes s1

step "s2 dies before its groups count, and s3 before it has removed its old journal"
until_ok 30 eval 'LAB_TIMEOUT=1 ctl s1 durable divide --yes; gone ${pids[s2]}' || fail "s2 does not write the groups"
await_end s2 s3
start_nodes s2 s3
expect_replicas 12
await_health
clients settle

step "all nodes are killed, and the old program opens the groups of the new one"
kill_nodes s1 s2 s3
cp --remove-destination "$old/bin/emqx" "$DIR/s1/bin/"
start_nodes s1 s2 s3
await_health
clients settle
upgrade s1

step "a new node is killed while replicas move to it"
drain s4
install_nodes s4
DIE_BEFORE="rename */replica/groups/*/*" start_nodes s4
ctl s4 cluster join "$(name_of s1)" || true
await_end s4
start_nodes s4
join_node s4 s1
admit s4
expect_replicas 9
end_traffic messages_
