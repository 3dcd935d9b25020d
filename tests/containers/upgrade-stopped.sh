#!/usr/bin/env bash
# Test: the chart of release 0.5 with its default values is upgraded with all pods stopped, and keeps its data.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox 9fbc0aaf
start_kubernetes
install_chart "$DIR/old/$CHART"
leave_retained
scale 0
helm upgrade emqx $CHART "${OPEN[@]}" >/dev/null
# The new default must not change the size, which is immutable.
prints 8Gi volume_size
scale 3
expect_retained
begin_traffic "$service:1883"
change kubectl rollout restart statefulset emqx
end_traffic
