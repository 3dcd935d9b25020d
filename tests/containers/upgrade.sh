#!/usr/bin/env bash
# Test: chart and image of release 0.6 are upgraded and rolled back under traffic.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox ae205be7
start_kubernetes
install_chart "$DIR/old/$CHART"
leave_retained
begin_traffic "$service:1883"
change helm upgrade emqx $CHART --reuse-values
settle
change helm rollback emqx
says " 0.6.0 " in_pod 0 emqx versions
settle
change helm upgrade emqx $CHART --reuse-values
end_traffic
expect_retained
