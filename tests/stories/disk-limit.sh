#!/usr/bin/env bash
# Test: a consumer stays away until all disks are full. Publishers are refused, a node restarts, and the consumer gets in.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3 zone.external.mqueue_overflow=refuse
install_nodes s1 s2 s3
for h in s1 s2 s3; do mount -t tmpfs -o size=64m none "$DIR/$h/data" || skip "no file system can be mounted here"; done
form_cluster s1 s2 s3
begin_traffic

step "the consumer stays away"
fill_until sessions_disk_full s1
expect_trouble sessions_disk_full s1

step "a node starts on its full disk"
restart_in_turn s2

step "the consumer returns through the load balancer, and nobody deletes a file"
clients archive back
clients settle
end_traffic messages_refused
