#!/usr/bin/env bash
# Test: a cluster of 0.6 with `local` is upgraded node by node under traffic with QoS 2; then its sessions survive a node.
# Takes: 60 s
set -euo pipefail
SESSION_GROUPS=1 DURABILITY=local
. "$(dirname "$0")/../stories/lib.sh"
. tests/upgrade/lib.sh
story 3
INSTALLATION=$old cluster s1 s2 s3

# These sessions are absent during the whole upgrade, and move with the stops.
device() { mqtt sub "$1" -i "$2" -c -x 600 -q 2 -t own "${@:3}"; }
numbers() { seq "$2" "$3" | mqtt pub "$1" -q 2 -t own -l; }
for h in s1 s2 s3; do device $h "of-$h" -E; done
numbers s1 1 3
begin_traffic --stay
clients archive away

start_new_program() {
	cp --remove-destination "$new/bin/emqx" "$DIR/$1/bin/"
	clients mindful "$($NET addr "$1")"
	start_nodes "$1"
	await_members "$1"
	await_listeners "$1"
}

# upgrade HOST : the manual says that a message may come twice, and a will not at all, while a node of 0.6 replicates its sessions.
upgrade() {
	step "$1 is upgraded"
	clients repeats on
	stop_nodes "$1"
	clients settle
	clients repeats off
	start_new_program "$1"
	clients settle
}

step "s1 is upgraded, and the old nodes vote in its Raft log"
stop_nodes s1
# From now on their messages wait for commits. The manual says what an old node does if a connection ends meanwhile.
for h in s2 s3; do clients forgetful "$($NET addr $h)"; done
start_new_program s1
DURABILITY=quorum
await_health
clients settle

step "clients move between old and new nodes"
clients move
for _ in 1 2 3; do clients settle; done
numbers s1 4 5

step "an old node offers its sessions, and they survive a kill of the new one"
device s2 offered -E
numbers s2 6 6
drain s2
says started ctl s2 rebalance start --evacuation --wait-health-check 1 --wait-takeover 1 --migrate-to "$(name_of s1)"
says "The node is empty" ctl s2 rebalance wait
clients settle
kill_nodes s1
prints 6 device s3 offered -C 1 -W 30
start_nodes s1
says stopped ctl s2 rebalance stop
admit s2
await_health
clients settle

upgrade s2
upgrade s3
await_health

step "the sessions survive a node now"
kill_nodes s2
numbers s1 7 7
for h in s1 s2 s3; do prints "$(seq 7)" device s3 "of-$h" -C 7 -W 30; done
clients archive back
clients settle
start_nodes s2
end_traffic
