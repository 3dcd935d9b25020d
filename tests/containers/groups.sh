#!/usr/bin/env bash
# Test: the chart of 0.6 with twelve session groups is upgraded, grows to six pods and shrinks to three under traffic.
# Takes: 400 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox ae205be7
start_kubernetes
values=("${OPEN[@]}" --set resources.requests.cpu=300m,emqxConfig.EMQX_MQTT__SESSION_GROUPS=12)
install_chart "$DIR/old/$CHART" "${values[@]}"
leave_messages "$service"
begin_traffic "$service:1883"

# is_spread N : succeeds if all groups have three copies on N pods, and none moves.
is_spread() {
	in_pod 0 emqx_ctl durable status --json | jq -e --argjson pods "$1" '
		all(.groups[]; .has_quorum and .moves == [] and (.copies | length) == 3) and ([.groups[].voters[]] | unique | length) == $pods'
}

# Without --reuse-values the new defaults apply. They must not change an immutable field.
change helm upgrade emqx $CHART "${values[@]}"
prints 8Gi volume_size
for count in 6 3; do
	settle
	step "helm upgrade to $count pods"
	helm upgrade emqx $CHART --reuse-values --set replicaCount=$count >/dev/null
	await_pods $count
	patiently is_spread $count
done
end_traffic
expect_messages "$service"
