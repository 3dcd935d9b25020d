#!/usr/bin/env bash
# Test: an upgraded node with sessions of `local` names the member that it waits for, and keeps the sessions when that one is removed.
# Takes: 30 s
set -euo pipefail
SESSION_GROUPS=1 DURABILITY=local
. "$(dirname "$0")/../stories/lib.sh"
. tests/upgrade/lib.sh
story 2
INSTALLATION=$old cluster s1 s2

device() { mqtt sub s1 -i device -c -x 600 -q 2 -t own "$@"; }
device -E
seq 3 | mqtt pub s1 -q 2 -t own -l
kill_nodes s1 s2

step "the start says what it waits for"
cp --remove-destination "$new/bin/emqx" "$DIR/s1/bin/"
on s1 ./bin/emqx start >"$DIR/start.txt" 2>&1 &
starting=$!
until_ok 60 grep -qF "Start $(name_of s2), or remove a member" "$DIR/start.txt" || fail "the start names no member: $(<"$DIR/start.txt")"

step "the member is removed"
ctl s1 cluster force-leave "$(name_of s2)"
wait $starting || fail "the start has failed: $(<"$DIR/start.txt")"
prints "$(seq 3)" device -C 3 -W 30
on s1 ./bin/emqx stop
