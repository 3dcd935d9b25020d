#!/usr/bin/env bash
# Test: backups under faults: a target that fails, kills of the node that writes, damaged and missing objects, and a file that is cut off.
# Takes: 150 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 5
. tests/stories/backups.sh
cluster s1 s2 s3
await_listeners s1 s2 s3
declare_consumers s1
begin_backup s1 directory
verify() { flock_mq s1 backup verify "$place" --key "$DIR/backup.key" "$@"; }
writer() { backup_status "$1" -r '.node' | sed 's/.*@//; s/\..*//'; }

step "the node that writes is killed, also while it begins a run"
for pause in 0 0.1 0.3 1; do
	until_ok 60 backup_status s1 '.node != null' || fail "no node writes"
	victim=$(writer s1)
	sleep $pause
	kill_nodes "$victim"
	says "It is whole" verify
	start_nodes "$victim"
	await_health
done
await_listeners s1 s2 s3
start_numbers s2
await_backup_of s1 "$(now_ms)"

step "the target fails, and the publisher goes on"
mv "$place" "$place.away"
touch "$place"
until_ok 60 slowly has_alarm "$(writer s1)" backup_lags || fail "there is no alarm"
await_numbers $(($(acknowledged_at "$(now_ms)") + 100))
until_ok 60 grep -q "the continuous backup begins anew" "$DIR/$(writer s1)/log/console.log" || fail "the run is not given up"
rm "$place"
mv "$place.away" "$place"
await_backup_of s1 "$(now_ms)"
shows "then a gap of" flock_mq s1 backup list
eventually eval '! has_alarm "$(writer s1)" backup_lags'

step "an archive of the running cluster"
least=$(acknowledged_at "$(now_ms)")
says "It lacks the files in etc/" flock_mq s3 backup create "$DIR/all.tar.zst"
await_backup_of s1 $(($(now_ms) + 5000))
lose_all s1 s2 s3
size=$(stat -c %s "$DIR/all.tar.zst")
for length in 0 10 $((size / 2)) $((size - 1)); do
	head -c $length "$DIR/all.tar.zst" >"$DIR/cut.tar.zst"
	shows "cannot be restored" flock_mq s1 backup verify "$DIR/cut.tar.zst"
done

step "damaged and missing objects are named"
run=$(ls -d "$place"/*/* | tail -n 1)
object=$(ls "$run"/*.age | tail -n 2 | sed -n 1p)
cp "$object" "$DIR/intact"
printf x | dd of="$object" bs=1 seek=$(($(stat -c %s "$object") - 20)) conv=notrunc status=none
shows "$(basename "$object") is damaged" verify
install_nodes s4
shows "is damaged" flock_mq s4 backup restore "$place" --key "$DIR/backup.key"
[[ ! -e $DIR/s4/data/restore ]] || fail "a damaged backup is unpacked"
rm "$object"
shows "$(basename "$object" | cut -d - -f 1) is missing" verify
cp "$DIR/intact" "$object"
says "It is whole" verify
flock_mq s1 backup key "$DIR/other.key" >/dev/null 2>&1
shows "encrypted to another key" flock_mq s1 backup verify "$place" --key "$DIR/other.key"

step "the archive is restored"
restore s4 "$DIR/all.tar.zst"
add_nodes s4 s5
expect_consumers s5 "$least"
