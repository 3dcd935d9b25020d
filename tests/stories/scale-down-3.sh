#!/usr/bin/env bash
# Test: three nodes are scaled down to one by `emqx stop`, in turn and at once, and up again.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
use_seeds s1 s2 s3
cluster s1 s2 s3
begin_traffic
clients archive away

step "one after the other"
for h in s3 s2; do stop_nodes $h; unplug $h; done
clients settle
expect_serving
expect_trouble sessions_copy_missing s1

step "up again"
plug s2 s3
start_nodes s2 s3
expect_healthy

gone=$(leader)
gone+=" $(others "$gone" | cut -d' ' -f1)"
step "the leader and another node at once: $gone"
stop_nodes $gone
unplug $gone
clients archive back
clients settle
expect_serving

step "up again"
plug $gone
start_nodes $gone
end_traffic
