#!/usr/bin/env bash
# Test: the chart with `local`, DNS discovery and its values for pods: a rolling restart, 3 → 5 → 1 pods and the end of all pods lose nothing.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
DOMAIN=corp.test
. tests/containers/chart.sh
sandbox
start_kubernetes
kubectl create priorityclass brokers --value 1000
install_chart $CHART --set emqxConfig.EMQX_MQTT__SESSION_DURABILITY=local,emqxConfig.EMQX_CLUSTER__DISCOVERY=dns \
	--set clusterDomain=$DOMAIN,priorityClassName=brokers,podLabels.tier=1,terminationGracePeriodSeconds=90
prints "1000 1 90" kubectl get pod emqx-0 --output 'jsonpath={.spec.priority} {.metadata.labels.tier} {.spec.terminationGracePeriodSeconds}'
says "emqx@emqx-0.emqx-headless.default.svc.$DOMAIN" in_pod 0 emqx_ctl status
restart_and_scale
leave_messages "$service"
delete_all_pods
expect_messages "$service"
