# The disk of each node: an ext4 image on a loop device, mounted as its data directory.

DISK_MB=$((1024 + 3 * ${BACKLOG_MB:-0}))

# new_disk HOST : gives the host an empty disk.
new_disk() {
	local image=$DIR/$1/disk.new
	truncate -s "${DISK_MB}M" "$image" && mkfs.ext4 -q -m 0 -E lazy_itable_init=1,lazy_journal_init=1 "$image" && swap_disk "$1"
}

# swap_disk HOST : mounts disk.new instead of the present disk. With the long commit interval only a sync commits the journal of ext4.
swap_disk() {
	local at=$DIR/$1
	! mountpoint -q "$at/data" || umount "$at/data"
	mv "$at/disk.new" "$at/disk"
	mount -o loop,noinit_itable,commit=600 "$at/disk" "$at/data"
}

# drop_unsynced HOST... : discards the page cache of killed nodes. A copy of the image has only the blocks that reached the device.
drop_unsynced() {
	local h
	note "drop unsynced writes of $*"
	for h; do cp --sparse=always "$DIR/$h/disk" "$DIR/$h/disk.new"; done
	for h; do swap_disk "$h"; done
}

# fill_disk HOST : takes all free blocks. Both commands end with ENOSPC.
fill_disk() {
	note "fill the disk of $1"
	fallocate -l "${DISK_MB}M" "$DIR/$1/data/fill" 2>/dev/null || true
	! dd if=/dev/zero of="$DIR/$1/data/fill.rest" bs=4k count=16k 2>/dev/null || fail "the disk of $1 did not fill"
}
# Without the sync, a power cut in the next round would bring the files back.
free_disk() { rm -f "$DIR/$1"/data/fill{,.rest} && sync "$DIR/$1/data"; }

# flip_bit HOST PATTERN : flips a random bit in a random file below data/ whose path matches. Spare files hold no data.
flip_bit() {
	local files size blocks file at byte bit=$((1 << RANDOM % 8))
	mapfile -t files < <(find "$DIR/$1/data" -type f -path "$DIR/$1/data/$2" ! -name 'spare-*' -size +0 -printf '%s %b %p\n' | awk '$2 > 0' | sort -k 3)
	((${#files[@]})) || return 0
	read -r size blocks file <<<"${files[RANDOM % ${#files[@]}]}"
	# The journal of the store ends with a hole, and a segment of the replica with up to 256 KiB of zeros.
	((size < blocks * 512)) || size=$((blocks * 512))
	[[ $file != */replica/*log-* ]] || ((size <= 4096)) || size=$((size > 266240 ? size - 262144 : 4096))
	at=$(((RANDOM << 15 | RANDOM) % size))
	byte=$(od -An -tu1 -j "$at" -N 1 "$file")
	note "flip bit $bit of byte $at in ${file#"$DIR/"}"
	printf "\\$(printf %o $((byte ^ bit)))" | dd of="$file" bs=1 seek="$at" conv=notrunc,fsync status=none
}
