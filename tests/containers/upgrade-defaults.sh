#!/usr/bin/env bash
# Test: the chart of release 9598d99 with its default values, which mean `memory`, is upgraded to `quorum` and rolled back.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox 9598d99
start_kubernetes
install_chart "$DIR/old/$CHART"
leave_retained
# The old pods cannot hand over their sessions in memory, so the traffic begins after them.
change helm upgrade emqx $CHART
expect_retained
begin_traffic "$service:1883"
change helm rollback emqx
says " 0.1.0 " in_pod 0 emqx versions
end_traffic
expect_retained
