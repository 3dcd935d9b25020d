#!/usr/bin/env bash
# Test: a node of the last release that returns after 15 days brings no deleted user back, once one member has the new program.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 3

for h in s1 s2 s3; do INSTALLATION=$old node $h "emqx@$h.emqx.io"; done
start_all s1 s2 s3
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
all_vote
for user in deleted kept; do says ok ctl s1 users add $user secret; done
comes_to "$(lines deleted kept)" sorted ctl s3 users list
stop s3
says ok ctl s2 users del deleted
comes_to kept ctl s1 users list

for h in s1 s2; do stop $h; done
cp --remove-destination "$new/bin/emqx" "$DIR/s1/bin/"
set_clock $(($(date +%s) + 15 * 86400))
start_all s1 s2
# Each node looks for old tombstones once a second, and the old one forgets this one.
purged_at=$((SECONDS + 4))
until_ok 30 eval '((SECONDS >= purged_at))'
start_all s3
check_members s1 s2 s3
for h in s3 s2 s1; do comes_to kept ctl $h users list; done
