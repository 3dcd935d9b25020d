#!/usr/bin/env bash
# Test: a cluster without a cookie and with a login refuses strangers, takes invited nodes, and heals and replaces members without an invitation.
# Takes: 60 s
set -euo pipefail
# The addresses are not private, so only the common subnet lets the first nodes in.
export LAB_NET=203.0.113
COOKIE=
. "$(dirname "$0")/lib.sh"
lab 5
s1=emqx@s1.emqx.io s2=emqx@s2.emqx.io s3=emqx@s3.emqx.io
whole=$(status $s1 $s2 $s3)
# is_refused HOST NAME
is_refused() {
	refuses "Failed to join the cluster: {not_invited,'$s1'}
$s1 lets a new node in only by invitation: run \`flockmq cluster invite $2\` on $s1, and connect from the address of that name." \
		ctl "$1" cluster join $s1
}
for h in s1 s2 s3; do node $h emqx@$h.emqx.io cluster.autoclean=4s; done
node s4 $s3
for h in s1 s2 s3 s4; do start $h; done

echo "-- the first user closes the cluster"
says "Join the cluster successfully." ctl s2 cluster join $s1
ctl s2 users add pump-7 secret-7
until_ok 10 says pump-7 ctl s1 users list
is_refused s3 $s3
until_ok 10 grep -qF "flockmq cluster invite $s3" "$DIR/s1/log/emqx.log.1" || fail "the log lacks the command"

echo "-- an invitation counts on each member, and only from the address of its name"
says "Invite the node successfully." ctl s2 cluster invite $s3
is_refused s4 $s3
until_ok 10 says "Join the cluster successfully." ctl s3 cluster join $s1
all_see "s1 s2 s3" "$whole"
arrives s3 s1 s2

echo "-- a split that outlasts autoclean heals"
$NET partition s1,s2 s3
all_see "s1 s2" "$(status $s1 $s2)"
all_see s3 "$(status $s3)"
is_refused s4 $s3
$NET heal
all_see "s1 s2 s3" "$whole"

echo "-- a lost machine is replaced after autoclean"
kill9 s3
all_see "s1 s2" "$(status $s1 $s2)"
rm -rf "$DIR/s3/data"/*
start s3
says "Join the cluster successfully." ctl s3 cluster join $s2
all_see "s1 s2 s3" "$whole"
says pump-7 ctl s3 users list

echo "-- force-leave ends the right of a name"
kill9 s3
says "Remove the node from cluster successfully." ctl s1 cluster force-leave $s3
rm -rf "$DIR/s3/data"/*
start s3
is_refused s3 $s3

echo "-- a node connects from the address in its name, also if its host prefers another one"
s5=emqx@$LAB_NET.200
$NET exec s5 ip addr add "$LAB_NET.200/24" dev eth0
node s5 "$s5"
start s5
says "Invite the node successfully." ctl s1 cluster invite "$s5"
says "Join the cluster successfully." ctl s5 cluster join $s1
arrives s5 s1 s2

echo "-- a loopback name listens on loopback"
stop s4
rm -rf "$DIR/s4"
node s4 emqx@127.0.0.1
start s4
on s4 bash -c 'exec 3<>/dev/tcp/127.0.0.1/4370' || fail "it does not listen"
! on s1 bash -c 'exec 3<>/dev/tcp/s4.emqx.io/4370' 2>/dev/null || fail "another host reaches it"
