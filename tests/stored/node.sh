#!/usr/bin/env bash
# Test: a single node opens the data that each release has stored with `local` or `memory`, in that mode and with `quorum`.
# Takes: 110 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1

releases=$(releases_with local)
for release in $releases; do
	for modes in local:local local:quorum memory:memory memory:quorum; do
		echo "-- release $release, written with ${modes%:*}, opened with ${modes#*:}"
		unpack "${modes%:*}" s1
		set_key "$DIR/s1/etc/emqx.conf" mqtt.session_durability "${modes#*:}"
		start_all s1
		check_retained s1
		check_delayed
		[[ $modes != local:* ]] || comes_to_say "6 replicated sessions" ctl s1 durable status
		crash_all s1
		start_all s1
		check_retained s1
		check_delayed
		if [[ $modes == local:* ]]; then
			check_wills s1
			check_sessions s1 4
			check_topic_ids
		else
			prints "" ctl s1 clients list
		fi
		crash_all s1
	done
done
