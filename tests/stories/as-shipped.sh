#!/usr/bin/env bash
# Test: without any setting, each acknowledged reading reaches a back end, a database and another broker that were away for a month.
# Takes: 70 s
set -euo pipefail
AS_SHIPPED=1 COOKIE=
. "$(dirname "$0")/lib.sh"
. tests/lab/chaos/sink.sh
needs_one_group "it has no setting"
story 4
trap 'end_story; rm -rf "$sink_dir"' EXIT
preload=$DIR/clock.so
cc -shared -fPIC -o "$preload" tests/it/wrong_clock.c -ldl
# Together they pass each limit by count that a broker usually has.
READINGS=3000

# install HOST... : the nodes have their names, and the three of the plant a bridge to s4.
install() {
	local h
	for h; do
		rm -rf "${DIR:?}/$h"/{bin,data,etc}
		make_node "$DIR/$h" "$(name_for "$h")"
		[[ $h == s4 ]] || cat >"$DIR/$h/etc/plugins/emqx_bridge_mqtt.conf" <<-T
			bridge.mqtt.cloud.address = s4.emqx.io:1883
			bridge.mqtt.cloud.username = plant
			bridge.mqtt.cloud.password = secret
			bridge.mqtt.cloud.forwards = meters/#
		T
	done
}

# device HOST NAME VERSION : sends its readings, and notes them when all are acknowledged.
device() {
	seq -f "$2-%g" $READINGS >"$DIR/sent"
	LAB_TIMEOUT=$COMMAND_LIMIT $NET exec cli mosquitto_pub -h "$1.emqx.io" -V "$3" -i "$2" -u plant -P secret -q 1 -t "meters/$2" -d -l <"$DIR/sent" >"$DIR/said"
	equal "acknowledged readings of $2" "$(grep -c 'received PUBACK.*RC:0)' "$DIR/said")" $READINGS
	cat "$DIR/sent" >>"$DIR/acknowledged"
}

# consumer HOST OPTION... : a persistent subscriber of MQTT 3.1.1, which cannot ask for an expiry.
consumer() { $NET exec cli mosquitto_sub -h "$1.emqx.io" -V 311 -i back-end -c -u plant -P secret -q 1 -t 'meters/#' "${@:2}"; }

# has_all CMD... : succeeds if the command prints each acknowledged reading.
has_all() { equal "missing readings of: $*" "$(comm -23 <(sort "$DIR/acknowledged") <("$@" | sort -u) | wc -l)" 0; }

step "a cluster with a user, a back end, a rule and a bridge"
install s1 s2 s3 s4
start_nodes s4
await_listeners s4
ctl s4 users add plant secret
consumer s4 -E
stop_nodes s4
form_cluster s1 s2 s3
ctl s1 users add plant secret
make_database
sql 'CREATE TABLE readings (payload text)'
ctl s1 resources create backend_pgsql -i db -c "{\"server\": \"$(sink_address)\", \"database\": \"postgres\", \"username\": \"postgres\"}"
eventually ctl s1 rules create 'SELECT payload FROM "meters/#"' \
	'[{"name": "data_to_pgsql", "params": {"$resource": "db", "sql": "INSERT INTO readings VALUES (${payload})"}}]' -i readings
ctl s1 conf set plugins.enabled emqx_bridge_mqtt
for h in s1 s2 s3; do eventually shows cloud ctl $h bridges list; done
eventually consumer s2 -E

step "the back end, the database and the other broker are away"
kill_sink
device s1 pump 311
device s3 valve 5

step "all nodes stop, and start a month later"
stop_nodes s1 s2 s3
for h in s1 s2 s3 s4; do ln -sfn $((31 * 86400)) "$DIR/$h/clock"; done
start_nodes s1 s2 s3
expect_serving
device s3 oven 311

step "a machine is replaced"
lose s3
install s3
plug s3
start_nodes s3
eventually says "Join the cluster successfully." ctl s3 cluster join "$(name_of s1)"
await_health
expect_serving
device s3 fan 311

step "all return"
start_sink
start_nodes s4
await_listeners s4
consumer s3 >"$DIR/back-end" &
consumer s4 >"$DIR/cloud" &
for receiver in back-end cloud; do until_ok 120 slowly has_all cat "$DIR/$receiver" || fail "$receiver lacks readings"; done
until_ok 120 slowly has_all sql 'SELECT payload FROM readings' || fail "the database lacks readings"
# No connection has broken while they were delivered.
equal "copies at the other broker" "$(wc -l <"$DIR/cloud")" $((4 * READINGS))
expect_no_crash
