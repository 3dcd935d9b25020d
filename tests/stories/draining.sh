#!/usr/bin/env bash
# Test: the commands of docs/guide/draining.md empty a node, bring it back, even out the clients, and remove the node.
# Takes: 55 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"

# follow HEADING HOST : runs the shell example of that section on the host.
follow() {
	local commands
	step "$1"
	commands=$(sed -n "/^## $1\$/,/^## /p" docs/guide/draining.md | sed -n '/^```sh$/,/^```$/{/^```/!p}')
	[[ -n $commands ]] || fail "the guide has no example under: $1"
	on "$2" env PATH="$DIR/$2/bin:$PATH" sh -ec "$commands" || fail "the example has failed: $1"
}
connections() { metric "$1" live_connections_count; }

story 3
cluster s1 s2 s3
begin_traffic --stay
clients archive away
fullest=$(for h in s1 s2 s3; do echo "$(connections $h) $h"; done | sort -n | sed -n '$s/.* //p')

follow "Empty a node" "$fullest"
is_unready "$fullest"
prints 0 connections "$fullest"
expect_trouble node_evacuated "$fullest"
clients settle

step "the node restarts, and stays evacuated"
restart_in_turn "$fullest"
await_listeners "$fullest"
is_unready "$fullest"
expect_refusal "$fullest" orders
follow "Let the node serve again" "$fullest"
expect_healthy

refuses "Rebalance start error: nothing_to_balance" ctl "$fullest" rebalance start
follow "Rebalance" "$fullest"
clients settle
expect_healthy

clients move
follow "Empty a node" s3
follow "Remove the node" s3
stop_nodes s3
await_members s1 s2
end_traffic
