#!/usr/bin/env bash
# Test: a cluster is backed up under traffic and lost. It is restored from a copy of data/, and again from an export.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 5 backup.interval=1h
cluster s1 s2 s3
await_listeners s1
says ok ctl s1 users add pump-7 secret
says ok ctl s1 banned add clientid intruder
mqtt pub s1 -r -t plant/state -m on
mqtt sub s1 -i device -c -x 3600 -t orders -E
mqtt pub s1 -t orders -m queued
begin_traffic

expect_data() {
	prints on mqtt sub "$1" -u pump-7 -P secret -t plant/state -C 1
	shows "Bad User Name or Password" mqtt pub "$1" -u pump-7 -P wrong -t plant/state -n
	shows Banned mqtt pub "$1" -i intruder -t plant/state -n
}

step "an export, and a copy of a stopped node"
says "" ctl s2 data export
cp "$DIR"/s2/data/backup/emqx-export-*.json "$DIR/export.json"
test -s "$DIR"/s2/data/backup/emqx-backup-*.json
stop_nodes s1
cp -a "$DIR/s1/data" "$DIR/copy"
start_nodes s1
end_traffic

step "all is lost; s1 starts on the copy"
kill_nodes s1 s2 s3
install_nodes s1 s2
cp -a "$DIR/copy/." "$DIR/s1/data"
start_nodes s1
for h in s2 s3; do says "Remove the node from cluster successfully." ctl s1 cluster force-leave "$(name_of $h)"; done
eventually has_alarm s1 sessions_recovered
says "" ctl s1 alarms deactivate sessions_recovered
start_nodes s2
join_node s2 s1
expect_healthy
expect_data s2
prints queued mqtt sub s2 -i device -c -x 3600 -t orders -C 1

step "all is lost again; a cluster with other names imports the export"
kill_nodes s1 s2
install_nodes s4 s5
start_nodes s4 s5
says "" ctl s4 data import "$DIR/export.json"
join_node s5 s4
await_health
begin_traffic
expect_data s5
end_traffic
