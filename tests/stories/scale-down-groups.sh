#!/usr/bin/env bash
# Test: the three voters of a session group get SIGTERM at once, among six nodes: first with too little time, then with enough.
# Takes: 90 s
#
# BACKLOG_MB is the size of all queues.
set -euo pipefail
SESSION_GROUPS=12
. "$(dirname "$0")/lib.sh"
: "${BACKLOG_MB:=96}"
# At this rate the copies would take longer than the stop.
story 6 node.stop_timeout=55s mqtt.session_move_rate=100KB mqtt.session_quorum_wait=30s
use_seeds "${hosts[@]}"
cluster "${hosts[@]}"
expect_replicas 6
gone=$(ctl s1 durable status --json | jq -r '.groups[0].voters[] | ltrimstr("emqx@") | split(".")[0]' | xargs)
staying=$(others $gone)
first=${staying%% *}

step "48 absent devices get $BACKLOG_MB MB"
count=$((BACKLOG_MB * 4 / 48))
head -c 262144 /dev/urandom >"$DIR/payload"
for n in {1..48}; do
	mqtt sub $first -i device-$n -c -x 3600 -t backlog/$n -E
	mqtt pub $first -t backlog/$n -f "$DIR/payload" --repeat $count
done

step "the time is too short for $gone"
says "" ctl $first conf set node.stop_timeout 2s
shows "node.stop_timeout is 2 s" ctl $first cluster doctor || fail "the doctor does not warn"
# A fast machine would copy a group within that time.
for h in $gone; do $NET rate "$h" 16000; done
stops=()
for h in $gone; do "$DIR/$h/bin/emqx" stop & stops+=($!); done
failures=0
for stop in "${stops[@]}"; do wait "$stop" || failures=$((failures + 1)); done
((failures > 0)) || fail "no stop has failed"
await_end $gone
for h in $gone; do $NET rate "$h" off; done
expect_trouble sessions_data_needed $staying
says "Keep the data of emqx@" ctl $first alarms list
start_nodes $gone
await_members "${hosts[@]}"
expect_serving

step "the time is enough"
says "" ctl $first conf set node.stop_timeout 55s
! shows node.stop_timeout ctl $first cluster doctor >/dev/null || fail "the doctor still warns"
begin_traffic
clients archive away
stop_nodes $gone
unplug $gone
clients settle
expect_serving
for n in {1..48}; do
	[[ $(mqtt sub $first -i device-$n -c -x 3600 -t backlog/$n -C $count -W 60 -F %l | grep -cx 262144) == "$count" ]] || fail "device-$n lacks messages"
done
clients archive back
clients finish
echo "ok: $totals"
