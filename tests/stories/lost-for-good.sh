#!/usr/bin/env bash
# Test: two of three hosts are lost for good. The last one says so, goes on after `force-leave`, and takes new nodes.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
needs_one_group "only a node that leads all groups has all acknowledged messages"
story 5
cluster s1 s2 s3
begin_traffic
clients archive away

# The leader has all acknowledged messages. With another survivor the manual allows a loss.
last=$(leader)
gone=$(others "$last")
step "$gone die"
lose $gone
expect_trouble sessions_no_quorum "$last"
equal no_quorum "$(metric "$last" sessions_replicated_no_quorum)" 1

step "the operator removes them"
for h in $gone; do says "Remove the node from cluster successfully." ctl "$last" cluster force-leave "$(name_of "$h")"; done
clients settle
eventually has_alarm "$last" sessions_recovered
says "" ctl "$last" alarms deactivate sessions_recovered

step "new nodes join"
drain s4 s5
install_nodes s4 s5
start_nodes s4 s5
for h in s4 s5; do join_node $h "$last"; done
admit s4 s5
end_traffic messages_refused
