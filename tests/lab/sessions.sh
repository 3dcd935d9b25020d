#!/usr/bin/env bash
# Test: a client that moves to the other side of a partition keeps one session; messages for unreachable sessions are queued.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 3
n1=emqx@s1.emqx.io n2=emqx@s2.emqx.io n3=emqx@s3.emqx.io
node s1 $n1 "${IN_MEMORY[@]}"; node s2 $n2 "${IN_MEMORY[@]}"; node s3 $n3 "${IN_MEMORY[@]}"
for h in s1 s2 s3; do start $h; done
says "Join the cluster successfully." ctl s2 cluster join $n1
says "Join the cluster successfully." ctl s3 cluster join $n1
whole=$(status $n1 $n2 $n3)
all_see "s1 s2 s3" "$whole"

# subscribe HOST ID TOPIC... : creates a persistent session with these subscriptions, and disconnects.
subscribe() {
	local h=$1 id=$2 t=()
	shift 2
	for topic; do t+=(-t "$topic"); done
	on "$h" mosquitto_sub -h 127.0.0.1 -V 5 -x 900 -c -i "$id" -q 1 "${t[@]}" -E
}
# read_all HOST ID FILE : appends the queued messages of the session, and those of the next two seconds.
read_all() { on "$1" mosquitto_sub -h 127.0.0.1 -V 5 -x 900 -c -i "$2" -q 1 -t none -W 2 >>"$3" || true; }
# publish HOST TOPIC FROM TO : publishes the numbers with QoS 1, in order, and prints the acknowledgements.
publish() { seq "$3" "$4" | on "$1" mosquitto_pub -d -h 127.0.0.1 -V 5 -q 1 -t "$2" -l; }
has() { [[ $(sort -un "$1" | wc -l) == "$2" ]]; }
has_session() { ctl "$1" clients show "$2" 2>/dev/null | grep -q "$2"; }
has_none() { ! has_session "$1" "$2"; }

subscribe s1 worker '$share/g/job'
subscribe s1 away plain
subscribe s3 other '$share/g/job'
until_ok 10 routed s3 plain s1

$NET partition s1 s2,s3
all_see s1 "$(status $n1 -- $n2 $n3)"
all_see "s2 s3" "$(status $n2 $n3 -- $n1)"
subscribe s2 worker '$share/g/job'
publish s1 job 1 30 >"$DIR/told"
publish s2 job 31 60 >>"$DIR/told"
publish s2 plain 1 20 >"$DIR/told.plain"
publish s2 nobody 1 1 >"$DIR/told.nobody"
[[ $(grep -c 'PUBACK.*RC:0' "$DIR/told") == 60 ]] || fail "not all were acknowledged: $(cat "$DIR/told")"
[[ $(grep -c 'PUBACK.*RC:0' "$DIR/told.plain") == 20 ]] || fail "a session out of reach counts for nobody: $(cat "$DIR/told.plain")"
grep -q 'PUBACK.*RC:16' "$DIR/told.nobody" || fail "somebody is said to have subscribed: $(cat "$DIR/told.nobody")"
$NET heal
all_see "s1 s2 s3" "$whole"
until_ok 10 has_none s1 worker || fail "the session that was left behind is there still"
has_session s2 worker || fail "the newer session has gone"
has_jobs() { read_all s2 worker "$DIR/jobs"; read_all s3 other "$DIR/jobs"; has "$DIR/jobs" 60; }
until_ok 30 has_jobs || fail "of 60 jobs came: $(sort -un "$DIR/jobs" | xargs)"
has_plain() { read_all s1 away "$DIR/plain"; [[ $(cat "$DIR/plain") == "$(seq 1 20)" ]]; }
until_ok 30 has_plain || fail "of 20 messages for a session out of reach came: $(xargs <"$DIR/plain")"
echo "ok: all that was acknowledged has come"

echo "-- a node stops right after a session has moved there"
on s1 mosquitto_sub -h 127.0.0.1 -V 5 -x 900 -c -i once -q 2 -t once -E
seq 100 | on s1 mosquitto_pub -h 127.0.0.1 -V 5 -q 2 -t once -l
p=$(pid s2)
on s2 mosquitto_sub -h 127.0.0.1 -V 5 -x 900 -c -i once -q 2 -t once -C 100 >"$DIR/once"
kill -TERM "$p"
[[ $(cat "$DIR/once") == "$(seq 100)" ]] || fail "of 100 messages came: $(xargs <"$DIR/once")"
all_see "s1 s3" "$(status $n1 $n3 -- $n2)"
on s1 mosquitto_sub -h 127.0.0.1 -V 5 -x 900 -c -i once -q 2 -t once -W 2 >"$DIR/twice" || true
[[ ! -s $DIR/twice ]] || fail "finished messages of QoS 2 came again: $(xargs <"$DIR/twice")"
echo "ok: no message of QoS 2 came twice"
