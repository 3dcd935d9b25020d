#!/usr/bin/env bash
# Test: the steps of EMQX's operator 2.2.29 lose no acknowledged message: create, edit, scale, rebalance, update, lose pods.
# Takes: 120 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
command -v named >/dev/null || [[ -x /usr/sbin/named ]] || skip "needs the program named"
export DNS_DIR=$TARGET_DIR/lab/dns$$ IN=svc
: "${BENCH:=$TARGET_DIR/debug/emqx_bench}"
lab 10
trap 'rc=$?; tests/lab/dns.sh down >/dev/null 2>&1 || true; set +e; (exit $rc); end_lab' EXIT
dns() { tests/lab/dns.sh "$@" >/dev/null; }
dns up

SERVICE=emqx-headless.default.svc.cluster.local
KEY=emqx-operator-controller:secret
declare -A names=() roles=() # of each host that has a pod
asked=s1                     # The operator asks the oldest core.

# configure LINE... : writes the ConfigMap, with the lines that the operator puts first.
configure() {
	printf '%s\n' listeners.{tcp.default.bind=1883,ssl.default.bind=8883,ws.default.bind=8083,wss.default.bind=8084} \
		"flockmq.mqtt.session_groups = $SESSION_GROUPS" "$@" >"$DIR/emqx.conf"
}
api() { $NET exec cli curl -sS --fail-with-body -m 60 -u $KEY "http://$($NET addr "$asked"):18083/api/v5/$1" "${@:2}"; }
holds() { api "$1" | tee /dev/stderr | jq -e "$2"; }
await() { until_ok 60 holds "$@" || fail "$1 does not come to: $2"; }
json_names() { local h; for h; do echo "${names[$h]}"; done | jq -Rnc '[inputs]'; }

# create ROLE HOST... : starts pods with empty volumes, all at once. Only cores have names in the DNS.
create() {
	local role=$1 h host
	for h in "${@:2}"; do
		host=$($NET addr "$h")
		if [[ $role == core ]]; then
			dns set "emqx-core-$h.$SERVICE" A "$host"
			host=emqx-core-$h.$SERVICE
			dns add $SERVICE SRV "0 1 "{4370,5369}" $host."
		fi
		names[$h]=emqx@$host roles[$h]=$role
		rm -rf "${DIR:?}/$h"
		make_node "$DIR/$h" "${names[$h]}"
		cp deploy/image/emqx5/acl.conf "$DIR/emqx.conf" "$DIR/$h/etc/"
		printf %s $KEY >"$DIR/$h/data/bootstrap_api_key"
		$NET exec "$h" env -C "$DIR/$h" EMQX_COMPAT=5 EMQX_DASHBOARD__LISTENERS__HTTP__BIND=18083 EMQX_HOST="$host" \
			EMQX_CLUSTER__{DISCOVERY_STRATEGY=dns,DNS__RECORD_TYPE=srv,DNS__NAME=$SERVICE} \
			EMQX_NODE__{DATA_DIR=data,ROLE="$role",COOKIE=cookie-of-the-lab} \
			EMQX_API_KEY__BOOTSTRAP_FILE="\"$DIR/$h/data/bootstrap_api_key\"" \
			unshare -m sh -c 'for f in etc/emqx.conf data/bootstrap_api_key; do mount --bind -o ro $f $f; done
				echo $$ >pid; exec sh "$0" bin/emqx foreground' "$PWD/deploy/image/docker-entrypoint.sh" &>"$DIR/$h/log/console.log" 7>&- &
		disown
	done
}

# ready : waits for the probe, the role and the readiness gate of each pod.
ready() {
	local h
	for h in "${!names[@]}"; do
		until_ok 60 $NET exec cli curl -fsS -A kube-probe/1.34 "http://$($NET addr "$h"):18083/status" || fail "$h fails its probe"
		await nodes "any(.node == \"${names[$h]}\" and .node_status == \"running\" and .role == \"${roles[$h]}\")"
		asked=$h await load_rebalance/availability_check '. == {}'
	done
}

# delete SIGNAL HOST : ends a pod within the usual grace period.
delete() {
	local pid port
	pid=$(cat "$DIR/$2/pid")
	kill "-$1" "$pid"
	until_ok 30 gone "$pid" || fail "$2 does not end"
	for port in 4370 5369; do [[ ${roles[$2]} != core ]] || dns del $SERVICE SRV "0 1 $port ${names[$2]#*@}."; done
	unset "names[$2]"
}

# retire HOST RECIPIENT... : removes a pod of the old revision. The operator leaves `wait_health_check` at a minute.
retire() {
	local name=${names[$1]}
	if holds "nodes/$name" '.edition == "Enterprise" and .connections > 0' &>/dev/null; then
		prints '{}' api "load_rebalance/$name/evacuation/start" --json "{$PACE, \"migrate_to\": $(json_names "${@:2}")}"
		await load_rebalance/global_status ".evacuations[0] | .node == \"$name\" and .state == \"prohibiting\""
	fi
	await "nodes/$name" '.connections == 0'
	delete TERM "$1"
}
PACE='"conn_evict_rate": 1000, "sess_evict_rate": 1000, "wait_takeover": 1, "wait_health_check": 1'

pod_ctl() { on "$1" env EMQX_COMPAT=5 EMQX_NODE_NAME="${names[$1]}" bin/emqx ctl "${@:2}"; }
await_clients() { local said; read -r said <&8 && [[ $said == ready ]] || fail "the clients cannot connect: $said"; }
settle() { ready; echo >&7; await_clients; }

echo "-- create"
configure
create core s1 s2
ready
create replicant s3
ready
[[ $(pod_ctl s1 cluster doctor || true) == *"only 2 of the 3 running nodes may vote"* ]] || fail "the doctor does not warn"
mkfifo "$DIR"/{commands,answers}
$NET exec cli "$BENCH" devices --host "$(for h in s{1..10}; do $NET addr $h; done | paste -sd,)" \
	--count 60 --absent 20 --rate 20 --patience 120 <"$DIR/commands" >"$DIR/answers" &
traffic=$!
exec 7>"$DIR/commands" 8<"$DIR/answers"
await_clients

echo "-- edit"
for mode in merge replace; do
	configure "listeners.tcp.$mode.bind = 188${#mode}" "node.process_limit = 9999" "dashboard.token_expired_time = 2h"
	prints "" api "configs?mode=$mode&ignore_readonly=true" -X PUT -H 'Content-Type: text/plain' --data-binary "@$DIR/emqx.conf"
	says "bind = \"0.0.0.0:188${#mode}\"" api configs -H 'Accept: text/plain'
	await "listeners?type=tcp" "map([.name, .number, .status.running]) == [[\"default\", 3, true], [\"$mode\", 3, true]]"
done

echo "-- scale and rebalance"
create replicant s4
settle
prints '{}' api "load_rebalance/${names[s3]}/start" --json "{$PACE, \"nodes\": $(json_names s3 s4),
	\"abs_conn_threshold\": 1, \"abs_sess_threshold\": 1, \"rel_conn_threshold\": 1.1, \"rel_sess_threshold\": 1.1}"
await load_rebalance/global_status '.rebalances == []'

echo "-- update"
create core s5 s6
ready
create replicant s7 s8
settle
for h in s3 s4 s2 s1; do retire $h s7 s8; done
asked=s5
settle

echo "-- lose all replicants"
for h in s7 s8; do delete KILL $h; done
settle
create replicant s9 s10
settle

echo "-- lose a core with its volume"
delete KILL s6
((SESSION_GROUPS > 1)) || settle
create core s6
settle

echo "-- scale down"
for h in s10 s6; do delete TERM $h; done
settle
exec 7>&-
totals=$(tail -n 1 <&8)
wait $traffic && jq -e '.acknowledged > 0 and .lost == 0 and .sessions_lost == 0' <<<"$totals" || fail "something is lost: $totals"
echo "ok: $totals"
