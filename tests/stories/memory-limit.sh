#!/usr/bin/env bash
# Test: a consumer stays away until the memory of all nodes is full. Publishers are refused, and the consumer gets in.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3 node.max_memory=100MB
cluster s1 s2 s3
begin_traffic

step "the consumer stays away"
fill_until sessions_memory_full s1
expect_trouble sessions_memory_full s1

step "it returns through the load balancer"
clients archive back
clients settle
end_traffic messages_refused
