#!/usr/bin/env bash
# Test: a member that is cut off, slow or without power stops no traffic between the others; messages wait only for its sessions.
# Takes: 35 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 3
n1=emqx@s1.emqx.io n2=emqx@s2.emqx.io n3=emqx@s3.emqx.io
# With one shard all publishers share the lanes.
node s1 $n1 node.shards=1 "${IN_MEMORY[@]}"; node s2 $n2 "${IN_MEMORY[@]}"; node s3 $n3 "${IN_MEMORY[@]}"
for h in s1 s2 s3; do start $h; done
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join $n1; done
whole=$(status $n1 $n2 $n3)
all_see "s1 s2 s3" "$whole"

# session HOST ID FILTER [SECONDS] : leaves a persistent session with this subscription on the host.
session() { on "$1" mosquitto_sub -h 127.0.0.1 -V 5 -x "${4:-900}" -c -i "$2" -q 1 -t "$3" -E; }
# listen HOST ID FILTER : keeps a client connected that writes the topics of its messages to the log of the tag ID.
listen() {
	$NET spawn "$1" "$2" mosquitto_sub -h 127.0.0.1 -V 5 -x 900 -c -i "$2" -q 1 -t "$3" -F %t >/dev/null
	until_ok 20 has_subscribed "$1" "$2"
}
has_subscribed() { ctl "$1" subscriptions show "$2" | grep -qF "$2 ->"; }
has_got() { local n; n=$(grep -c "^$3" "$($NET log "$1" "$2")"); ((n == $4)) || { echo "$2 has $n of $4"; return 1; }; }
# send TOPIC FILE COUNT CODE : publishes on s1 with QoS 1, and expects this reason code for each message.
send() {
	local n
	n=$(on s1 mosquitto_pub -d -h 127.0.0.1 -V 5 -i sender -q 1 -t "$1" -f "$DIR/$2" --repeat "$3" | grep -c "PUBACK.*RC:$4)") || true
	((n == $3)) || { echo "$n of $3 messages to $1 got the code $4"; return 1; }
}
has_alarm() { ctl s1 alarms list | grep -F "$1" | grep -qF "$2"; }
dropped() { ctl s1 broker metrics | sed -n 's/^frames\.dropped *: *//p'; }
head -c 900000 /dev/zero >"$DIR/large"
echo small >"$DIR/small"

echo "-- the queue for a member that is cut off drops its oldest messages"
session s3 sleeper 'video/#'
listen s2 viewer 'video/#'
$NET partition s1,s2 s3
all_see "s1 s2" "$(status $n1 $n2 -- $n3)"
send video/first small 1 0
send video/middle large 50 0 || fail "the publisher was refused"
on s1 mosquitto_pub -h 127.0.0.1 -V 311 -i sender -q 1 -t video/last -f "$DIR/large" || fail "a publisher of 3.1.1 was refused"
until_ok 30 has_got s2 viewer video/ 52 || fail "the live subscriber did not get all messages"
until_ok 10 has_alarm messages_dropped/node_queue_full $n3 || fail "no alarm names the node: $(ctl s1 alarms list)"
lost=$(dropped)
((lost > 0)) || fail "the dropped messages are not counted"
$NET heal
all_see "s1 s2 s3" "$whole"
listen s3 sleeper 'video/#'
until_ok 30 has_got s3 sleeper video/last 1 || fail "the newest message was not kept"
has_got s3 sleeper video/ $((52 - lost)) || fail "other messages than the counted ones are missing"
! has_got s3 sleeper video/first 1 >/dev/null || fail "the oldest message was kept"

echo "-- a slow member pauses only the publishers that send to it"
listen s3 archive bulk
listen s1 neighbour chat
$NET rate s1 4000
$NET spawn s1 bulk mosquitto_pub -d -h 127.0.0.1 -q 1 -t bulk -f "$DIR/large" --repeat 45 >/dev/null
lags() { has_alarm data_lane_lag $n3; }
until_ok 60 lags || fail "the lane did not fall behind"
LAB_TIMEOUT=15 send chat small 100 0 || fail "a publisher of another topic waits for the slow member"
$NET heal
until_ok 60 has_got s3 archive bulk 45 || fail "messages for the slow member were lost"

echo "-- a host loses power, and its clients go elsewhere"
session s3 collector 'meters/#'
session s3 restarter orders
session s3 brief news 8
listen s3 worker3 '$share/g/jobs'
listen s2 worker2 '$share/g/jobs'
p=$(pid s3)
$NET port s3 down
kill -KILL "$p"
send jobs small 40 0
all_see "s1 s2" "$(status $n1 $n2 -- $n3)"
until_ok 10 has_got s2 worker2 jobs 40 || fail "jobs wait for the dead member of a group"
listen s2 collector 'meters/#'
on s2 mosquitto_sub -h 127.0.0.1 -i restarter -t other -E
send meters/1 large 50 0 || fail "the publisher was refused"
until_ok 30 has_got s2 collector meters/ 50 || fail "the collector did not get all messages"
(($(dropped) == lost)) || fail "messages waited for a client that has subscribed on another node"
until_ok 10 send orders small 1 16 || fail "messages wait for a client that has begun a new session"
until_ok 20 send news small 1 16 || fail "messages wait for a session that has expired"
send video/kept small 1 0
says "Remove the node from cluster successfully." ctl s1 cluster force-leave $n3
until_ok 10 has_alarm messages_dropped/node_gone $n3 || fail "no alarm reports the messages that waited: $(ctl s1 alarms list)"
echo "ok: the living nodes went on"
