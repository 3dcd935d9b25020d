#!/usr/bin/env bash
# Test: consumers stay away until the addresses of their messages fill the memory. Publishers are refused, and a consumer gets in.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3 node.max_memory=100MB zone.external.mqueue_overflow=refuse
cluster s1 s2 s3
begin_traffic

step "the consumer stays away"
clients archive away
# Each message is in the queue of this session 1,024 times.
filters=()
for filter in {a,+}/{a,+}/{a,+}/{a,+}/{a,+}/{a,+}/{a,+}/{a,+}/{a,+}/{a,+}; do filters+=(-t "$filter"); done
mqtt sub s1 -i hoarder -c -x 600 "${filters[@]}" -E
hoard() { seq 200 | mqtt pub s1 -t "${filters[1]}" -l >/dev/null; has_alarm s1 sessions_memory_full; }
until_ok 120 hoard
expect_trouble sessions_memory_full s1

step "it returns through the load balancer"
clients archive back
mqtt sub s1 -i hoarder -c -x 600 -t none -C 2000 >/dev/null

step "the operator ends the largest queue"
eventually shows "connected=false" ctl s1 clients show hoarder
ctl s1 clients kick hoarder --yes
clients settle
end_traffic messages_refused
