#!/usr/bin/env bash
# Test: the container image runs as in an engine, for any user, with a read-only root and volumes of EMQ X 4.4; compose.yaml is a cluster.
# Takes: 65 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
lab 3
. tests/install/engine.sh
unpack_image
mkdir -p "$DIR"/{empty,of-root}

cp release/etc/emqx.conf "$DIR/emqx.conf"
set_key "$DIR/emqx.conf" listener.tcp.external 0.0.0.0:1884
printf 'stop\n' | escript tests/install/emqx4.escript "$DIR/of-root/mnesia/emqx@172.17.0.2" >/dev/null
printf '{emqx_%s, true}.\n' management retainer auth_mnesia >"$DIR/of-root/loaded_plugins"
open='"environment": {"EMQX_ALLOW_ANONYMOUS": "true"}'
container plain s1 '{"hostname": "broker", '"$open"'}'
container any-user s2 '{"user": "1000650000", "read_only": true, "tmpfs": ["/opt/emqx/data"], "volumes": ["empty:/opt/emqx/log:ro"], '"$open"'}'
container no-right s3 '{"volumes": ["of-root:/opt/emqx/data"]}'
ends no-right 1 "User 1000 cannot write /opt/emqx/data, which belongs to user 0. Run \`chown -R 1000\` on the volume"
container bad-setting s3 '{"environment": {"EMQX_LISTENER__TCP__EXTERNAL": "nowhere"}}'
ends bad-setting 1 listener.tcp.external
container moved s3 '{"user": "0", "volumes": ["of-root:/opt/emqx/data", "emqx.conf:/opt/emqx/etc/emqx.conf:ro"]}'
for name in plain any-user moved; do until_ok 20 healthy $name || fail "$name is not healthy: $(cat "$DIR/$name/said")"; done
serve plain any-user moved
says "Node 'broker@$($NET addr s1)'" inside plain emqx_ctl status
says "uid=1000(emqx)" inside plain sh -c id
says 1884 inside moved emqx_ctl listeners
prints joe inside moved emqx_ctl users list
says joe inside moved flockmq users list
passes plain s1 s1
passes any-user s2 s2
for name in plain any-user moved; do stops $name; done
chmod 777 "$DIR/of-root"
container no-lock s3 '{"volumes": ["of-root:/opt/emqx/data"]}'
ends no-lock 1 "User 1000 cannot write /opt/emqx/data/lock, which belongs to user 0"

echo "-- the names that discovery finds"
# named HOST VARIABLE=VALUE... : expects this host part of the node name with these variables.
named() {
	container named s1 "$(/usr/bin/python3 - "$@" <<-'T'
		import json, sys
		print(json.dumps({
			"hostname": "emqx-0",
			"extra_hosts": {"emqx-0.headless.iot.svc.cluster.local emqx-0.emqx.io emqx-0": "192.168.77.11"},
			"environment": dict(variable.split("=") for variable in sys.argv[2:]),
			"command": ["env"],
		}))
	T
	)"
	ends named 0 "EMQX_NODE_NAME=emqx-0@$1"
}
named emqx-0.emqx.io EMQX_CLUSTER__DISCOVERY=dns EMQX_CLUSTER__DNS__TYPE=srv EMQX_CLUSTER__DNS__NAME=emqx.io
k8s=(EMQX_CLUSTER__DISCOVERY=k8s EMQX_CLUSTER__K8S__NAMESPACE=iot)
named 192-168-77-11.iot.pod.cluster.local "${k8s[@]}" EMQX_CLUSTER__K8S__ADDRESS_TYPE=dns
named emqx-0.headless.iot.svc.cluster.local "${k8s[@]}" EMQX_CLUSTER__K8S__ADDRESS_TYPE=hostname

echo "-- compose.yaml"
export EMQX_NODE_COOKIE=a-secret
docker-compose -f deploy/compose.yaml config >"$DIR/compose.yaml"
service() {
	local n=$1
	# The engine's DNS knows the names of the services.
	container emqx$n s$n "$(/usr/bin/python3 - emqx$n "$DIR/compose.yaml" "$($NET addr s1)" "$($NET addr s2)" "$($NET addr s3)" <<-'T'
		import json, sys, yaml
		_, name, file, *addresses = sys.argv
		services = yaml.safe_load(open(file))["services"]
		services[name]["environment"]["EMQX_ALLOW_ANONYMOUS"] = "true"
		print(json.dumps(services[name] | {"extra_hosts": dict(zip(services, addresses))}))
	T
	)"
}
for n in 1 2 3; do service $n; done
three() { healthy emqx$1 && [[ $(inside emqx$1 emqx_ctl cluster status) == "$(status emqx@emqx1 emqx@emqx2 emqx@emqx3)" ]]; }
for n in 1 2 3; do until_ok 30 three $n || fail "emqx$n is not in the cluster: $(cat "$DIR/emqx$n/said")"; done
serve emqx1 emqx2 emqx3
passes emqx1 s1 s3

echo "-- new containers, one by one, keep the messages for a device"
device() { $NET exec cli mosquitto_sub -h "$($NET addr s1)" -i device -c -q 1 -t orders "$@"; }
device -E
seq 1500 | $NET exec cli mosquitto_pub -h "$($NET addr s2)" -q 1 -t orders -l
for n in 1 2 3; do
	stops emqx$n
	rm -r "$DIR/emqx$n"
	service $n
	until_ok 30 healthy emqx$n || fail "emqx$n is not healthy: $(cat "$DIR/emqx$n/said")"
done
serve emqx1 emqx2 emqx3
[[ $(device -C 1500 -W 120) == "$(seq 1500)" ]] || fail "the device lacks messages"
for n in 1 2 3; do stops emqx$n; done
