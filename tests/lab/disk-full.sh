#!/usr/bin/env bash
# Test: a full disk delays only retained messages, which are stored without a restart once there is room again.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1
node s1 emqx@s1.emqx.io
disk=$DIR/s1/data
mount -t tmpfs -o size=100m none "$disk" || skip "no file system can be mounted here"
trap 'rc=$?; umount -l "$disk"; set +e; (exit $rc); end_lab' EXIT
start s1
retain s1 kept/before before

# This payload does not fit into the free part of the last page of the last record file.
meanwhile=$(printf 'meanwhile%.0s' {1..2000})
logged() { (($(grep -rh "$2" "$DIR/s1/log" | wc -l) >= $1)) || { echo "not $1 times in the log: $2"; return 1; }; }
# A node that has just started may free some space by itself. Then the disk is filled again.
for round in 1 2 3; do
	dd if=/dev/zero bs=1M >>"$disk/fill" 2>/dev/null && fail "the disk has no end"
	on s1 mosquitto_pub -h "$(mqtt_host)" -t kept/meanwhile -q 1 -r -m "$meanwhile" &
	waits=$!
	until_ok 10 logged $round "cannot write records"
	arrives s1 s1
	! kill -0 $waits 2>/dev/null || break
	((round < 3)) && until_ok 5 logged $round "records are written again" || fail "a retained message was acknowledged that is on no disk"
done

rm "$disk/fill"
wait $waits || fail "the retained message was never acknowledged"
kill9 s1
start s1
until_ok 5 has_retained s1 kept/before before
until_ok 5 has_retained s1 kept/meanwhile "$meanwhile"

# The node stops although its disk is full.
dd if=/dev/zero of="$disk/fill" bs=1M 2>/dev/null || true
on s1 timeout 3 mosquitto_pub -h "$(mqtt_host)" -t kept/late -q 1 -r -m "$meanwhile" && fail "there was room"
LAB_TIMEOUT=20 stop s1
