#!/usr/bin/env bash
# Test: a session of single sign-on has the same rights on old and new nodes, and outlasts the upgrade and the way back.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair
start_pair
write_single_sign_on
for h in s1 s2; do provider $h; done

# is_viewer NAME : both nodes know the browser as this person.
is_viewer() {
	local h
	for h in s1 s2; do
		says "{\"username\":\"sso:$1\",\"role\":\"viewer\"}" browse $h auth
		says "may not do this" browse $h users
	done
}

# The person has the name of a local administrator.
comes_to_say sso:admin sign_on s1 admin @platform
is_viewer admin
mv "$DIR/cookies" "$DIR/first-cookies"

check() {
	local h
	cp "$DIR/first-cookies" "$DIR/cookies"
	is_viewer admin
	for h in s1 s2; do
		rm "$DIR/cookies"
		says "sso:$h" sign_on $h $h @platform
		is_viewer $h
	done
}
at_each_stage check
