#!/usr/bin/env bash
# Test: the disk of a node fills up and is cleared, loses data/replica, and is replaced.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
install_nodes s1 s2 s3
new_disk s3 || skip "no ext4 image can be mounted here"
form_cluster s1 s2 s3
begin_traffic
clients archive away

step "another program fills the disk"
fill_disk s3
expect_trouble sessions_disk_full s3
free_disk s3
clients settle

step "data/replica is lost"
stop_nodes s3
rm -r "$DIR/s3/data/replica"
start_nodes s3
await_health

step "the operator replaces the disk, and joins the node again"
drain s3
stop_nodes s3
new_disk s3
start_nodes s3
says "Join the cluster successfully." ctl s3 cluster join "$(name_of s1)"
admit s3
end_traffic messages_refused
