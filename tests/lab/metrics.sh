#!/usr/bin/env bash
# Test: Prometheus reads the metrics of a node, and has each one that the alert rules and the Grafana board use.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1
promtool=$TARGET_DIR/prometheus/usr/bin/promtool
rules=deploy/prometheus/rules.yml board=deploy/prometheus/grafana.json
node s1 emqx@s1.emqx.io broker.last_seen=1d
start s1
# Rules, buffers, sources and the records of devices have metrics only while they exist.
ctl s1 resources create web_hook -i web -c '{"url": "http://127.0.0.1:8081"}'
ctl s1 resources create mqtt_subscriber -i source -c '{"address": "127.0.0.1:1883", "subscription_opts": [{"topic": "in", "qos": 1}]}'
ctl s1 rules create 'SELECT * FROM "t"' '[{"name": "data_to_webserver", "params": {"$resource": "web"}}]'
ctl s1 tenants add acme --max-retained-bytes 1
is_at_limit() {
	on s1 curl -s -u admin:public "http://127.0.0.1:8081/api/v4/mqtt/publish?_tenant=acme" -d '{"topic": "t", "payload": "x", "retain": true}'
	on s1 curl -sf http://127.0.0.1:8081/metrics | grep '^emqx_tenant_at_limit'
}
on s1 mosquitto_pub -i meter -t hello -m x
has_devices() { on s1 curl -sf http://127.0.0.1:8081/metrics | grep '^emqx_devices_offline'; }
until_ok 60 has_devices
until_ok 20 is_at_limit

echo "-- the text is valid, and on both paths without a login"
on s1 curl -sf http://127.0.0.1:8081/metrics >"$DIR/text"
on s1 curl -sf "http://127.0.0.1:8081/api/v4/emqx_prometheus?type=prometheus" | grep '^#' | cmp - <(grep '^#' "$DIR/text")
# Exit status 3 is about style only. The names are those of EMQ X 4.4, without _total.
rc=0
"$promtool" check metrics <"$DIR/text" >"$DIR/lint" 2>&1 || rc=$?
((rc == 0 || rc == 3)) || fail "promtool refuses the metrics: $(cat "$DIR/lint")"

echo "-- the rules are valid, and fire when they should"
"$promtool" check rules $rules
"$promtool" test rules deploy/prometheus/rules_test.yml

echo "-- each metric of the rules and of the board is there"
sed -n 's/^\(emqx_[a-z0-9_]*\).*/\1/p' "$DIR/text" | sort -u >"$DIR/there"
for file in $rules $board; do
	used=$(grep -oE '\bemqx_[a-z0-9_]+' $file | grep -vx emqx_ctl | sort -u)
	(($(wc -l <<<"$used") > 10)) || fail "$file uses hardly any metric"
	missing=$(comm -23 - "$DIR/there" <<<"$used")
	[[ -z $missing ]] || fail "$file uses metrics that do not exist: $missing"
done

echo "-- each expression of the board is valid"
python3 - $board >"$DIR/board.yml" <<'T'
import json, sys
board = json.load(open(sys.argv[1]))
exprs = [t["expr"] for p in board["panels"] for t in p.get("targets", [])]
rules = [{"record": f"panel:{n}", "expr": e.replace("$__rate_interval", "1m")} for n, e in enumerate(exprs)]
print(json.dumps({"groups": [{"name": "board", "rules": rules}]}))
T
"$promtool" check rules "$DIR/board.yml"
