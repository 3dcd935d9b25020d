#!/usr/bin/env bash
# Test: the chart as shipped: a rolling restart, 3 → 5 → 1 pods and the end of all pods lose nothing under traffic.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox
start_kubernetes
install_chart $CHART
prints 8Gi volume_size
restart_and_scale
begin_traffic "$service:1883"
delete_all_pods
end_traffic
