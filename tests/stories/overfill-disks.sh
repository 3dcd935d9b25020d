#!/usr/bin/env bash
# Test: with twelve session groups, 48 absent consumers get twice as much as the disks take. No other client is refused.
# Takes: 60 s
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

sent=0
# tell_neighbours : the next node has to take a message for the small queues.
tell_neighbours() {
	prints "" mqtt pub "s$((sent % 3 + 1))" -t neighbours -m $((++sent)) >/dev/null
	sleep 0.1
}

step "the absent consumers get 270 MB"
printf '%100000s\n' {1..26} >"$DIR/burst1"
printf '%100000s\n' {1..52} >"$DIR/burst2"
# flood FIRST : sends two bursts to every sixth consumer. With `--repeat`, mosquitto_pub would take the processors from the nodes.
flood() {
	local n
	for n in $(seq "$1" 6 48) $(seq "$1" 6 48); do
		mqtt pub "s$(($1 % 3 + 1))" -t "away/$n" -l <"$DIR/burst$((n % 11 ? 1 : 2))"
	done
}
publishers=()
for first in {1..6}; do
	flood "$first" >>"$DIR/refusals" &
	publishers+=($!)
done
for publisher in "${publishers[@]}"; do
	while kill -0 "$publisher" 2>/dev/null; do tell_neighbours; done
	wait "$publisher" || fail "a publisher has failed: $(tail -3 "$DIR/refusals")"
done
echo "ok: $sent messages for the neighbours; $(wc -l <"$DIR/refusals") for the absent consumers were refused"
eventually grep -rq messages_dropped/shortage "$DIR"/s?/log

step "at rest the nodes take messages for all queues"
is_taken() { [[ -z $(mqtt pub "$1" -t away/11 -m more) ]]; }
for h in s1 s2 s3; do
	eventually is_taken $h
	tell_neighbours
done
! grep -r "No space left" "$DIR"/s?/log || fail "a disk was full"

step "the small queues are complete, and each node has all its replicas"
for n in {1..24}; do prints "$(seq $sent)" mqtt sub s2 -i "neighbour$n" -c -x 3600 -t neighbours -C $sent >/dev/null; done
expect_replicas 12
expect_no_crash
