#!/usr/bin/env bash
# Test: users, rights, bans, accounts of operators and a back end are added and changed; each change counts on another node.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 2
cluster s1 s2
begin_traffic
# pump HOST PASSWORD TOPIC
pump() { mqtt pub "$1" -d -i pump-7 -u pump-7 -P "$2" -t "$3" -m on; }
accepted="received PUBACK (Mid: 1, RC:16)"

step "users"
says ok ctl s1 users add pump-7 first
eventually shows "Bad User Name or Password" pump s2 secret plant/state
says ok ctl s1 users update pump-7 secret
eventually shows "$accepted" pump s2 secret plant/state

step "rights by command and in acl.conf"
says ok ctl s1 acl add username pump-7 plant/alarm pub deny
eventually shows "Not authorized" pump s2 secret plant/alarm
for h in s1 s2; do
	sed -i '1i {deny, all, publish, ["office/#"]}.' "$DIR/$h/etc/acl.conf"
	says "reloaded successfully" ctl $h modules reload emqx_mod_acl_internal
done
shows "Not authorized" pump s2 secret office/light

step "bans"
says ok ctl s1 banned add clientid pump-7
eventually shows Banned pump s2 secret plant/state
says ok ctl s1 banned del clientid pump-7
eventually shows "$accepted" pump s2 secret plant/state

step "an import brings a deleted user back"
says "" ctl s1 data export
says ok ctl s1 users del pump-7
eventually shows "$accepted" pump s2 wrong plant/state
says "" ctl s2 data import "$DIR"/s1/data/backup/emqx-export-*.json
eventually shows "Bad User Name or Password" pump s1 wrong plant/state

step "accounts of operators"
says "" ctl s1 mgmt secret admin new-secret
says "" ctl s1 admins passwd admin new-password
eventually shows '"code":0' http s2 /api/v4/brokers -u admin:new-secret
shows '"method":"DELETE"' cat "$DIR/s1/log/audit.log"

step "a back end is switched on, and its secret is changed"
base64url() { openssl base64 -A | tr '+/' '-_' | tr -d '='; }
token() {
	local signed
	signed=$(printf '{"alg":"HS256"}' | base64url).$(printf '{"sub":"valve"}' | base64url)
	echo "$signed.$(printf %s "$signed" | openssl dgst -sha256 -hmac "$1" -binary | base64url)"
}
valve() { mqtt pub s2 -d -u valve -P "$(token "$1")" -t plant/state -m on; }
printf first >"$DIR/jwt-secret"
for h in s1 s2; do
	set_key "$DIR/$h/etc/plugins/emqx_auth_jwt.conf" auth.jwt.secret "file://$DIR/jwt-secret"
	says "loaded successfully" ctl $h plugins load emqx_auth_jwt
done
shows "$accepted" valve first
restart_in_turn s1 s2
await_listeners s2
shows "$accepted" valve first
shows "Not authorized" valve second
printf second >"$DIR/jwt-secret"
eventually shows "$accepted" valve second
end_traffic
