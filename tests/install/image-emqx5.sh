#!/usr/bin/env bash
# Test: the image for EMQX 5 has that image's names, tools and health checks, and takes over its volume.
# Takes: 80 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
lab 3
. tests/install/engine.sh
unpack_image --emqx5
inputs=tests/it/emqx5/installations

# run NAME HOST SERVICE : starts a container with the health check that compose files have.
run() {
	container "$1" "$2" "$(jq '.healthcheck.test = ["CMD", "curl", "-fsS", "http://localhost:18083/status"]' <<<"$3")"
}
# login HOST PORT USER PASSWORD : prints the HTTP status.
login() {
	$NET exec cli curl -so /dev/null -w '%{http_code}' --json "{\"username\": \"$3\", \"password\": \"$4\"}" "$($NET addr "$1"):$2/api/v5/login"
}
publish() { $NET exec cli mosquitto_pub -h "$($NET addr "$1")" -q 1 -t plant/pump-7/a -m 1 "${@:2}"; }

mkdir "$DIR/old"
tar -xzf $inputs/data-volume.tar.gz -C "$DIR/old"
chown -R 1000:1000 "$DIR/old"
old_files=$(find "$DIR/old" -type f -exec sha256sum {} +)
variables=$(jq -Rn '[inputs | capture("(?<key>[^=]+)=(?<value>.*)")] | from_entries' $inputs/01-dashboard-account/env)

# A start script as users have them.
script='[[ -x /usr/bin/bash ]] && echo "mqtt.max_inflight = 7" >>etc/emqx.conf && exec emqx foreground'
run plain s1 "$(jq -n --arg script "$script" '{command: ["/bin/bash", "-c", $script]}')"
run account s2 "{\"environment\": $variables, \"read_only\": true}"
# The address of the container is not that of the old one.
run moved s3 '{"volumes": ["old/data:/opt/emqx/data"]}'
serve plain account moved

until_ok 20 healthy plain || fail "plain is not healthy: $(cat "$DIR/plain/said")"
says "Node 'emqx@$($NET addr s1)'" inside plain emqx ctl status
prints pong inside plain emqx ping
says "max_inflight = 7" inside plain emqx ctl conf show mqtt
says "uid=1000(emqx)" inside plain bash -c id
prints 401 login s1 18083 admin public
prints 200 login s1 18083 admin "$(inside plain emqx ctl admins password)"
publish s1

says "Node 'broker@127.0.0.1'" inside account emqx_ctl status
prints 200 login s2 18090 console 123456
prints 401 login s2 18090 admin public

prints 200 login s3 18083 admin longer-secret1
prints 401 login s3 18083 admin public
publish s3 -u pump-7 -P secret
! publish s3 -u pump-7 -P wrong || fail "a wrong password gets in"
! publish s3 || fail "a client without a password gets in"
for name in plain account moved; do stops $name; done
sha256sum --check --quiet <<<"$old_files" || fail "the old files have changed"

echo "-- the name that discovery by DNS finds"
run named s1 '{"hostname": "emqx-0", "extra_hosts": {"emqx-0.emqx.io": "192.168.77.11"}, "command": ["env"], "environment":
	{"EMQX_CLUSTER__DISCOVERY_STRATEGY": "dns", "EMQX_CLUSTER__DNS__RECORD_TYPE": "srv", "EMQX_CLUSTER__DNS__NAME": "emqx.io"}}'
ends named 0 EMQX_NODE_NAME=emqx@emqx-0.emqx.io
