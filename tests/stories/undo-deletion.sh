#!/usr/bin/env bash
# Test: a stream and a user are deleted by mistake. A restore of the time before has them, from a directory and from S3.
# Takes: 70 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 4
. tests/stories/backups.sh
start_s3
for kind in directory s3; do
	step "a cluster with a continuous backup to: $kind"
	cluster s1 s2 s3
	await_listeners s1 s2
	begin_backup s1 $kind
	says "" flock_mq s1 streams create meters 'plant/#'
	says ok ctl s1 users add pump-7 secret
	seq 50 | mqtt pub s2 -t plant/n -l
	before=$(($(date +%s) + 1))
	await_backup_of s1 $((before * 1000 + 500))

	step "the mistake"
	seq 51 60 | mqtt pub s2 -t plant/n -l
	says "" flock_mq s1 streams delete meters --yes
	says ok ctl s1 users del pump-7
	says ok ctl s1 banned add clientid late
	await_backup_of s1 $(($(now_ms) + 3000))

	step "one more node gets the time before, while the cluster goes on"
	shows "this node has data" flock_mq s1 backup restore "$place" --key "$DIR/backup.key"
	shows "does not cover" flock_mq s1 backup verify "$place" --key "$DIR/backup.key" --at "2020-01-01 00:00"
	restore s4 "$place" --key "$DIR/backup.key" --at "$(date -d "@$before" '+%F %T')"
	prints "$(seq 50)" stream_of s4
	mqtt pub s4 -i late -u pump-7 -P secret -t plant/n -m 51
	prints "$(seq 51)" stream_of s4
	kill_nodes s4

	step "the latest time has the deletions"
	restore s4 "$place" --key "$DIR/backup.key"
	shows Banned mqtt pub s4 -i late -t plant/n -n
	[[ $(flock_mq s4 streams list)$(flock_mq s4 users list) != *@(meters|pump-7)* ]] || fail "a deletion is undone"
	kill_nodes s1 s2 s3 s4
done
