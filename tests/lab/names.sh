#!/usr/bin/env bash
# Test: messages go both ways if only one node can resolve the other's name; an alarm is raised if neither can.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 2
n1=emqx@s1.emqx.io n2=emqx@s2.emqx.io
node s1 $n1; node s2 $n2
hides() { # HOST OTHER : removes the name of OTHER from HOST. The file is written in place, because the host has it mounted.
	local f=/etc/netns/$LAB-$1/hosts left
	left=$(grep -v " $2\." "$f")
	cat >"$f" <<<"$left"
}
hides s1 s2
for h in s1 s2; do start $h; done
says "Join the cluster successfully." ctl s2 cluster join $n1
all_see "s1 s2" "$(status $n1 $n2)"
arrives s1 s2
arrives s2 s1

echo "-- neither name resolves: the control link stays, the data lanes are cut"
hides s2 s1
# The control link has a heartbeat each half second. Idle data lanes send nothing.
idle() { on s1 ss -Htnio state established '( sport = :4370 or dport = :4370 )' | paste - - | awk '{
	split($3, a, ":"); split($4, b, ":"); match($0, /lastrcv:[0-9]+/)
	if (substr($0, RSTART + 8, RLENGTH - 8) + 0 > 3000) print a[2], b[2] }'; }
alarm() { grep -q "Alarm data_lane_down is $2" "$DIR/$1"/log/emqx.log.*; }
cut_idle() {
	idle | while read -r from to; do $NET reset s1 "sport = :$from and dport = :$to" >/dev/null; done
	alarm s1 activated && alarm s2 activated
}
until_ok 40 cut_idle || fail "no alarm"
all_see "s1 s2" "$(status $n1 $n2)"
found=$(ctl s1 cluster doctor $n2 2>&1 || true)
[[ $found == *"neither node can connect to the other"* ]] || fail "the doctor says: $found"
echo "$($NET addr s1) s1.emqx.io s1" >>"/etc/netns/$LAB-s2/hosts"
until_ok 30 alarm s1 deactivated || fail "the alarm stays"
arrives s1 s2
arrives s2 s1
