#!/usr/bin/env bash
# Test: two of five nodes die, and some session groups lose their quorum. The other workers of a shared subscription take all jobs.
# Takes: 60 s
set -euo pipefail
SESSION_GROUPS=12
. "$(dirname "$0")/lib.sh"
story 5 broker.shared_subscription_strategy=round_robin
cluster "${hosts[@]}"
readonly WORKERS=24 JOBS=60

groups_are() { ctl s1 durable status --json | jq -e "$1"; }
eventually groups_are 'all(.groups[]; .moves == [] and .learners == []) and ([.groups[].voters[]] | unique | length == 5)'

# send_jobs HOST NAME QOS : each job must be acknowledged.
send_jobs() {
	local said
	said=$(seq -f "$2-%g" $JOBS | mqtt pub "$1" -i "$2" -q "$3" -d -t jobs -l) || fail "$1 does not take the jobs: $said"
	[[ $said != *failed* ]] || fail "$1 refuses jobs: $(grep failed <<<"$said")"
}
are_done() { equal "finished jobs" "$(cat "$DIR"/worker-* | grep "^$1-" | sort -u | wc -l)" $JOBS; }
all_work() { send_jobs s1 "$1" 1 && equal "busy workers" "$(grep -l "^$1-" "$DIR"/worker-* | wc -l)" $WORKERS; }

step "workers with persistent sessions share the jobs"
for n in $(seq $WORKERS); do
	LAB_TIMEOUT=300 $NET exec cli mosquitto_sub -h s1.emqx.io -V 5 -q 1 -i "worker-$n" -c -x 600 -t '$share/workers/jobs' >"$DIR/worker-$n" &
done
eventually all_work before

step "two voters of the group with the most workers die"
voters=$(groups_are '.groups | max_by(.sessions) | .voters')
dead=($(for h in $(others s1); do [[ $voters != *"\"$(name_of "$h")\""* ]] || echo "$h"; done | sed -n 1,2p))
lose "${dead[@]}"
expect_trouble sessions_group_no_quorum $(running)

step "each remaining node takes all jobs, and the other workers do them"
for h in $(running); do
	for qos in 1 2; do
		send_jobs "$h" "$h.$qos" $qos
		eventually are_done "$h.$qos"
	done
done
(($(grep -L '^s1\.1-' "$DIR"/worker-* | wc -l) > 0)) || fail "no worker was in a group without a quorum"

step "the nodes return, and all workers get jobs again"
plug "${dead[@]}"
start_nodes "${dead[@]}"
await_health
eventually all_work after
expect_healthy
