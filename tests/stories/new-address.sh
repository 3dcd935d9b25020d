#!/usr/bin/env bash
# Test: nodes move to other addresses with their data; one has its address in its name, the other a host name.
# Takes: 20 s
set -euo pipefail
NAMES=addresses
. "$(dirname "$0")/lib.sh"
story 5
settings+=(cluster.discovery=static cluster.static.seeds="$(name_for s1),emqx@s2.emqx.io,$(name_for s3),$(name_for s4)")
install_nodes s1 s2 s3
configure node.name emqx@s2.emqx.io s2
form_cluster s1 s2 s3
begin_traffic
clients archive away

move() { stop_nodes "$1"; unplug "$1"; mv "$DIR/$1" "$DIR/$2"; }

step "a name with an address: the node goes on under a new name"
move s1 s4
configure node.name "$(name_for s4)" s4
start_nodes s4
await_members s4

step "a name with a host name: it resolves to the new address"
move s2 s5
for file in /etc/netns/"$LAB"-*/hosts; do
	# The file is written in place, because the hosts have it mounted.
	changed=$(sed "/ s5\$/d; s/^$($NET addr s2) /$($NET addr s5) /" "$file")
	echo "$changed" >"$file"
done
start_nodes s5
await_members s5
end_traffic
