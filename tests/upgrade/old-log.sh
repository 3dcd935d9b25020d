#!/usr/bin/env bash
# Test: a cluster of 0.3 whose Raft log still has the rules of 0.2, as a member of 0.2 is down, is upgraded node by node through 0.4 and 0.5.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
new=$(realpath "$INSTALLATION") v2=$(tools/released.sh 0.2) v3=$(tools/released.sh 0.3) v4=$(tools/released.sh 0.4) v5=$(tools/released.sh 0.5)
needs_one_group "earlier releases have no other"
lab 3

device() { on "$1" mosquitto_sub -i device -c -q 1 -t t "${@:2}"; }
# reports HOST WORDS
reports() { [[ $(ctl "$1" durable status) == *"$2"* ]]; }
await_report() { until_ok 60 reports "$@" || fail "$1 does not report '$2': $(ctl "$1" durable status)"; }
is_caught_up() { ctl "$1" durable status | grep -E "^emqx@$1.emqx.io: (leader|voter), lag 0"; }
sent=()
# start_with HOST INSTALLATION : starts the stopped node with this program, and publishes a message there.
start_with() {
	cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"
	start "$1"
	until_ok 60 is_caught_up "$1" || fail "$1 does not catch up: $(ctl "$1" durable status)"
	sent+=("message ${#sent[@]}")
	on "$1" mosquitto_pub -q 1 -t t -m "${sent[-1]}"
}

for h in s1 s2 s3; do INSTALLATION=$v2 node $h "emqx@$h.emqx.io" mqtt.session_durability=quorum; start $h; done
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
await_report s1 "Voters: emqx@s1.emqx.io, emqx@s2.emqx.io, emqx@s3.emqx.io"
device s1 -E
for h in s1 s2; do stop $h; start_with $h "$v3"; done
stop s3
for next in "$v4" "$v5" "$new"; do
	for h in s1 s2; do
		await_report $h "Off until"
		stop $h
		start_with $h "$next"
	done
done
start_with s3 "$new"
until_ok 60 eval 'reports s1 Leader: && ! reports s1 "Off until"' || fail "the Raft log keeps the old rules"
prints "$(printf '%s\n' "${sent[@]}")" device s3 -C ${#sent[@]} -W 30
