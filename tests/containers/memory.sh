#!/usr/bin/env bash
# Test: the chart with sessions in memory: a rolling restart and 3 → 5 → 1 pods lose nothing; the cluster returns after all pods end.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox
start_kubernetes
install_chart $CHART --set emqxConfig.EMQX_MQTT__SESSION_DURABILITY=memory
leave_retained
restart_and_scale
delete_all_pods
expect_retained
