#!/usr/bin/env bash
# Test: deploy/kubernetes: an evacuated pod leaves the service and stays alive; a terminating pod keeps its name.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
sandbox
start_kubernetes
step "kubectl apply -k"
cp -R deploy/kubernetes "$DIR/manifests"
# The clients of this test have no login.
sed -i 's/^  EMQX_NAME: .*/&\n  EMQX_ALLOW_ANONYMOUS: "true"/' "$DIR/manifests/emqx.yaml"
kubectl apply -k "$DIR/manifests"
await_service
begin_traffic "$service:1883"

# endpoint_is SERVICE CONDITION : succeeds if the endpoint of emqx-2 meets the condition, which is a filter of jq.
endpoint_is() {
	kubectl get endpointslices --selector "kubernetes.io/service-name=$1" --output json |
		jq -e ".items[].endpoints[] | select(.targetRef.name == \"emqx-2\") | .conditions | $2"
}
# probes RESULT : prints how many liveness probes of emqx-2 the kubelet has counted with this result.
probes() {
	kubectl get --raw /api/v1/nodes/sandbox/proxy/metrics/probes |
		awk "/^prober_probe_total.*emqx-2.*Liveness.*$1/ { n += \$NF } END { print n + 0 }"
}
has_passed_more_than() { (($(probes successful) > $1)); }

step "emqx-2 is evacuated"
in_pod 2 emqx_ctl rebalance start --evacuation --wait-health-check 20 --wait-takeover 10
patiently endpoint_is emqx '.ready == false'
in_pod 2 emqx_ctl rebalance wait
settle
patiently has_passed_more_than "$(probes successful)"
prints 0 probes failed

step "it is deleted, and returns evacuated"
kubectl delete pod emqx-2 --wait=false
patiently endpoint_is emqx-headless '.terminating and .ready'
patiently endpoint_is emqx-headless '.terminating == false'
has_started() { [[ $(pods '.status.containerStatuses[0].started') != *false* ]]; }
patiently has_started
patiently counts_running 3 in_pod 2
says evacuation in_pod 2 emqx_ctl rebalance node-status
in_pod 2 emqx_ctl rebalance stop
await_pods 3
end_traffic
expect_no_wills

step "kubectl delete -k"
kubectl delete -k deploy/kubernetes --ignore-not-found
patiently are_ready 0
