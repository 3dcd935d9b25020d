#!/usr/bin/env bash
# Test: old and new nodes use each other's login digests, and a digest admits no password that the other node has changed or deleted.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair allow_anonymous=false
give_login_key s1 s2
start_pair
says ok ctl s1 users add kept first

# admits HOST USER PASSWORD
admits() { comes_to "" mqtt pub "$1" -u "$2" -P "$3" -t t -m x; }
rejects() { comes_to_say "Bad User Name or Password" mqtt pub "$1" -u "$2" -P "$3" -t t -m x; }

# has_user HOST USER : waits until the node has this user, and so the earlier changes of its writer.
has_user() { comes_to_say "$2" ctl "$1" users list; }

# check_pair WRITER : the other node uses the digests of this one, and then changes their users.
check_pair() {
	local peer user id=$stage-$1
	peer=$(other "$1")
	for user in changed deleted added; do says ok ctl "$1" users add "$user-$id" first; done
	has_user "$peer" "added-$id"
	for user in kept "changed-$id" "deleted-$id"; do admits "$peer" "$user" first; done

	says ok ctl "$peer" users update "changed-$id" second
	says ok ctl "$peer" users del "deleted-$id"
	says ok ctl "$peer" users add "later-$id" first
	has_user "$1" "later-$id"
	for user in changed deleted; do rejects "$1" "$user-$id" first; done
	admits "$1" "changed-$id" second
}

check() {
	local h
	for h in s1 s2; do check_pair $h; done
	for h in s1 s2; do prints 0 slow_hashes $h; done
}
at_each_stage check
