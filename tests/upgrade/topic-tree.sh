#!/usr/bin/env bash
# Test: a watch has the messages of old and new nodes, and a deleted branch of retained topics vanishes on both.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair
start_pair
retain s1 office/light on

# watched HOST ID : prints the topics that the watch has seen so far. Each read has only the new ones.
watched() {
	api "$1" "messages/watches/$2" . >>"$DIR/watch-$2"
	grep -o 'plant/s[12]' "$DIR/watch-$2" | sort -u | xargs
}

check() {
	local h publisher id
	for h in s1 s2; do
		id=$(api $h messages/watches .data.id -d '{"topic": "plant/#"}')
		for publisher in s1 s2; do retain $publisher plant/$publisher on; done
		comes_to "plant/s1 plant/s2" watched $h "$id"
		prints 0 api $h "messages/watches/$id" .code -X DELETE

		comes_to_say '"count":2' api $h retainer/tree?prefix=plant/ .
		says '"deleted":2' api $h 'retainer/tree/delete?yes=true' . -d '{"topic": "plant/#", "dry_run": false}'
		comes_to_say office/light ctl "$(other $h)" retainer topics
		comes_to "" branch "$(other $h)"
	done
}
branch() { ctl "$1" retainer topics | grep ^plant/; }
at_each_stage check
