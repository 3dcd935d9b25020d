#!/usr/bin/env bash
# Test: a stream and a declared queue survive crashing workers, lost nodes, a full disk, a tenant that floods, and a restore.
# Takes: 90 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tools/lib.sh
story 3
install_nodes s1 s2 s3
has_disk=true
new_disk s3 || has_disk=false
form_cluster s1 s2 s3
says Created ctl s1 streams create meters 'dev/#'
says Created ctl s2 queues create print 'jobs/#' --ack-timeout 3s --max-deliveries 3

LAB_TIMEOUT=600 $NET exec cli "$(python_with_paho)" tests/stories/streams.py "$DIR" s1.emqx.io s2.emqx.io s3.emqx.io >"$DIR/report" 2>&1 &
users=$!
stored() { ctl "${2:-s1}" streams show "${1:-meters}" --json | jq -e .messages; }
has_more_than() { (($(stored meters "$2") > $1)); }
# grows HOST : waits for further messages.
grows() {
	eventually stored meters "$1"
	eventually has_more_than $(($(stored meters "$1") + 300)) "$1"
}
grows s1

step "the leader is killed, and returns"
victim=$(leader)
kill_nodes "$victim"
grows "$(others "$victim" | cut -d' ' -f1)"
start_nodes "$victim"
await_health

step "s2 is replaced by a node with an empty disk"
lose s2
grows s1
install_nodes s2
plug s2
start_nodes s2
eventually shows "Join the cluster successfully." ctl s2 cluster join "$(name_of s1)"
await_health
grows s2

if $has_disk; then
	step "another program fills the disk of s3"
	fill_disk s3
	expect_trouble sessions_disk_full s3
	free_disk s3
	await_health
	grows s3
fi

step "a tenant floods its own stream"
says "" ctl s1 tenants add acme --max-stored-bytes 8MB
says "" ctl s1 users add pump Long-secret-7 --tenant acme
says Created ctl s1 streams create meters '#' --tenant acme --max-bytes 2MB
head -c 15000000 /dev/urandom | base64 -w 20000 | mqtt pub s1 -u pump -P Long-secret-7 -t dev/flood -l >/dev/null || true
is_trimmed() { ctl s1 streams show meters --tenant acme --json | jq -e '.bytes < 2500000 and .messages > 0'; }
eventually is_trimmed
grows s1

step "the devices end; each message is in the stream, and each job is done or a dead letter"
touch "$DIR/enough"
eventually grep -q '^published' "$DIR/report"
is_drained() { ctl s1 queues list --json | jq -e '.[0] | .waiting == 0 and .working == 0'; }
eventually is_drained
ctl s2 streams read meters --save "$DIR/stream.jsonl"
ctl s3 queues dead-letters print --limit 10000 --json >"$DIR/letters.json"
touch "$DIR/saved"
wait $users || fail "$(cat "$DIR/report")"
cat "$DIR/report"
alarm_of_any() { local h; for h in $(running); do ! has_alarm "$h" "$1" || return 0; done; return 1; }
eventually alarm_of_any queue_dead_letters/print

step "all is lost; s1 starts on a copy of its data"
count=$(stored)
stop_nodes s1
cp -a "$DIR/s1/data" "$DIR/copy"
kill_nodes s2 s3
install_nodes s1
cp -a "$DIR/copy/." "$DIR/s1/data"
start_nodes s1
for h in s2 s3; do says "Remove the node from cluster successfully." ctl s1 cluster force-leave "$(name_of $h)"; done
eventually has_more_than $((count - 1)) s1
ctl s1 streams read meters --save "$DIR/restored.jsonl"
cmp <(jq -c '[.ts, .payload]' "$DIR/stream.jsonl") <(jq -c '[.ts, .payload]' "$DIR/restored.jsonl")

step "the name is deleted, and used again"
says ok ctl s1 streams delete meters --yes
says Created ctl s1 streams create meters 'dev/#'
mqtt pub s1 -t dev/1 -m new
prints new mqtt sub s1 -t '$stream/meters@earliest' -C 1
expect_no_crash
