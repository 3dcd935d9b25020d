#!/usr/bin/env bash
# Test: 10,000 devices with their own passwords return without a slow hash after kill -9 of their node, and after a restart of all nodes.
# Takes: 35 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
: "${DEVICES:=10000}"
story 3 allow_anonymous=false node.login_key_file=etc/login.key listener.tcp.external.max_conn_rate=100000
install_nodes s1 s2 s3
head -c 32 /dev/urandom | tee "$DIR"/s{1,2,3}/etc/login.key >/dev/null
form_cluster s1 s2 s3

has_fleet() { equal "users of $1" "$(ctl "$1" users list | wc -l)" "$2"; }
# connect_fleet HOST HASHES : all devices connect and stay until the node ends. It has then computed so many slow hashes.
connect_fleet() {
	local said
	await_listeners "$1"
	read -r said < <($NET exec cli python3 "$PWD/tests/stories/fleet.py" "$DEVICES" "$($NET addr "$1")") || fail "$1 does not admit the fleet"
	eventually has_counted "$1" "$2"
	echo "ok: $said on $1, with $2 slow hashes"
}
has_counted() {
	equal connections "$(metric "$1" live_connections_count)" "$DEVICES" && equal "slow hashes" "$(metric "$1" client_auth_slow_hashes)" "$2"
}

# A node treats PBKDF2 like argon2id, even with few rounds. An import of hashes makes no digests, so the logins have to.
step "the fleet is imported, and logs in for the first time"
python3 tests/stories/fleet.py "$DEVICES" >"$DIR/fleet.csv"
says "Imported $DEVICES new users" ctl s1 users import "$DIR/fleet.csv" --hash pbkdf2,sha256,2
connect_fleet s1 "$DEVICES"
# This user follows the digests to the other nodes.
ctl s1 users add marker --generate >/dev/null
expect_all "s2 s3" has_fleet $((DEVICES + 1))

step "its node is killed"
kill_nodes s1
await_members s2 s3
connect_fleet s2 0
start_nodes s1
await_health

step "all nodes restart"
stop_nodes s1 s2 s3
start_nodes s1 s2 s3
await_health
connect_fleet s3 0
shows "Bad User Name or Password" mqtt pub s3 -u device-1 -P password-2 -t t -m x || fail "a wrong password is not refused"
expect_healthy
