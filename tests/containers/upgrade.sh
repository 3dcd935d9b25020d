#!/usr/bin/env bash
# Test: chart and image of release 9598d99 with `quorum` are upgraded and rolled back under traffic; its image runs with today's chart.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox 9598d99
start_kubernetes
install_chart "$DIR/old/$CHART" --set emqxConfig.EMQX_MQTT__SESSION_DURABILITY=quorum,emqxConfig.EMQX_ZONE__EXTERNAL__MAX_MQUEUE_LEN=0
leave_retained
begin_traffic "$service:1883"
change helm upgrade emqx $CHART --reuse-values
settle
change helm rollback emqx
says " 0.1.0 " in_pod 0 emqx versions
settle
change helm upgrade emqx $CHART --reuse-values

step "back to the old image with today's chart, pod by pod as for long queues"
partition() { kubectl patch statefulset emqx --patch "spec: {updateStrategy: {rollingUpdate: {partition: $1}}}"; }
has_old_copy() {
	[[ $(in_pod "$1" emqx versions) == *" 0.1.0 "* ]] &&
		in_pod "$1" emqx_ctl durable status | tee /dev/stderr | grep -E "^emqx@emqx-$1.*(leader|voter), lag 0"
}
partition 3
helm upgrade emqx $CHART --reuse-values --set image.tag=0.1.0 >/dev/null
for n in 2 1 0; do partition $n; patiently has_old_copy $n; done
await_pods 3
end_traffic
expect_retained
