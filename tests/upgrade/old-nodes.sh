#!/usr/bin/env bash
# Test: nodes of 0.1 to 0.4 are refused with advice and without a loss; their clusters upgrade when all nodes stop.
# Takes: 120 s
#
# RELEASES="0.2 0.3" picks some of them.
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
new=$(realpath "$INSTALLATION")
advice="Upgrade all nodes to 0.5 first, or stop all nodes and start them with this version"
needs_one_group "earlier releases have no other"
lab 3

install() { cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"; }
# fails_with WORDS CMD...
fails_with() {
	local got
	! got=$("${@:2}" 2>&1) && [[ $got == *"$1"* ]] || fail "${*:2} does not fail with '$1': $got"
}
# names_old HOST OLD_HOST
names_old() { [[ $(ctl "$1" alarms list) == *"node_too_old/emqx@$2.emqx.io"*"$advice"* ]]; }
has_no_alarm() { local all; all=$(ctl "$1" alarms list) && [[ $all != *node_too_old* ]]; }
serves() { on "$1" mosquitto_pub -t probe -m x; }
checksums() { (cd "$DIR/$1/data" && find cluster.state store replica -type f -exec cksum {} + 2>/dev/null | sort) || true; }
device() { on "$1" mosquitto_sub -i device -c -q 1 -t t "${@:2}"; }
both_vote() { [[ $(ctl "$1" durable status) == *"Voters: emqx@s1.emqx.io, emqx@s2.emqx.io"* ]]; }
has_new_rules() { local status; status=$(ctl s1 durable status) && [[ $status == *Leader:* && $status != *"Off until"* ]]; }
pair=$(status emqx@s1.emqx.io emqx@s2.emqx.io)

for release in ${RELEASES:-0.1 0.2 0.3 0.4}; do
	echo "-- release $release"
	old=$(tools/released.sh $release) settings=()
	[[ $release == 0.1 ]] || settings=(mqtt.session_durability=quorum)
	for h in s1 s2; do INSTALLATION=$old node $h "emqx@$h.emqx.io" "${settings[@]}"; start $h; done
	says "Join the cluster successfully." ctl s2 cluster join emqx@s1.emqx.io
	retain s1 kept old
	until_ok 30 has_retained s2 kept old || fail "s2 lacks the retained message"
	if [[ $release != 0.1 ]]; then
		until_ok 30 both_vote s1 || fail "the old nodes have no Raft log"
		device s1 -E
		on s2 mosquitto_pub -q 1 -t t -m first
	fi

	echo "-- a join fails in both directions"
	node s3 emqx@s3.emqx.io
	start s3
	retain s3 kept new
	fails_with "$advice" ctl s3 cluster join emqx@s1.emqx.io
	fails_with incompatible_version ctl s2 cluster join emqx@s3.emqx.io
	for h in s1 s2; do until_ok 30 names_old s3 $h || fail "no alarm names $h: $(ctl s3 alarms list)"; done
	until_ok 30 grep -rqF "$advice" "$DIR/s3/log" || fail "the log has no advice"
	has_retained s3 kept new && has_retained s2 kept old || fail "a refused join has wiped a node"
	all_see "s1 s2" "$pair"

	echo "-- a node whose discovery finds old nodes refuses clients"
	stop s3
	start s3 EMQX_CLUSTER__DISCOVERY=static EMQX_CLUSTER__STATIC__SEEDS=emqx@s1.emqx.io,emqx@s3.emqx.io
	until_ok 30 names_old s3 s1 || fail "discovery raises no alarm"
	fails_with refused serves s3
	stop s3

	echo "-- the new program does not start among old members, and the old one starts again"
	stop s2
	before=$(checksums s2)
	install s2 "$new"
	fails_with "$advice" on s2 ./bin/emqx start
	[[ -n $before && $(checksums s2) == "$before" ]] || fail "the refused start has changed the data"
	install s2 "$old"
	start s2
	all_see "s1 s2" "$pair"

	echo "-- all nodes stop; the last entries of the Raft log are in no checkpoint"
	if [[ $release != 0.1 ]]; then
		until_ok 30 both_vote s2 || fail "s2 does not vote again"
		on s2 mosquitto_pub -q 1 -t t -m second
	fi
	for h in s1 s2; do kill9 $h; done
	install s1 "$new"
	start s1

	echo "-- an old member that returns is reported"
	start s2
	until_ok 30 names_old s1 s2 || fail "no alarm names the old member"
	[[ $release != 0.3 ]] || ! ctl s1 durable divide --yes || fail "the cluster was divided with a member of 0.3"
	stop s2
	install s2 "$new"
	start s2
	all_see "s1 s2" "$pair"
	for h in s1 s2; do
		until_ok 30 has_no_alarm $h || fail "the alarm stays on $h"
		until_ok 30 has_retained $h kept old || fail "$h has lost the retained message"
	done
	if [[ $release != 0.1 ]]; then
		until_ok 30 has_new_rules || fail "the Raft log keeps the old rules: $(ctl s1 durable status)"
		on s1 mosquitto_pub -q 1 -t t -m third
		prints $'first\nsecond\nthird' device s2 -C 3 -W 30
	fi
	[[ $release != 0.3 ]] || says "" ctl s1 durable divide --yes
	for h in s1 s2; do stop $h; done
	if [[ $release == 0.3 ]]; then
		install s1 "$old"
		! on s1 ./bin/emqx start || fail "0.3 has opened the data of a divided cluster"
	fi
	rm -r "$DIR"/s[123]
done
