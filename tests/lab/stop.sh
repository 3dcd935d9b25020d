#!/usr/bin/env bash
# Test: a node stops within ten seconds even if no name server answers, or if another member has just become unreachable.
# Takes: 15 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 2
# stops HOST : expects the node to stop within ten seconds.
stops() {
	local began=$SECONDS
	stop "$1"
	in_time $began 9 "the stop of $1"
	echo "ok: $1 stops"
}

echo "-- the name server drops all queries, and each name is tried with many search domains, as in a pod"
$NET firewall svc allow 1
printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' "$($NET addr svc)" \
	>"/etc/netns/$LAB-s1/resolv.conf"
node s1 "emqx@$($NET addr s1)" cluster.discovery=static cluster.static.seeds=emqx@gone.example,emqx@other.example
start s1
stops s1
set_key "$DIR/s1/etc/emqx.conf" cluster.discovery dns
set_key "$DIR/s1/etc/emqx.conf" cluster.dns.name gone.example
set_key "$DIR/s1/etc/emqx.conf" cluster.dns.app emqx
start s1
stops s1
$NET firewall svc off

echo "-- a member has just become unreachable"
set_key "$DIR/s1/etc/emqx.conf" cluster.discovery manual
start s1
node s2 "emqx@$($NET addr s2)"
start s2
says "Join the cluster successfully." ctl s1 cluster join "emqx@$($NET addr s2)"
$NET partition s1 s2
stops s1
