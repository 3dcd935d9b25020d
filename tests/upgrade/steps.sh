#!/usr/bin/env bash
# Test: a cluster of an earlier release takes the steps of docs/guide/upgrade.md node by node, and back, and keeps its data.
# Takes: 20 s
set -euo pipefail
SESSION_GROUPS=1
. "$(dirname "$0")/../lab/lib.sh"
. tests/upgrade/lib.sh
lab 2
steps=$(awk '$0 == "```sh" {on = 1; next} on && $0 == "```" {exit} on' docs/guide/upgrade.md)
[[ $steps == *"cluster status"* ]] || fail "docs/guide/upgrade.md has no steps"

for h in s1 s2; do INSTALLATION=$old node $h "emqx@$h.emqx.io"; start $h; done
says "Join the cluster successfully." ctl s2 cluster join emqx@s1.emqx.io
whole=$(status emqx@s1.emqx.io emqx@s2.emqx.io)
says "" ctl s1 users add keeper secret-of-the-test
retain s1 kept/first one

# to HOST INSTALLATION : takes the steps of the page on the host, and waits as the page says until the status lists all nodes.
to() {
	says "{running_nodes," on "$1" bash -ec "NEW='$2'; ${steps//NEW/\$NEW}"
	all_see "s1 s2" "$whole"
	arrives s1 s2
	arrives s2 s1
}
has_all() {
	local h
	for h in s1 s2; do
		until_ok 5 has_retained $h kept/first one || fail "$h has lost a message: $1"
		says keeper ctl $h users list
	done
	echo "ok: $1"
}
to s1 "$new"
has_all "one node is new"
retain s1 kept/second two

# The old node must not take a restricted right for a whole one. It has the record when it has a later one.
publish() { on "$1" mosquitto_pub -h "$(mqtt_host)" -V 5 -q "$2" -t plant/a -m on 2>&1; }
has_right() { ctl "$1" acl list | grep -F "$2"; }
prints ok ctl s1 acl add _all 'plant/#' pub deny qos2
prints ok ctl s1 acl add _all later pub deny
until_ok 5 has_right s2 later || fail "the old node lacks a right of the new one"
says "Not authorized" publish s1 2
says "Not authorized" publish s2 2
prints "" publish s2 1

to s2 "$new"
has_all "both nodes are new"
until_ok 5 has_retained s2 kept/second two || fail "s2 lacks what the new node wrote"
says "Not authorized" publish s2 2
prints "" publish s2 1
to s2 "$(realpath "$old")"
has_all "one node is old again"
