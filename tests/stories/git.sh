#!/usr/bin/env bash
# Test: a secure cluster is kept in a git repository. A customer comes, a rule changes, a user goes and a commit is reverted, without a loss.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
. tests/lab/workstation.sh
command -v git >/dev/null || skip "needs git"
workstation
[[ -d /usr/lib/postgresql ]] || skip "needs PostgreSQL"
. tests/lab/chaos/sink.sh
trap 'kill $(jobs -p) 2>/dev/null || true; end_lab || true; rm -rf "$sink_dir"' EXIT
make_database
sql 'CREATE TABLE records (record_id text, topic text, payload text, site text)'
guide=$PWD/docs/guide/apply.md
example() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/{/^\`\`\`/!p}" "$guide"; }

echo "-- a secure cluster, whose API takes a key over TLS"
cd "$DIR/cli"
_rel/emqx/bin/flockmq init --secure plant --hosts s1.emqx.io,s2.emqx.io,s3.emqx.io >/dev/null
for h in s1 s2 s3; do
	cp -a "plant/$h.emqx.io" "$DIR/$h/emqx"
	for key in =8443 .certfile=etc/certs/cert.pem .keyfile=etc/certs/key.pem; do
		set_key "$DIR/$h/emqx/etc/plugins/emqx_management.conf" "management.listener.https${key%=*}" "${key#*=}"
	done
	ssh $h emqx/bin/flockmq start
done
has_voters() { [[ $(ssh "$1" emqx/bin/flockmq durable status) == *"Voters: emqx@s1.emqx.io, emqx@s2.emqx.io, emqx@s3.emqx.io"* ]]; }
for h in s1 s2 s3; do until_ok 90 has_voters $h && until_ok 90 is_ready $h || fail "$h is not ready"; done
ssh s2 'emqx/bin/flockmq mgmt insert ci CI && emqx/bin/flockmq mgmt secret ci key-of-the-ci' >/dev/null
export FLOCKMQ_SERVER=https://s2.emqx.io:8443 FLOCKMQ_API_KEY=ci:key-of-the-ci FLOCKMQ_CACERT=$PWD/plant/ca.pem
export PUMP_7=007 FAN_1=no DB_PASSWORD=unused
flockmq() { LAB_TIMEOUT=$COMMAND_LIMIT $NET exec cli env -C "$PWD" "$DIR/cli/_rel/emqx/bin/flockmq" "$@"; }
git() { command git -c user.name=CI -c user.email=ci@example.com "$@"; }
# deploy MESSAGE WORDS : commits the file, and applies it as a pipeline would.
deploy() {
	git commit -q --allow-empty -am "$1"
	says "The files are valid" flockmq apply cluster.yaml --check --no-secrets
	says "$2" flockmq apply cluster.yaml --prune
	says "nothing to change" flockmq apply cluster.yaml --dry-run --exit-code
}

echo "-- the example of the guide"
git init -q repository && cd repository && mkdir secrets && echo collector-secret >secrets/collector
example yaml | sed "s/db.example.com:5432/$(sink_address)/" >cluster.yaml
git add cluster.yaml && git commit -qm "Begin"
prints "$(example console | tail -n +2)" flockmq apply cluster.yaml --prune

tls=(-p 8883 --cafile "$FLOCKMQ_CACERT" -V 5 -q 1)
collect() { mosquitto_sub -h s3.emqx.io "${tls[@]}" -u collector -P collector-secret -i collector -c -x 600 -t '$tenants/+/users/#' "$@"; }
# send USER PASSWORD HOST : publishes numbers until the file `stop` exists, and notes the acknowledged ones.
send() {
	local n=0
	until [[ -e ../stop ]]; do
		n=$((n + 1))
		[[ -n $(mosquitto_pub -h "$3.emqx.io" "${tls[@]}" -u "$1" -P "$2" -t "users/$1/n" -m "$1-$n" 2>&1) ]] || echo "$1-$n" >>../sent
	done
}
count() { grep -c "^$1" ../sent; }
has_more() { (($(count "$1") >= $2)); }
goes_on() { until_ok 60 has_more "$1" $(($(count "$1" || true) + 20)) || fail "$1 gets no acknowledgements"; }
touch ../sent
collect -E
collect >../collected 2>/dev/null </dev/null &
collector=$!
send pump-7 $PUMP_7 s1 &
senders=($!)
goes_on pump-7

echo "-- a new customer"
sed -i 's/^tenants:/&\n  - {name: beta}/; s/^users:/&\n  - {username: fan-1, tenant: beta, password_env: FAN_1}/' cluster.yaml
deploy "Add beta" "2 added"
send fan-1 $FAN_1 s3 &
senders+=($!)
goes_on fan-1

echo "-- a changed rule, while its records wait"
$NET pause svc
goes_on pump-7
sed -i "s/topic, payload) VALUES/topic, payload, site) VALUES/; s/\${payload})/\${payload}, 'north')/" cluster.yaml
deploy "Store the site" "~ rules      readings"
$NET resume svc
goes_on pump-7

echo "-- a removed user is disconnected, and a revert brings it back with its messages"
sed -i '/username: collector, is_platform/d' cluster.yaml
deploy "Remove the collector" "- users      collector"
until_ok 30 gone $collector || fail "the collector stays connected"
[[ $(collect -E 2>&1) == *"Bad User Name or Password"* ]] || fail "the collector still gets in"
goes_on fan-1
git revert --no-commit HEAD
deploy "Revert" "+ users      collector"
collect >>../collected &
goes_on pump-7

echo "-- nothing is lost"
touch ../stop
wait "${senders[@]}"
lacks() { comm -23 <(sort -u ../sent) <("$@" | sort -u); }
has_all() { [[ -z $(lacks "$@") ]]; }
until_ok 60 has_all cat ../collected || fail "the collector lacks $(lacks cat ../collected | xargs)"
until_ok 90 has_all sql 'SELECT payload FROM records' || fail "the database lacks $(lacks sql 'SELECT payload FROM records' | xargs)"
prints north sql 'SELECT DISTINCT site FROM records WHERE site IS NOT NULL'
flockmq dump >present.yaml
says "nothing to change" flockmq apply present.yaml --dry-run --exit-code
echo "ok: $(wc -l <../sent) messages"
