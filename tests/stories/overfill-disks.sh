#!/usr/bin/env bash
# Test: with twelve session groups, 48 absent consumers get twice as much as the disks take. No other client is refused.
# Takes: 80 s
set -euo pipefail
SESSION_GROUPS=12
. "$(dirname "$0")/lib.sh"
# On a busy machine the flood would exceed the short wait of the other stories.
story 3 zone.external.mqueue_overflow=drop_oldest mqtt.session_quorum_wait=30s
install_nodes s1 s2 s3
for h in s1 s2 s3; do mount -t tmpfs -o size=128m none "$DIR/$h/data" || skip "no file system can be mounted here"; done
form_cluster s1 s2 s3
expect_replicas 12
for n in {1..48}; do mqtt sub s1 -i "away$n" -c -x 3600 -t "away/$n" -E; done
for n in {1..24}; do mqtt sub s1 -i "neighbour$n" -c -x 3600 -t neighbours -E; done
RATE=10 begin_traffic

step "the absent consumers get 270 MB"
head -c 200000 /dev/zero >"$DIR/large"
# flood FIRST : serves every third consumer, with one message in flight. docs/dev/defects.md says why a burst needs a larger disk.
flood() {
	local n
	for n in $(seq "$1" 3 48) $(seq "$1" 3 48); do
		mqtt pub "s$1" -t "away/$n" -f "$DIR/large" --repeat $((n % 12 ? 13 : 25))
	done
}
sent=0 publishers=()
for first in 1 2 3; do
	flood $first >>"$DIR/refusals" &
	publishers+=($!)
done
for publisher in "${publishers[@]}"; do
	while kill -0 "$publisher" 2>/dev/null; do
		prints "" mqtt pub "s$((sent % 3 + 1))" -t neighbours -m $((++sent)) >/dev/null
	done
	wait "$publisher" || fail "a publisher has failed"
done
echo "ok: $sent messages for the neighbours; $(wc -l <"$DIR/refusals") for the absent consumers were refused"
grep -rq messages_dropped/shortage "$DIR"/s?/log || fail "no queue was shortened"

step "the small queues are complete, and each node has all its replicas"
for n in {1..24}; do prints "$(seq $sent)" mqtt sub s2 -i "neighbour$n" -c -x 3600 -t neighbours -C $sent >/dev/null; done
expect_replicas 12
end_traffic messages_
