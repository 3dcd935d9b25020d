#!/usr/bin/env bash
# Test: a queue outgrows the disk of one node. That node frees its disk, and gets a new copy when the consumer has returned.
# Takes: 40 s
# Alone: its nodes replicate a flood of 80 MB beside the traffic.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3 zone.external.mqueue_overflow=refuse
install_nodes s1 s2 s3
mount -t tmpfs -o size=64m none "$DIR/s3/data" || skip "no file system can be mounted here"
form_cluster s1 s2 s3
begin_traffic
consumer() { mqtt sub s1 -i consumer -c -x 3600 -t large "$@"; }
is_disk_free() { (($(df -m --output=avail "$DIR/s3/data" | tail -n 1) > 32)); }
consumer -E

step "the other nodes take 80 MB"
head -c 200000 /dev/zero >"$DIR/large"
prints "" mqtt pub s1 -t large -f "$DIR/large" --repeat 400
eventually is_disk_free
expect_trouble sessions_copy_missing s1
((SESSION_GROUPS == 1)) || expect_serving

step "the consumer returns, and nobody deletes a file"
equal messages "$(consumer -C 400 -F %l | grep -cx 200000)" 400
await_health
end_traffic messages_refused
