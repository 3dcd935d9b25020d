#!/usr/bin/env bash
# Test: a node starts again on a disk without a free block, which also has its log; a first start there says what to delete.
# Takes: 15 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1
disk=$DIR/disk
mkdir "$disk"
truncate -s 200M "$DIR/image"
mkfs.ext4 -q -m 0 -b 4096 "$DIR/image" && mount -o loop "$DIR/image" "$disk" || skip "no file system can be mounted here"
trap 'rc=$?; umount -l "$disk"; set +e; (exit $rc); end_lab' EXIT
fill() {
	fallocate -l $(($(df -B1 --output=avail "$disk" | tail -n 1) - 1000000)) "$disk/fill$RANDOM" 2>/dev/null || true
	# Blocks that were set aside for delayed writes are free again after a sync.
	for _ in 1 2 3; do
		dd if=/dev/zero of="$disk/fill" bs=4k oflag=append conv=notrunc 2>/dev/null && fail "the disk has no end"
		sync -f "$disk"
	done
}
device() { on s1 mosquitto_sub -h "$(mqtt_host)" -i device -c -q 1 -t t "$@"; }

for durability in quorum; do
	echo "-- $durability"
	rm -rf "${disk:?}"/* "$DIR/s1"
	node s1 emqx@s1.emqx.io mqtt.session_durability=$durability node.data_dir="$disk/data" log.dir="$disk/log"
	start s1
	retain s1 kept yes
	device -E
	on s1 mosquitto_pub -h "$(mqtt_host)" -q 1 -t t -m "$(printf 'queued%.0s' {1..2000})"
	for end in kill9 stop; do
		$end s1
		[[ $end == kill9 ]] || rm -r "$disk/log"
		fill
		LAB_TIMEOUT=30 start s1
		until_ok 10 has_retained s1 kept yes || fail "its data is gone"
		ctl s1 durable status --json | jq -c ".nodes[0].replica" | cut -c1-900; ctl s1 alarms list; ls -lR $disk/data/replica; (arrives s1 s1) || { ctl s1 alarms list; ctl s1 metrics | grep -i "drop\|refus" | grep -v ": 0"; exit 1; }
	done
	rm "$disk"/fill*
	if [[ $durability != memory ]]; then
		has_queue() { [[ $(device -C 1 -W 3) == queued* ]]; }
		until_ok 20 has_queue || fail "the session has lost its message"
	fi
	stop s1
done

