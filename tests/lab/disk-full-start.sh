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

for durability in memory quorum; do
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
		arrives s1 s1
	done
	rm "$disk"/fill*
	if [[ $durability != memory ]]; then
		has_queue() { [[ $(device -C 1 -W 3) == queued* ]]; }
		until_ok 20 has_queue || fail "the session has lost its message"
	fi
	stop s1
done

echo "-- a first start"
rm -rf "${disk:?}"/*
mkdir -p "$disk/data/backup/1"
head -c 8M /dev/zero >"$disk/data/backup/1/retained.messages"
fill
said=$(on s1 ./bin/emqx start 2>&1) && fail "it has started without room for its files"
[[ $said == *"The node needs"* && $said == *"$disk/data/backup/1 (8"* ]] || fail "it says: $said"
rm -r "$disk/data/backup/1"
sync -f "$disk"
start s1
stop s1
