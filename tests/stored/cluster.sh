#!/usr/bin/env bash
# Test: three nodes open all that a cluster of each release has stored, replicate sessions, and keep it through the next crash.
# Takes: 90 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 4
all="s1 s2 s3"

check_lasting() {
	local h
	check_members $all
	for h in $all; do
		check_access $h
		check_retained $h
		is_before 0.3 || { check_settings $h; check_rules $h; }
	done
}

releases=$(releases_with cluster)
for release in $releases; do
	echo "-- release $release"
	unpack cluster $all
	start_all $all
	if ! is_before 0.3; then
		check_history
		check_evacuation
		all_vote
		check_wills s2 connected
		check_sessions s3 4
		check_delayed
		check_topic_ids
		check_records
		check_export
	fi
	check_lasting
	check_logins s2

	echo "-- release $release: a crash of all nodes, and then of one, with replicated sessions"
	crash_all $all
	for h in $all; do set_key "$DIR/$h/etc/emqx.conf" mqtt.session_durability quorum; done
	start_all $all
	check_lasting
	all_vote
	session s1 newer -t news -E
	seq 2 | mqtt pub s3 -t news -l
	crash_all s1
	comes_to "$(seq 2)" session s2 newer -t none -C 2 -W 20
	crash_all s2 s3
done
