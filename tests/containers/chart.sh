# The steps of an operator with the Helm chart. Sourced after lib.sh.
. tests/containers/kubernetes.sh
CHART=deploy/helm/emqx
# The clients of these tests have no login.
OPEN=(--set emqxConfig.EMQX_ALLOW_ANONYMOUS=true)

# install_chart CHART OPTION...
install_chart() {
	step "helm install $*"
	# Without a request, the pods get the least processor time of all processes.
	helm install emqx "$@" "${OPEN[@]}" --set resources.requests.cpu=300m >/dev/null
	await_service
}

# await_service : waits for three pods, and sets `service` to their common address.
await_service() {
	await_pods 3
	service=$(kubectl get service emqx --output 'jsonpath={.spec.clusterIP}')
}

# change CMD... : runs a command that replaces the three pods, and waits for the new ones.
change() {
	local before
	step "$*"
	before=$(pods .metadata.uid)
	"$@" >/dev/null
	await_pods 3
	! grep -F "$before" <<<"$(pods .metadata.uid)" || fail "not all pods are new"
}

scale() {
	step "scale to $1"
	kubectl scale statefulset emqx --replicas "$1"
	await_pods "$1"
}

delete_all_pods() { change replace_pods; }
# The wait of `kubectl delete` can miss the end of a pod whose successor has the same name, and then never ends.
replace_pods() {
	local old
	old=$(pods .metadata.uid)
	kubectl delete pods --all --wait=false
	patiently are_gone "$old"
}
are_gone() {
	local present
	present=$(pods .metadata.uid) && ! grep -qxF "$1" <<<"$present"
}

# await_pods N : waits until exactly N pods are up to date, ready, and members of one cluster. No container may have failed.
await_pods() {
	local n
	kubectl rollout status statefulset emqx --timeout $((2 * PATIENCE))s >/dev/null || fail "the rollout does not end"
	patiently are_ready "$1"
	for ((n = 0; n < $1; n++)); do patiently counts_running "$1" in_pod $n; done
	! grep -E ' [1-9][0-9]*$' "$DIR/logs/exits" || fail "a container has crashed or was killed"
}
are_ready() { [[ $(pods '.status.containerStatuses[0].ready' | xargs) =~ ^(true ?){$1}$ ]]; }
pods() { kubectl get pods --output json | jq -r ".items[] | $1"; }
in_pod() { kubectl exec "emqx-$1" -- "${@:2}"; }

# restart_and_scale : restarts the pods in turn, and scales from 3 to 5 to 1 and back, under traffic.
restart_and_scale() {
	begin_traffic "$service:1883"
	change kubectl rollout restart statefulset emqx
	end_traffic
	expect_no_wills
	scale 5
	# New clients spread over all five pods.
	begin_traffic "$service:1883"
	scale 1
	settle
	scale 3
	end_traffic
	expect_no_wills
}

leave_retained() { mosquitto_pub -h "$service" -q 1 -t state -r -m kept; }
expect_retained() { prints kept mosquitto_sub -h "$service" -t state -C 1 -W "$PATIENCE"; }

volume_size() { kubectl get statefulset emqx --output 'jsonpath={.spec.volumeClaimTemplates[0].spec.resources.requests.storage}'; }
