#!/usr/bin/env bash
# Test: three nodes open the twelve session groups that each release has stored, in files that the groups share and in their own.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 3

releases=$(releases_with divided)
for release in $releases; do
	echo "-- release $release"
	unpack divided s1 s2 s3
	start_all s1 s2 s3
	until_ok 60 has_groups s1
	check_wills s2
	check_sessions s3 4
	check_delayed
	check_retained s2
	check_acl_lists s3
	check_registration
	check_clickhouse_record
	crash_all s1 s2 s3
done
