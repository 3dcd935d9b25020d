#!/usr/bin/env bash
# Test: the commands of docs/guide/draining.md empty a node, bring it back, even out the clients, and remove the node.
set -euo pipefail
. "$(dirname "$0")/lib.sh"

# follow HEADING HOST : runs the shell example of that section on the host.
follow() {
	local commands
	step "$1"
	commands=$(sed -n "/^## $1\$/,/^## /p" docs/guide/draining.md | sed -n '/^```sh$/,/^```$/{/^```/!p}')
	[[ -n $commands ]] || fail "the guide has no example under: $1"
	LAB_TIMEOUT=120 on "$2" env PATH="$DIR/$2/bin:$PATH" sh -ec "$commands" || fail "the example has failed: $1"
}
connections() { metric "$1" live_connections_count; }
has_clients() { (($(connections "$1") > 0)); }

story 3
cluster s1 s2 s3
begin_traffic --stay
clients archive away
eventually has_clients s1

follow "Empty a node" s1
is_unready s1
prints 0 connections s1
expect_trouble node_evacuated s1
clients settle

step "the node restarts, and stays evacuated"
restart_in_turn s1
await_listeners s1
is_unready s1
expect_refusal s1 orders
follow "Let the node serve again" s1
expect_healthy

refuses "Rebalance start error: nothing_to_balance" ctl s1 rebalance start
follow "Rebalance" s1
clients settle
expect_healthy

clients move
follow "Empty a node" s3
follow "Remove the node" s3
stop_nodes s3
await_members s1 s2
end_traffic
