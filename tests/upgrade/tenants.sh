#!/usr/bin/env bash
# Test: tenants keep their limits, users, accounts and messages in a mixed cluster, through the upgrade and on the way back.
# Takes: 60 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair
start_pair
write_tenants
write_tenant_sessions

check() {
	local h
	for h in s1 s2; do check_tenants $h; done
	prints "" as_user pump mqtt pub s1 -t t -m $((12 + stage))

	# One node adds a tenant, and the other serves and deletes it.
	add_tenant "brief-$stage" visitor
	comes_to "of brief-$stage" as_user visitor mqtt sub s2 -t 'kept/#' -C 1 -W 5
	says "" ctl s2 tenants delete "brief-$stage" --yes
	comes_to "$(lines 'acme active' 'resting suspended')" tenant_states s1
}
at_each_stage check
check_tenant_sessions s2 16
