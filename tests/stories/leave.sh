#!/usr/bin/env bash
# Test: four nodes are scaled down to one by `cluster leave`, first the leader and then two at once; discovery brings one back.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 4
use_seeds "${hosts[@]}"
cluster "${hosts[@]}"
begin_traffic
clients archive away
leave() { says "Leave the cluster successfully." ctl "$1" cluster leave; }

first=$(leader)
read -r second third last <<<"$(others "$first")"
step "the leader $first leaves"
drain "$first"
leave "$first"
stop_nodes "$first"
clients settle

step "$second and $third leave at once"
drain "$second" "$third"
leave "$second" &
leave "$third"
wait $!
stop_nodes "$second"
clients settle
eventually lists "$last" "$last"

step "$third returns by discovery"
says "" ctl "$third" cluster discovery on
await_members "$third" "$last"
admit "$third"
end_traffic
