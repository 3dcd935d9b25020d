#!/usr/bin/env bash
# Test: with twelve session groups, 48 absent consumers get twice as much as the disks take. No other client is refused.
# Takes: 60 s
set -euo pipefail
SESSION_GROUPS=12
. "$(dirname "$0")/lib.sh"
story 3 zone.external.mqueue_overflow=drop_oldest
install_nodes s1 s2 s3
for h in s1 s2 s3; do mount -t tmpfs -o size=128m none "$DIR/$h/data" || skip "no file system can be mounted here"; done
form_cluster s1 s2 s3
expect_replicas 12
begin_traffic
for n in {1..48}; do mqtt sub s1 -i "away$n" -c -x 3600 -t "away/$n" -E; done
for n in {1..24}; do mqtt sub s1 -i "neighbour$n" -c -x 3600 -t neighbours -E; done

step "the absent consumers get 270 MB"
head -c 50000 /dev/zero >"$DIR/large"
sent=0
for _ in {1..8}; do
	for n in {1..48}; do
		mqtt pub s1 -t "away/$n" -f "$DIR/large" --repeat $((n % 12 ? 12 : 36))
		((n % 4)) || prints "" mqtt pub "s$((sent % 3 + 1))" -t neighbours -m $((++sent)) >/dev/null
	done
done
shows messages_dropped/shortage eval 'for h in s1 s2 s3; do ctl $h alarms list; done' || fail "no queue was shortened"

step "the small queues are complete, and each node has all its replicas"
for n in {1..24}; do prints "$(seq $sent)" mqtt sub s2 -i "neighbour$n" -c -x 3600 -t neighbours -C $sent >/dev/null; done
expect_replicas 12
end_traffic messages_
