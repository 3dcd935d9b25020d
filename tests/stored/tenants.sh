#!/usr/bin/env bash
# Test: three nodes open the tenants, login digests and single sign-on that each release has stored, with one session group and with twelve.
# Takes: 60 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 4

for name in tenants tenants-divided; do
	releases=$(releases_with $name)
	for release in $releases; do
		echo "-- release $release, $name"
		unpack $name s1 s2 s3
		start_all s1 s2 s3
		check_digests s2
		if [[ $name == tenants ]]; then all_vote; else until_ok 60 has_groups s1; fi
		check_lost_node
		check_tenant_delayed
		check_tenants s3
		check_retained s3
		check_single_sign_on s2
		check_tenant_sessions s3 13
		check_sessions s3 4
		crash_all s1 s2 s3
		[[ $name != tenants ]] || check_tenant_export
	done
done
