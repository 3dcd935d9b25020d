#!/usr/bin/env bash
# Test: on a nearly full disk a node refuses messages for replicated sessions, still delivers theirs, and recovers by itself.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1
node s1 emqx@s1.emqx.io mqtt.session_durability=quorum zone.external.max_mqueue_bytes=0 zone.external.mqueue_overflow=refuse
disk=$DIR/s1/data
mount -t tmpfs -o size=100m none "$disk" || skip "no file system can be mounted here"
trap 'rc=$?; umount -l "$disk"; set +e; (exit $rc); end_lab' EXIT
start s1
device() { on s1 mosquitto_sub -h "$(mqtt_host)" -i device -c -q 1 -t t "$@"; }
publish() { on s1 mosquitto_pub -h "$(mqtt_host)" -V 5 -q 1 -t t -m "$1" 2>&1; }
has_alarm() { ctl s1 alarms list | grep -q sessions_disk_full; }
has_no_alarm() { ! has_alarm; }
device -E
prints "" publish before

fallocate -l $(($(df -B1 --output=avail "$disk" | tail -n 1) - 5000000)) "$disk/fill"
until_ok 10 has_alarm
[[ $(publish refused) == *"Quota exceeded"* ]] || fail "a message was not refused"
prints before device -C 1 -W 50

rm "$disk/fill"
until_ok 10 has_no_alarm
prints "" publish after
prints "" publish end
# The first message comes again if the client has left before its PUBACK.
$NET spawn s1 resumed mosquitto_sub -h "$(mqtt_host)" -i device -c -q 1 -t t >/dev/null
until_ok 30 grep -qx end "$($NET log s1 resumed)" || fail "the session has not got the last message"
$NET stop s1 resumed
got=$(<"$($NET log s1 resumed)")
[[ ${got#before$'\n'} == $'after\nend' ]] || fail "the session got: $got"

echo "-- a queue that fills the disk, through restarts"
# Each message begins with its number, as a refused one may arrive too (docs/guide/session-recovery.md).
head -c 200000 /dev/zero | tr '\0' x >"$DIR/large"
on s1 bash -c 'for n in $(seq 500); do
	{ printf %03d "$n"; cat "$2"; } | mosquitto_pub -h "$1" -V 5 -q 1 -t t -s -d 2>&1 | grep "PUBACK.*RC:0" >/dev/null && printf "%03d\n" "$n"
done; true' - "$(mqtt_host)" "$DIR/large" >"$DIR/taken"
taken=$(wc -l <"$DIR/taken")
((taken > 400 && taken < 495)) || fail "$taken messages of 200 kB were taken on a disk of 100 MiB"
until_ok 10 has_alarm
stop s1 && start s1
echo "-- another program takes the rest of the disk"
cat /dev/zero >"$disk/fill" 2>/dev/null || true
$NET spawn s1 device bash -c 'exec mosquitto_sub -h "$1" -i device -c -q 1 -t t > >(stdbuf -oL cut -c 1-3)' - "$(mqtt_host)"
numbers=$($NET log s1 device)
received() { sort -u "$numbers" | grep -cxFf "$DIR/taken"; }
has_all() { (($(received) == taken)); }
until_ok 60 has_all || fail "the consumer got $(received) of $taken messages"
journal_is_short() { (($(du -sm "$disk/replica" | cut -f1) < 20)); }
until_ok 30 journal_is_short
$NET stop s1 device
until_ok 10 has_no_alarm
stop s1 && start s1
prints "" publish again
