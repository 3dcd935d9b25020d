#!/usr/bin/env bash
# Test: a consumer stays away until its queue drops messages. The nodes count each of them and raise an alarm.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3 zone.external.max_mqueue_len=1000
cluster s1 s2 s3
begin_traffic $([[ $DURABILITY == quorum ]] || echo --stay)
dropped() {
	local h sum=0
	for h in s1 s2 s3; do sum=$((sum + $(metric $h 'delivery_dropped_queue_full|sessions_replicated_dropped'))); done
	echo $sum
}
all_alarms() { local h; for h in s1 s2 s3; do ctl $h alarms list; done; }

step "the consumer stays away"
clients archive away
clients bulk 1100
clients settle
eventually eval 'all_alarms | grep messages_dropped/queue_full | grep archive'

step "it returns, and lacks no more messages than the nodes have counted"
clients archive back
is_caught_up() { shows "enqueued_msgs=0" eval 'for h in s1 s2 s3; do ctl $h clients show archive; done'; }
eventually is_caught_up
clients dropped "$(dropped)"
clients settle
end_traffic messages_dropped/queue_full
