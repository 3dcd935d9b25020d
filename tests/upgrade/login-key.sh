#!/usr/bin/env bash
# Test: a node of an earlier release keeps the digests of a login key, and a digest admits no password that this node has changed or deleted.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/../stories/lib.sh"
. tests/upgrade/lib.sh
story 2 allow_anonymous=false
INSTALLATION=$old cluster s1 s2
head -c 32 /dev/urandom | tee "$DIR"/s{1,2}/etc/login.key >/dev/null

upgrade_with_key() {
	stop_nodes "$1"
	cp --remove-destination "$new/bin/emqx" "$DIR/$1/bin/"
	configure node.login_key_file etc/login.key "$1"
	start_nodes "$1"
	await_listeners "$1"
}
# admits HOST USER PASSWORD
admits() { mqtt pub "$1" -u "$2" -P "$3" -t t -m x; }
refuses() { shows "Bad User Name or Password" admits "$@"; }

step "the new node makes digests"
upgrade_with_key s1
for user in kept changed deleted; do
	says "" ctl s1 users add $user first
	eventually admits s2 $user first
done

step "the old node changes their users"
says "" ctl s2 users update changed second
says "" ctl s2 users del deleted
eventually refuses s1 deleted first
eventually refuses s1 changed first
admits s1 changed second || fail "the new password is refused"

step "its data has the digests after its upgrade"
stop_nodes s1
upgrade_with_key s2
admits s2 kept first || fail "the unchanged password is refused"
equal "slow hashes" "$(metric s2 client_auth_slow_hashes)" 0 || fail "the digest is lost"
