#!/usr/bin/env bash
# Test: with `cluster.autoheal = off` the small side of a split says that it has no quorum, until `cluster heal`.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3 cluster.autoheal=off
cluster s1 s2 s3
begin_traffic
clients archive away

alone=$(leader)
read -r one other <<<"$(others "$alone")"
step "the leader $alone is cut off; the clients still reach it"
$NET partition "$alone" "$one,$other"
expect_trouble sessions_no_quorum "$alone"
expect_trouble partition "$one"
eventually is_unready "$alone"
clients settle

step "the network is mended, and the sides stay apart"
$NET heal
clients settle
lists "$one" "$one" "$other"
is_troubled "$alone" partition >/dev/null

step "the operator merges them"
says "Heal the cluster successfully." ctl "$one" cluster heal
end_traffic messages_refused
