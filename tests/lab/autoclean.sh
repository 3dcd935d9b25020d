#!/usr/bin/env bash
# Test: a member that stays down is removed after cluster.autoclean, not earlier, and can come back with its data.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
# The waits are measured.
POLL_MS_MAX=50
lab 3
all="s1 s2 s3"
name() { echo "emqx@$1.emqx.io"; }
for h in $all; do node $h "$(name $h)" cluster.autoclean=8s; start $h; done
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join "$(name s1)"; done
whole=$(status "$(name s1)" "$(name s2)" "$(name s3)")
all_see "$all" "$whole"
retain s1 kept yes
until_ok 5 has_retained s3 kept yes

echo "-- 8 s to 1.25 times 8 s after it went down"
p=$(pid s3)
# The node goes down between these two times.
killed=$(date +%s%3N)
kill -KILL "$p"
until_ok 30 gone "$p"
began=$(date +%s%3N)
all_see "s1 s2" "$(status "$(name s1)" "$(name s2)" -- "$(name s3)")"
until_ok 20 sees s1 "$(status "$(name s1)" "$(name s2)")"
took=$(($(date +%s%3N) - began))
echo "cleaned after $took ms"
# Failure detection and polling may take half a second.
((took + began - killed >= 7900)) || fail "cleaned after $took ms"
on_a_quiet_machine $took 10500 autoclean
all_see "s1 s2" "$(status "$(name s1)" "$(name s2)")"
until_ok 10 grep -hq "\[warning\].*no longer a member.*$(name s3)" "$DIR/s1/log/emqx.log.1" || fail "the log of s1 has no warning"

echo "-- back with its data, and with what was written meanwhile"
retain s2 meanwhile too
start s3
all_see "$all" "$whole"
until_ok 10 has_retained s3 kept yes || fail "its data is gone"
until_ok 5 has_retained s3 meanwhile too
arrives s3 s1 s2
