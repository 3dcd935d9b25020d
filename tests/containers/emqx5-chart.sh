#!/usr/bin/env bash
# Test: the public chart of EMQX 5.8 runs the image for EMQX 5; users and acknowledged messages outlast a rolling restart.
# Takes: 200 s
#
# EMQX5_CHART names the folder or the archive of that chart.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/chart.sh
if [[ -z ${SANDBOX_DIR:-} ]]; then
	[[ -e ${EMQX5_CHART:-} ]] || skip "needs the chart of EMQX 5.8: set EMQX5_CHART to its folder or archive"
	mkdir -p "$DIR"
	cp -r "$EMQX5_CHART" "$DIR/chart"
fi
IMAGE_OPTION=--emqx5 sandbox
start_kubernetes
image=$(tar -xOf "$DIR"/new/*.tar manifest.json | jq -r '.[0].RepoTags[0]')
OPEN=()
install_chart "$DIR/chart" --set "image.repository=${image%:*},image.tag=${image##*:}" \
	--set emqxConfig.EMQX_DASHBOARD__DEFAULT_PASSWORD=chart-secret1

# api METHOD PATH BODY : calls /api/v5 of any pod, with the token of a login at any other.
api() {
	local token
	token=$(curl -fsS --json '{"username": "admin", "password": "chart-secret1"}' "$service:18083/api/v5/login" | jq -r .token)
	curl -sS --fail-with-body --oauth2-bearer "$token" -X "$1" ${3:+--json "$3"} "$service:18083/api/v5/$2"
}
[[ $(api GET nodes | jq '[.[] | select(.node_status == "running")] | length') == 3 ]] || fail "the API lacks nodes"

begin_traffic "$service:1883"
change kubectl rollout restart statefulset emqx
end_traffic

step "a login that the API has set up holds for new pods"
api POST authentication '{"mechanism": "password_based", "backend": "built_in_database", "user_id_type": "username"}'
api POST authentication/password_based:built_in_database/users '{"user_id": "pump-7", "password": "secret"}'
change kubectl rollout restart statefulset emqx
for pod in $(pods .status.podIP); do
	mosquitto_pub -h "$pod" -q 1 -t a -m 1 -u pump-7 -P secret
	! mosquitto_pub -h "$pod" -q 1 -t a -m 1 || fail "$pod admits a client without a password"
done
