#!/usr/bin/env bash
# Test: a cluster of an earlier release with sessions in memory is upgraded to `quorum`; then a session survives its node.
# Takes: 20 s
set -euo pipefail
SESSION_GROUPS=1
. "$(dirname "$0")/../lab/lib.sh"
. tests/upgrade/lib.sh
lab 3

for h in s1 s2 s3; do INSTALLATION=$old node $h "emqx@$h.emqx.io" mqtt.session_durability=memory; start $h; done
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
whole=$(status emqx@s1.emqx.io emqx@s2.emqx.io emqx@s3.emqx.io)

upgrade() {
	says "" on "$1" bash -ec "bin/emqx stop; cp --remove-destination '$new/bin/emqx' bin/
		echo 'mqtt.session_durability = quorum' >>etc/emqx.conf; bin/emqx start"
	all_see "s1 s2 s3" "$whole"
}
device() { on "$1" mosquitto_sub -i device -c -q 1 -t t "${@:2}"; }
is_replicated() { [[ $(ctl s2 durable status) == "1 replicated session with 2 messages"*"Voters: emqx@s1.emqx.io, emqx@s2.emqx.io, emqx@s3.emqx.io"* ]]; }

upgrade s1
upgrade s2
device s1 -E
has_route() { [[ $(ctl s3 routes show t) == "t -> "* ]]; }
until_ok 30 has_route || fail "the old node lacks the route of the session"
on s3 mosquitto_pub -q 1 -t t -m from-old
upgrade s3
until_ok 30 eval '[[ $(ctl s2 durable status) == "1 replicated session with 1 message"* ]]' || fail "the session stays in memory"
on s3 mosquitto_pub -q 1 -t t -m from-new
until_ok 30 is_replicated || fail "not all nodes vote: $(ctl s2 durable status)"
kill9 s1
says $'from-old\nfrom-new' device s2 -C 2 -W 10
