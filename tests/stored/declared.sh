#!/usr/bin/env bash
# Test: three nodes open the streams, declared queues, schemas and sets of `apply` of each release, with one session group and with twelve.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 4

for name in declared declared-divided; do
	releases=$(releases_with $name)
	for release in $releases; do
		echo "-- release $release, $name"
		unpack $name s1 s2 s3
		start_all s1 s2 s3
		if [[ $name == declared ]]; then all_vote; else until_ok 60 has_groups s1; fi
		check_declared s2
		check_set s3
		crash_all s1 s2 s3
		[[ $name != declared ]] || check_declared_export
	done
done
