#!/usr/bin/env bash
# Test: a cluster goes from sessions in memory to `quorum`, with the queue of an absent client.
# Takes: 30 s
set -euo pipefail
: "${DURABILITY:=memory}"
. "$(dirname "$0")/lib.sh"
story 3
cluster s1 s2 s3
begin_traffic --stay
clients archive away
clients settle

step "the sessions move into the replicated log"
# The manual says that a message may come twice if it is published in this moment.
clients repeats on
says "All persistent sessions are replicated." ctl s2 durable adopt
clients repeats off
clients move

step "the setting, and a rolling restart"
configure mqtt.session_durability quorum s1 s2 s3
DURABILITY=quorum
restart_in_turn s1 s2 s3
clients settle
await_health

step "the sessions survive a node now"
kill_nodes s1
clients archive back
clients settle
start_nodes s1
end_traffic
