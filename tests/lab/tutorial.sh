#!/usr/bin/env bash
# Test: the commands of docs/tutorial.md build a secure cluster with a tenant and PostgreSQL, and the named sources of the guide work there.
# Takes: 40 s
set -euo pipefail
export LAB_DOMAIN=example.com
. "$(dirname "$0")/lib.sh"
. tests/lab/workstation.sh
workstation
[[ -d /usr/lib/postgresql ]] || skip "needs PostgreSQL"
. tests/lab/chaos/sink.sh
trap 'end_lab || true; rm -rf "$sink_dir"' EXIT
make_database
psql() { $NET exec cli "$POSTGRES/psql" -X -v ON_ERROR_STOP=1 "$@"; }
back_ends=$PWD/docs/guide/back-ends.md

# has_output COMMAND TEXT : runs the command in this shell, so that its variables stay set.
has_output() {
	HOME=$DIR/cli eval "$1" >"$DIR/output" 2>&1 || true
	diff <(printf %s "$2") "$DIR/output"
}
has_users() { [[ $(ssh "$1" emqx/bin/emqx_ctl users list | xargs) == pump-7 ]]; }
is_whole() { [[ $(ssh "$1" emqx/bin/emqx_ctl cluster status) == "$(status emqx@s{1,2,3}.example.com)" ]]; }
has_voters() { [[ $(ssh "$1" emqx/bin/emqx_ctl durable status) == *"Voters: emqx@s1.example.com, emqx@s2.example.com, emqx@s3.example.com"* ]]; }
on_all() { local h; for h in s1 s2 s3; do until_ok 90 "$1" $h || fail "$1 does not hold on $h"; done; }

# check COMMAND TEXT
check() {
	case $1 in
	# The cluster forms while a reader types.
	mosquitto_pub*) on_all has_voters && on_all has_users && on_all is_ready && has_output "$@" ;;
	# A slow failover refuses the subscriber, which then reconnects as a real client does.
	mosquitto_sub*) until_ok 90 has_output "$@" ;;
	*"tenants add"*) on_all is_whole && has_output "$@" ;;
	psql*) until_ok 90 has_output "$@" ;;
	*) has_output "$@" ;;
	esac
}

commands=$(sed -n '/^## 5/q; /^```sh/,/^```$/{/^```/!p}; /^\$ /p' docs/tutorial.md | sed 's/&&/\n/g' | wc -l)
((commands <= 10)) || fail "the secure cluster takes $commands commands"
run_page docs/tutorial.md 5

echo "-- an anonymous client is refused"
[[ $(mosquitto_pub -h s1.example.com -p 8883 --cafile plant/ca.pem -t a -m b 2>&1) == *"not authorised"* ]] || fail "it is not"

echo "-- the killed node is back, and only encrypted ports are public"
on_all is_whole
for h in s1 s2 s3; do prints "4370 8084 8883" public_ports $h; done

# example HEADING LANGUAGE : prints the code below this heading of the guide on back ends.
example() { sed -n "/^#* $1\$/,/^##/p" "$back_ends" | sed -n "/^\`\`\`$2\$/,/^\`\`\`\$/{/^\`\`\`/!p}"; }
flockmq() { on s1 emqx/bin/flockmq "$@"; }
# publish USER PASSWORD TOPIC : prints nothing unless the cluster refuses.
publish() { mosquitto_pub -h s1.example.com -p 8883 --cafile plant/ca.pem -V 5 -q 1 -u "$1" -P "$2" -t "$3" -m on 2>&1 || true; }

echo "-- a named source for PostgreSQL"
on_all is_ready
sql "$(example 'Passwords and ACL rules in a database' sql)"
eval "$(example 'Passwords and ACL rules in a database' sh)"
prints "" publish fan-1 secret plant/fan-1/state
says "Publish 1 failed: Not authorized" publish fan-1 secret plant/fan-2/state
says "Bad User Name or Password" publish fan-1 wrong plant/fan-1/state
prints "" publish oven "${oven[-1]}" users/oven/celsius

echo "-- a named source for tokens"
token=$(ssh s1 "cd emqx; $(example 'Plugin for JWT' sh)")
for h in s2 s3; do scp "$DIR/s1/emqx/etc/signer.pem" $h.example.com:emqx/etc; done
eval "$(example 'JSON Web Tokens' sh)"
prints "" publish pump-7 "$token" plant/pump-7/state
says "Connection error" publish pump-8 "$token" plant/pump-8/state

echo "-- a named source for a web service"
$NET exec s1 python3 -c '
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Service(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        login = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"result": "allow" if login == {"user": "ann", "password": "secret"} else "deny"}).encode())

ThreadingHTTPServer(("127.0.0.1", 8099), Service).serve_forever()' >"$DIR/service.log" 2>&1 &
disown
until_ok 30 on s1 curl -fsS -d '{}' http://127.0.0.1:8099 || fail "the service does not start"
eval "$(example 'A web service' sh)"
prints "" publish ann secret users/ann/state
says "Connection error: Not authorized" publish ann wrong users/ann/state
